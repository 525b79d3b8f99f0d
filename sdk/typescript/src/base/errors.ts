// The errors of this package. Misuse throws a TypeError or a RangeError.

/** Base of all errors of this package. */
export class QuorateError extends Error {
    override name = "QuorateError";
}

/** The server refused the request. The same request would fail again. */
export class Problem extends QuorateError {
    override name = "Problem";

    constructor(
        /** The reason, for people. */
        readonly detail: string,
        /** A stable name, which `/problems/{code}` explains. Empty for a proxy. */
        readonly code = "",
        /** The HTTP status. */
        readonly status = 400,
        /** The whole response. */
        readonly document: Readonly<Record<string, unknown>> = {},
    ) {
        super(detail);
    }
}

/** The lock, permit or leadership was not free within `waitMs`. */
export class LockHeld extends Problem {
    override name = "LockHeld";

    constructor(
        detail: string,
        /** The name of a holder, or the id of its session, if it is known. */
        readonly holder?: string,
    ) {
        super(detail, "lock-held", 409);
    }
}

/** Another client may hold the lock by now. Stop the work that it protects. */
export class LockLost extends QuorateError {
    override name = "LockLost";
}

/** No member responded before the deadline, or the response to a write was lost. */
export class Unavailable extends QuorateError {
    override name = "Unavailable";

    constructor(
        reason: string,
        /** Whether the request may have taken effect all the same. */
        readonly outcomeUnknown = false,
    ) {
        super(reason);
    }
}

/** A barrier didn't open within `waitMs`. The message lists who has arrived. */
export class WaitTimeout extends QuorateError {
    override name = "WaitTimeout";
}

/**
 * A release does not fit the model, or lacks a secret: the error names the field.
 * `onError` also gets one if `apply` is late, or if `health` does not pass.
 */
export class ConfigError extends QuorateError {
    override name = "ConfigError";
}

/** The client is closed, or it drains and takes no new work. */
export class Closed extends QuorateError {
    override name = "Closed";

    constructor(reason = "the client is closed") {
        super(reason);
    }
}
