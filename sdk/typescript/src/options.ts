// Options of the client, and those that many calls share.

import type { SecureContextOptions } from "node:tls";

/**
 * `suspended`: a request failed, and locks are still held.
 * `lost`: a session ended with its locks.
 */
export type State = "connected" | "suspended" | "lost";

/** Gets an error of background work, which the client also logs. */
export type OnError = (error: unknown) => unknown;

/** `console`, pino and winston all fit. */
export interface Logger {
    warn(message: string): void;
}

/** Options of a client. */
export interface ClientOptions {
    /** All members. Default: `QUORATE`, else `http://127.0.0.1:2379`. */
    endpoints?: string | readonly string[];
    /** Default: `QUORATE_NAMESPACE`, else that of the token, else `default`. */
    namespace?: string;
    /**
     * An access token, or a function that the client calls again when a member
     * refuses the token. Default: `QUORATE_TOKEN`.
     */
    token?: string | (() => string | Promise<string>);
    /** A user of the cluster, in place of a token. */
    user?: string;
    /** The password of `user`. */
    password?: string;
    /** A PEM file of trusted CAs. Default: `QUORATE_CA_FILE`, else Node's CAs. */
    caFile?: string;
    /** Further options, such as `cert` and `key` for mTLS. */
    tls?: SecureContextOptions;
    /** What others see as the holder of locks. Default: the host name. */
    name?: string;
    /** How long locks stay after this machine or its network fails: 10,000. */
    ttlMs?: number;
    /**
     * How long locks stay after this process dies: 5,000. To keep locks through
     * an outage or a blocked event loop, raise it together with `ttlMs`. With 0,
     * another client can hold a lock a second before this one notices.
     */
    disconnectGraceMs?: number;
    /** The deadline of calls that do not wait for other clients: 30,000. */
    timeoutMs?: number;
    /** Gets each change of the connection's state. */
    onState?: (state: State) => unknown;
    /** Gets the errors of background work. */
    onError?: OnError;
    /** Gets the reason of each failover, loss and error. Default: `console`. */
    logger?: Logger;
}

/** Options of each call that sends a request. */
export interface CallOptions {
    /** Makes the call reject with the signal's reason. It leaves no claim. */
    signal?: AbortSignal;
}

/** Options of a call that waits for other clients. */
export interface WaitOptions extends CallOptions {
    /**
     * The longest wait; 0 tries once. In an outage, the call fails 1 s after it,
     * but not within 3 s. Without it, the call also waits through an outage.
     */
    waitMs?: number;
}

/** Options of a shutdown. */
export interface DrainOptions {
    /** The longest wait for running work. Default: 30,000. */
    drainMs?: number;
}
