// Work in the background: queues, schedules and elections.

import type { DrainOptions, OnError } from "../base/options.js";
import type { Message } from "./message.js";

/**
 * If it resolves, the message is done. If it throws, the message comes again
 * after 1, 2, 4 and up to 300 seconds.
 */
export type Handler = (message: Message) => unknown;

/** Options of a worker. */
export interface WorkOptions {
    /** How many handlers run at once. Default: 1. */
    workers?: number;
    /** After so many attempts, a message moves to the queue `NAME.dead`. */
    maxAttempts?: number;
    /**
     * After this time an attempt fails, and `message.signal` aborts. The message
     * returns when the handler ends, but at the latest after a third of `ttlMs`. The
     * handler counts as one of the `workers` until it ends.
     */
    timeoutMs?: number;
    /** Gets the errors of handlers and requests, in place of the client's hook. */
    onError?: OnError;
}

/** Runs a function in the background, until `stop` or the client's `close`. */
export interface Worker extends AsyncDisposable {
    /**
     * Takes no new work, and waits for running functions. It aborts the signal of a
     * leader at once, and those of handlers after `drainMs`. A second later it returns
     * anyway. A function keeps its leadership or message until it has ended.
     * @returns False if they took longer than `drainMs`.
     */
    stop(options?: DrainOptions): Promise<boolean>;
}
