// The state that all calls of one client share, and its shutdown.

import { AsyncLocalStorage } from "node:async_hooks";
import { Closed } from "../errors.js";
import type { CallOptions, OnError } from "../options.js";
import type { RawResponse } from "../raw.js";
import type { Claim } from "./claim.js";
import type { Options } from "./defaults.js";
import { Diagnostics } from "./diagnostics.js";
import { Request, type RequestParts } from "./request.js";
import type { Service } from "./service.js";
import { type Session, SessionEnded } from "./session.js";
import {
    Backoff,
    Condition,
    type Limit,
    SHORTEST_CALL_MS,
    sleep,
    within,
} from "./time.js";
import { Transport } from "./transport.js";

/** The service whose handler runs now, and the locks whose functions run now. */
export const scope = new AsyncLocalStorage<{
    service?: Service;
    claims?: Claim[];
}>();

/** One client, without its public API. */
export class Context {
    readonly diagnostics: Diagnostics;
    readonly transport: Transport;
    readonly sessions = new Set<Session>();
    readonly services = new Set<Service>();
    readonly gates = new Map<string, Set<Claim>>();
    readonly held = new Set<Claim>();
    readonly released = new Condition();
    isDraining = false;
    isClosed = false;
    readonly #shutDown = new AbortController();
    #closing?: Promise<void>;

    constructor(readonly options: Options) {
        this.diagnostics = new Diagnostics(options);
        this.transport = new Transport(options, this.diagnostics);
    }

    get shutDown(): AbortSignal {
        return this.#shutDown.signal;
    }

    limit(options?: CallOptions): Limit {
        return within(this.options.timeoutMs, options?.signal);
    }

    /** The claims that the running code is known to hold. */
    ownClaims(): Claim[] {
        return (
            scope.getStore()?.claims?.filter((claim) => this.held.has(claim)) ??
            []
        );
    }

    /** During a drain, only the work for which it waits may wait itself. */
    mayWait(): boolean {
        if (!this.isDraining) return true;
        if (this.isClosed) return false;
        return (
            Boolean(scope.getStore()?.service) || this.ownClaims().length > 0
        );
    }

    readonly checkOpen = (): void => {
        if (this.isClosed) throw new Closed();
    };

    readonly checkMayWait = (): void => {
        if (!this.mayWait()) throw new Closed();
    };

    send(request: Request, limit: Limit): Promise<RawResponse> {
        const check = request.pollMs ? this.checkMayWait : this.checkOpen;
        return this.transport.send(request, limit, check);
    }

    /** Sends a request, and returns the JSON of its response. */
    async call<T>(
        method: string,
        path: string,
        limit: Partial<Limit> = {},
        parts?: RequestParts,
    ): Promise<T> {
        const request = new Request(method, path, parts);
        const { signal, deadline = this.limit().deadline } = limit;
        return (await this.send(request, { signal, deadline })).json<T>();
    }

    /** Repeats work until it succeeds or is aborted, and reports each error. */
    async retry(
        subject: string,
        step: () => Promise<unknown>,
        signal: AbortSignal,
        onError?: OnError,
    ): Promise<void> {
        const backoff = new Backoff();
        while (!signal.aborted) {
            try {
                await step();
                return;
            } catch (error) {
                if (!signal.aborted && !(error instanceof SessionEnded)) {
                    this.diagnostics.report(subject, error, onError);
                }
            }
            await sleep(backoff.next(), signal);
        }
    }

    close(drainMs: number): Promise<void> {
        return (this.#closing ??= this.#close(within(drainMs)));
    }

    async #close(drain: Limit): Promise<void> {
        this.isDraining = true;
        const stops = [...this.services].map((service) => service.drain(drain));
        this.#wakeWaiters();
        await Promise.all(stops);
        await this.released.waitFor(
            () => this.held.size === new Set(this.ownClaims()).size,
            drain,
        );

        this.isClosed = true;
        this.#wakeWaiters();
        for (const session of this.sessions)
            session.end("the client was closed");
        const limit = within(SHORTEST_CALL_MS);
        for (const session of this.sessions) await session.deleted.wait(limit);
        this.#shutDown.abort();
        this.transport.close();
    }

    #wakeWaiters(): void {
        this.transport.abortWaits();
        for (const gate of this.gates.values()) {
            for (const claim of gate) claim.changed.notify();
        }
    }
}
