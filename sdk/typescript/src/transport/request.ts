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
    /**
     * Whether a duplicate is harmless or has an idempotency key, which is the default.
     * Otherwise it could undo another client's later write, so an unknown outcome ends
     * the call.
     */
    isRepeatable?: boolean;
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
    readonly isRepeatable: boolean;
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
    /** The deadline of its call. */
    deadline = Infinity;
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
        this.isRepeatable = parts.isRepeatable ?? true;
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
        if (method === "POST" && this.isRepeatable)
            this.headers["idempotency-key"] ??= randomUUID();
    }
}

/** Returns a header with which all attempts of a write take effect only once. */
export function newIdempotencyKey(): Record<string, string> {
    return { "idempotency-key": randomUUID() };
}

/**
 * Decides for a raw request. A write to `/v1` with a key is safe, because members
 * refuse a key that would not help.
 */
export function isRepeatable(
    method: string,
    path: string,
    headers = {},
): boolean {
    if (method === "GET" || method === "HEAD") return true;
    const isInNamespace = !path.startsWith("/") || path.startsWith("/v1/ns/");
    if (method === "POST" && isInNamespace) return true;
    const hasKey = Object.entries(headers).some(
        ([name, value]) => value && name.toLowerCase() === "idempotency-key",
    );
    return hasKey && (isInNamespace || path.startsWith("/v1/"));
}

/** One attempt failed. The next one may succeed. */
export class AttemptFailed extends Unavailable {
    retryAfterMs = 0;
    timedOut = false;
    wasAborted = false;
}
