// Provides the entry point to the transport layer. It sends a client's requests, and rejects them
// once the client is draining or closed.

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
 * The service whose handler is running. Any timers and tasks that the handler starts inherit this
 * value, so we only use it to decide who may wait during a drain. We never use it to decide who
 * owns a lock.
 */
export const runningService = new AsyncLocalStorage<object>();

/** The state that all of a client's layers share. */
export class Context {
    readonly diagnostics: Diagnostics;
    readonly transport: Transport;
    /** Notified when a service or holder finishes. A drain waits on this. */
    readonly workEnded = new Condition();
    /**
     * Notified when the phase changes or there's a new session, to wake anything that's backing
     * off.
     */
    readonly backoffChanged = new Condition();
    /** Aborts when `close` completes, which stops us from retrying deletions. */
    readonly shutdown = new AbortController();
    phase: "open" | "draining" | "closed" = "open";

    constructor(readonly options: Options) {
        this.diagnostics = new Diagnostics(options);
        this.transport = new Transport(options, this.diagnostics);
    }

    /**
     * Returns the limit for an ordinary call that starts now, based on `timeoutMs` and the call's
     * signal.
     */
    limit(options?: CallOptions): Limit {
        return within(this.options.timeoutMs, options?.signal);
    }

    /**
     * Returns whether the caller may wait. During a drain, only handlers are allowed to wait, since
     * they have to finish their work.
     */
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

    /** Sends a request, calling `prepare` before each attempt. */
    send(
        request: Request,
        limit: Limit,
        prepare?: () => void,
    ): Promise<RawResponse> {
        const check = request.pollMs ? this.checkMayWait : this.checkOpen;
        return this.transport.send(request, limit, () => {
            check();
            prepare?.();
        });
    }

    get<T>(path: string, limit?: Partial<Limit>): Promise<T> {
        return this.call("GET", path, limit);
    }

    /** Sends a request and returns the parsed JSON response. */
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

    /** Waits before reconnecting a stream. A drain or the signal cuts the wait short. */
    waitToReconnect(backoff: Backoff, signal?: AbortSignal): Promise<void> {
        const isOver = () => signal?.aborted || !this.mayWait();
        return this.transport.pacing.waitToReconnect(
            (ms) => this.backoffChanged.waitFor(isOver, within(ms, signal)),
            backoff.next(),
        );
    }
}
