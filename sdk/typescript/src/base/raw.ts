// Defines the types used by `request` and `events`.

import type { IncomingHttpHeaders, IncomingMessage } from "node:http";
import type { CallOptions } from "./options.js";

/** Options for a raw REST request. */
export interface RequestOptions extends CallOptions {
    /** The request body. Bytes are sent as is, strings as UTF-8, and anything else as JSON. */
    body?: unknown;
    /** Additional headers. A namespaced POST gets an `Idempotency-Key` by default. */
    headers?: Record<string, string>;
    /** For a long poll, the wait time that's requested in the path or body. */
    waitMs?: number;
}

/** A successful response. */
export class RawResponse {
    readonly status: number;
    readonly headers: IncomingHttpHeaders;
    readonly body: Buffer;

    /** @internal */
    constructor(incoming: IncomingMessage, body: Buffer) {
        this.status = incoming.statusCode ?? 0;
        this.headers = incoming.headers;
        this.body = body;
    }

    /** Parses the body as JSON, or returns `null` if it's empty. */
    json<T = unknown>(): T {
        return JSON.parse(this.body.toString() || "null");
    }
}

/** An event from a stream, with its name, its JSON payload, and its cursor if it has one. */
export interface StreamEvent<T = unknown> {
    event: string;
    data: T;
    id?: string;
}
