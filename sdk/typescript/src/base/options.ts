// Defines the client's options, along with the options that many calls share.

import type { SecureContextOptions } from "node:tls";

/**
 * The client's connection state. `suspended` means that a request failed but locks are still held,
 * and `lost` means that a session ended and its locks are gone.
 */
export type State = "connected" | "suspended" | "lost";

/** A hook that receives background errors. The client also logs them. */
export type OnError = (error: unknown) => unknown;

/** A logger such as `console`, pino, or winston. */
export interface Logger {
    warn(message: string): void;
}

/** Options for creating a client. */
export interface ClientOptions {
    /**
     * The addresses of all the members. Defaults to `QUORATE`, or else `127.0.0.1:2379`.
     *
     * An endpoint without a scheme uses `https` if you set a CA file or `tls`, or if the client has
     * credentials and the endpoint isn't loopback. Combining a CA file or `tls` with an explicit
     * `http://` throws a `TypeError`.
     *
     * Every address that a name resolves to becomes an endpoint. Proxy environment variables are
     * ignored.
     */
    endpoints?: string | readonly string[];
    /**
     * Whether to start with the first endpoint instead of a random one, and fail over in the order
     * listed. The client fails back to an earlier endpoint about 10 seconds after that endpoint is
     * ready again.
     *
     * Defaults to `QUORATE_ENDPOINTS_IN_ORDER` (`true` or `false`), or else false.
     */
    endpointsInOrder?: boolean;
    /**
     * The namespace to use. Defaults to `QUORATE_NAMESPACE`. You must set a namespace when using an
     * OIDC token. Any other client falls back to its service token's namespace, or to `default`.
     */
    namespace?: string;
    /**
     * An access token, or a function that returns one. The function is called again if the token is
     * rejected. Defaults to `QUORATE_TOKEN`.
     *
     * Surrounding whitespace is trimmed, and an empty or malformed token throws a `TypeError`.
     */
    token?: string | (() => string | Promise<string>);
    /** The cluster user to log in as, instead of using an access token. */
    user?: string;
    /** The password for `user`. Trailing newlines are stripped. */
    password?: string;
    /** A PEM file of CAs to trust. Defaults to `QUORATE_CA_FILE`, or else Node's own CAs. */
    caFile?: string;
    /** Additional TLS options, such as `cert` and `key` for mutual TLS. */
    tls?: SecureContextOptions;
    /** The holder name that others see on this client's locks. Defaults to the hostname. */
    name?: string;
    /**
     * How long a session lives without a keepalive. Defaults to 30,000.
     *
     * The client treats its locks as lost after two thirds of this time. A crashed process keeps
     * its locks for anywhere from two thirds of the TTL to the full TTL, unless you set
     * `sessionDir`.
     */
    ttlMs?: number;
    /** The timeout for calls that don't wait for other clients. Defaults to 30,000. */
    timeoutMs?: number;
    /**
     * A private, local directory that your service's processes share. When one of them dies, its
     * replacement or a sibling frees its locks without waiting for the TTL. Subprocesses and writes
     * in flight can outlive a process, so use this with fenced work. See
     * `docs/recipes/crashes.md`.
     *
     * Defaults to `QUORATE_SESSION_DIR`, and an empty string means none. The absolute path can be
     * up to 70 bytes long. The client logs a warning and ignores the directory outside Linux, if it
     * can't read the boot ID, or if the file system refuses connections to live sockets.
     */
    sessionDir?: string;
    /** Called whenever the connection state changes. */
    onState?: (state: State) => unknown;
    /** Called with each background error. */
    onError?: OnError;
    /** Where to log the reason for each failover, loss, and error. Defaults to `console`. */
    logger?: Logger;
}

/** Options for any call that sends a request. */
export interface CallOptions {
    /** Aborts the call, which rejects with the signal's reason and leaves no claim behind. */
    signal?: AbortSignal;
}

/** Options for calls that wait for other clients. */
export interface WaitOptions extends CallOptions {
    /**
     * How long to wait before giving up. Use 0 to try only once.
     *
     * During an outage, the call fails one second after this limit, but never in less than 7
     * seconds. If you don't set a limit, the call also waits through outages.
     */
    waitMs?: number;
}

/** Options for closing a client or stopping a worker. */
export interface DrainOptions {
    /**
     * How long to wait for running work before aborting its signal. Defaults to 15,000, which gives
     * the work time to stop before Kubernetes kills the process.
     */
    drainMs?: number;
}
