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
    /**
     * All members. Default: `QUORATE`, else `127.0.0.1:2379`. An endpoint without
     * a scheme uses `http`. With a CA file or `tls`, it uses `https`, and
     * `http://` is a `TypeError`. Each address of a name counts as an endpoint.
     * Proxy variables are ignored.
     */
    endpoints?: string | readonly string[];
    /**
     * Begins at the first endpoint instead of a random one, and fails over in the
     * listed order. The client returns to an earlier endpoint about 10 s after that
     * is ready again. Default: `QUORATE_ENDPOINTS_IN_ORDER` (`true` or `false`),
     * else false.
     */
    endpointsInOrder?: boolean;
    /**
     * Defaults to `QUORATE_NAMESPACE`, and is required with an OIDC token. Other
     * clients fall back to their service token's namespace, or to `default`.
     */
    namespace?: string;
    /**
     * An access token, or a function that returns one and is called again if the
     * token is rejected. Defaults to `QUORATE_TOKEN`. Surrounding whitespace is
     * trimmed, and an empty or malformed token causes a `TypeError`.
     */
    token?: string | (() => string | Promise<string>);
    /** A user of the cluster, in place of a token. */
    user?: string;
    /** The password for `user`. Trailing line breaks are trimmed. */
    password?: string;
    /** A PEM file of trusted CAs. Default: `QUORATE_CA_FILE`, else Node's CAs. */
    caFile?: string;
    /** Further options, such as `cert` and `key` for mTLS. */
    tls?: SecureContextOptions;
    /** What others see as the holder of locks. Default: the host name. */
    name?: string;
    /**
     * How long a session lives without a keepalive: 30,000. The client counts its
     * locks as lost after two thirds of it. A crashed process keeps its locks for
     * between two thirds of it and all of it.
     */
    ttlMs?: number;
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
    /**
     * How long running work may continue before its signal aborts. Default: 15,000,
     * so that it can stop before Kubernetes kills the process.
     */
    drainMs?: number;
}
