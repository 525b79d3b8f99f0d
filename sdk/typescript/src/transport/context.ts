// The entry to the transport layer: sends requests on behalf of one client, and
// refuses them once that client drains or is closed.

import { AsyncLocalStorage } from "node:async_hooks";
import type { Options } from "../base/defaults.js";
import { Diagnostics } from "../base/diagnostics.js";
import { Closed } from "../base/errors.js";
import type { CallOptions } from "../base/options.js";
import type { RawResponse } from "../base/raw.js";
import { type Backoff, Condition, type Limit, within } from "../base/time.js";
import { Request, type RequestParts } from "./request.js";
import { Transport } from "./transport.js";

/**
 * Identifies the service whose handler is running. Timers and tasks inherit it from
 * the handler that starts them. So it only decides who may wait during a drain, and
 * never who holds a lock.
 */
export const runningService = new AsyncLocalStorage<object>();

/** What all layers of one client share. */
export class Context {
    readonly diagnostics: Diagnostics;
    readonly transport: Transport;
    /** Notified when a service or a holder ends. A drain waits for that. */
    readonly workEnded = new Condition();
    /** Wakes those that back off: when the phase changes, and at a new session. */
    readonly backoffChanged = new Condition();
    /** Aborts at the end of `close`, and ends the retries of deletions. */
    readonly shutdown = new AbortController();
    phase: "open" | "draining" | "closed" = "open";

    constructor(readonly options: Options) {
        this.diagnostics = new Diagnostics(options);
        this.transport = new Transport(options, this.diagnostics);
    }

    /** The limit of an ordinary call that begins now: `timeoutMs`, and its signal. */
    limit(options?: CallOptions): Limit {
        return within(this.options.timeoutMs, options?.signal);
    }

    /** During a drain, only a handler may wait, since it must finish its work. */
    mayWait(): boolean {
        if (this.phase === "open") return true;
        return this.phase === "draining" && Boolean(runningService.getStore());
    }

    readonly checkOpen = (): void => {
        if (this.phase === "closed") throw new Closed();
    };

    readonly checkMayWait = (): void => {
        if (!this.mayWait()) throw new Closed();
    };

    send(request: Request, limit: Limit): Promise<RawResponse> {
        const check = request.pollMs ? this.checkMayWait : this.checkOpen;
        return this.transport.send(request, limit, check);
    }

    get<T>(path: string, limit?: Partial<Limit>): Promise<T> {
        return this.call("GET", path, limit);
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

    /** Delays the next connection of a stream. A drain or the signal ends the wait. */
    waitToReconnect(backoff: Backoff, signal?: AbortSignal): Promise<void> {
        const isOver = () => signal?.aborted || !this.mayWait();
        return this.transport.pacing.waitToReconnect(
            (ms) => this.backoffChanged.waitFor(isOver, within(ms, signal)),
            backoff.next(),
        );
    }
}
