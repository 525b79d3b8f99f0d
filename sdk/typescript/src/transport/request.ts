// Defines a request and the state it accumulates across attempts.

import { randomUUID } from "node:crypto";
import type { ClientRequest } from "node:http";
import { Unavailable } from "../base/errors.js";
import { encode } from "../base/values.js";
import type { Action, Kind, Phase, Result } from "./decision.js";
import type { Endpoint, Pool } from "./endpoint.js";

export interface RequestParts {
    body?: unknown;
    headers?: Record<string, string | undefined>;
    /** How long the member may hold the request, or how long a stream may stay silent. */
    pollMs?: number;
    /** A write is unrepeatable if a duplicate could undo a later write from another client. */
    kind?: Kind;
    /** A stream that has no caller to throw errors to starts out as `resuming`. */
    phase?: Phase;
    /** Receives the errors to report, in place of the client's hooks. */
    onError?: (error: unknown) => void;
    /** If true, the connection doesn't keep the process alive. */
    isBackground?: boolean;
    /** Pins the request to this endpoint. */
    endpoint?: Endpoint;
    /** Parses each event of a stream. Defaults to `JSON.parse`. */
    parse?: (line: string) => ReturnType<typeof JSON.parse>;
}

/**
 * A request to a member. A relative path is resolved within the client's namespace. All of a
 * stream's connections share a single request object.
 */
export class Request {
    readonly headers: Record<string, string> = {};
    readonly body?: Buffer;
    readonly pollMs: number;
    readonly pool: Pool;
    readonly kind: Kind;
    readonly isBackground: boolean;
    readonly onError: RequestParts["onError"];
    readonly parse: NonNullable<RequestParts["parse"]>;
    endpoint?: Endpoint;
    phase: Phase;
    /**
     * Whether to log in at the request's own `endpoint` without needing a quorum. This only works
     * for reads.
     */
    logsInLocally = false;
    /** Whether the response is read as an event stream. */
    isStream = false;
    /** Whether this is a keepalive sent while an earlier attempt is still in flight. */
    isHedge = false;
    /** Whether to delay retries while the members are overloaded. */
    isPaced = true;
    /** Whether this request's duration affects the timeout for later requests. */
    isMeasured: boolean;
    /**
     * Returns the earliest deadline among the calls that are waiting for this background request.
     */
    neededBy = () => Infinity;
    /** Where to send the next attempt, as long as `from` is still the current endpoint. */
    detour?: { from: Endpoint; next: Endpoint };
    /**
     * Called with a stream's connection before we close it. If this returns true, the connection
     * stays open with its data discarded, and the callee has to close it later.
     */
    park?: (connection: ClientRequest) => boolean;
    /** The call's deadline. */
    deadline = Infinity;
    sentAt = 0;
    /** Whether the latest attempt got a 401. */
    wasUnauthorized = false;

    constructor(
        readonly method: string,
        public path: string,
        parts: RequestParts = {},
    ) {
        const { body, headers = {}, pollMs = 0 } = parts;
        this.endpoint = parts.endpoint;
        this.parse = parts.parse ?? JSON.parse;
        this.pollMs = pollMs;
        this.pool = pollMs ? "long" : "short";
        this.kind = parts.kind ?? "repeatable";
        this.isMeasured = !pollMs && this.kind !== "keepalive";
        this.phase = parts.phase ?? "pending";
        this.onError = parts.onError;
        this.isBackground = parts.isBackground ?? false;
        for (const name of Object.keys(headers)) {
            const value = headers[name];
            if (value !== undefined) this.headers[name.toLowerCase()] = value;
        }
        if (body !== undefined) {
            const { bytes, mediaType } = encode(body);
            this.body = bytes;
            this.headers["content-type"] ??= mediaType;
            this.headers["content-length"] = String(bytes.length);
        }
        if (method === "POST" && this.kind === "repeatable")
            this.headers["idempotency-key"] ??= randomUUID();
    }

    markInDoubt(): void {
        if (this.phase === "pending") this.phase = "in-doubt";
    }
}

/**
 * Returns a header which ensures that a write is applied at most once, however many attempts it
 * takes.
 */
export function newIdempotencyKey(): Record<string, string> {
    return { "idempotency-key": randomUUID() };
}

/**
 * Returns whether a raw request is safe to repeat. A write to `/v1` is safe if it has an
 * idempotency key, because members only accept a key if it makes the write safe to repeat.
 */
export function kindOf(method: string, path: string, headers = {}): Kind {
    if (method === "GET" || method === "HEAD") return "repeatable";
    const isInNamespace = !path.startsWith("/") || path.startsWith("/v1/ns/");
    if (method === "POST" && isInNamespace) return "repeatable";
    const hasKey = Object.entries(headers).some(
        ([name, value]) => value && name.toLowerCase() === "idempotency-key",
    );
    const isSafe = hasKey && (isInNamespace || path.startsWith("/v1/"));
    return isSafe ? "repeatable" : "unrepeatable";
}

/** A single attempt failed, but a retry may succeed. */
export class AttemptFailed extends Unavailable {
    retryAfterMs = 0;
    result: Result = "closed";
    action: Action = "retry";
}
