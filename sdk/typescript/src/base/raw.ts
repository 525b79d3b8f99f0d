// The types of `request` and `events`.

import type { IncomingHttpHeaders } from "node:http";
import type { CallOptions } from "./options.js";

/** Options of a raw request. */
export interface RequestOptions extends CallOptions {
    /** Bytes stay as they are, a string becomes UTF-8, and all else JSON. */
    body?: unknown;
    /** Further headers. A POST in a namespace gets an `Idempotency-Key` by default. */
    headers?: Record<string, string>;
    /** For a long poll, the time that its path or body asks for. */
    waitMs?: number;
}

/** A successful response. */
export class RawResponse {
    constructor(
        readonly status: number,
        readonly headers: IncomingHttpHeaders,
        readonly body: Buffer,
    ) {}

    /** Parses the body. An empty one is `null`. */
    json<T = unknown>(): T {
        return JSON.parse(this.body.toString() || "null");
    }
}

/** An event of a stream: its name, its JSON, and its cursor if it has one. */
export interface StreamEvent<T = unknown> {
    event: string;
    data: T;
    id?: string;
}
