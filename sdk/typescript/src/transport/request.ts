// A request, and what its attempts have shown so far.

import { randomUUID } from "node:crypto";
import { Unavailable } from "../base/errors.js";
import { encode } from "../base/values.js";
import type { Endpoint, Pool } from "./endpoint.js";

export interface RequestParts {
    body?: unknown;
    headers?: Record<string, string | undefined>;
    /** How long a member may hold the request, or a stream may be silent. */
    pollMs?: number;
    /** Its connection does not keep the process alive. */
    isBackground?: boolean;
    /** Pins the request to this endpoint. A timeout there causes no failover. */
    endpoint?: Endpoint;
}

/**
 * A relative path is in the client's namespace. All connections of a stream share
 * one request.
 */
export class Request {
    readonly headers: Record<string, string> = {};
    readonly body?: Buffer;
    readonly pollMs: number;
    readonly pool: Pool;
    readonly isBackground: boolean;
    readonly endpoint?: Endpoint;
    /** Logs in at its own `endpoint` in a way that needs no quorum. Only for reads. */
    logsInLocally = false;
    /** Marks a keepalive that is sent while an earlier attempt is still open. */
    isHedge = false;
    /** Whether its retries wait while the members are overloaded. */
    isPaced = true;
    /** Whether its duration sets the timeout of later requests. */
    isMeasured: boolean;
    /** The earliest deadline of the calls that wait for this background request. */
    neededBy = () => Infinity;
    /** Where its next attempt goes, as long as `from` is still the current endpoint. */
    detour?: { from: Endpoint; next: Endpoint };
    sentAt = 0;
    /** Whether an attempt has failed in a way that leaves open if it took effect. */
    outcomeUnknown = false;

    constructor(
        readonly method: string,
        public path: string,
        parts: RequestParts = {},
    ) {
        const { body, headers = {}, pollMs = 0 } = parts;
        this.endpoint = parts.endpoint;
        this.pollMs = pollMs;
        this.pool = pollMs ? "long" : "short";
        this.isMeasured = !pollMs;
        this.isBackground = parts.isBackground ?? false;
        for (const [name, value] of Object.entries(headers)) {
            if (value !== undefined) this.headers[name.toLowerCase()] = value;
        }
        if (body !== undefined) {
            const { bytes, mediaType } = encode(body);
            this.body = bytes;
            this.headers["content-type"] ??= mediaType;
            this.headers["content-length"] = String(bytes.length);
        }
        if (method === "POST") this.headers["idempotency-key"] ??= randomUUID();
    }
}

/** One attempt failed. The next one may succeed. */
export class AttemptFailed extends Unavailable {
    retryAfterMs = 0;
    timedOut = false;
    wasAborted = false;
}
