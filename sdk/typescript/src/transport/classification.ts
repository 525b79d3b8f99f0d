// Classifies responses and stream lines, as `sdk/tests/responses.json` says.
//
// A proxy may answer anything with a 200, so a success only counts if it came from a member.

import type { IncomingHttpHeaders } from "node:http";
import { Problem } from "../base/errors.js";
import type { RawResponse, StreamEvent } from "../base/raw.js";
import type { Result } from "./decision.js";

export const LOGIN_PATH = "/v3/auth/authenticate";
export const STREAM_TYPE = "application/x-ndjson";
const PROBLEM_TYPE = "application/problem+json";
/** Matches the paths under `/v1`, which include every relative path. */
const REST_PATH = /^(?!\/)|^\/v1([/?]|$)/;
const GOAWAY = "the member asked the client to reconnect (goaway)";

type Response = Pick<RawResponse, "status" | "headers" | "body">;

/** Why a response or a stream line can't be used. */
export class Failure {
    constructor(
        readonly result: Result,
        readonly error: Error,
        /** Whether a write may have been applied. */
        readonly isUnknown = result === "broken",
    ) {}
}

/** Returns why a response is a failure, or nothing if it's a success. */
export function classify(
    { path, isStream }: { path: string; isStream: boolean },
    response: Response,
): Failure | undefined {
    const { status, headers, body } = response;
    if (status >= 300 && status !== 304) return classifyError(response);
    if (REST_PATH.test(path) && !/^\d+$/.test(String(headers.revision))) {
        return broken(
            `status ${status} without a valid Revision header; a proxy ` +
                "either answered instead of a member or removed the header",
        );
    }
    if (path === LOGIN_PATH && !isText(fieldsOf(body.toString()).token))
        return broken(`the login returned status ${status} without a token`);
    if (isStream && !isEventStream(headers)) {
        const error = new TypeError(`${path} is not an event stream`);
        return new Failure("rejected", error);
    }
    return undefined;
}

/** Returns a line's event, or nothing if the line is a heartbeat. */
export function classifyLine<T>(
    line: string,
    parse?: (line: string) => unknown,
): StreamEvent<T> | Failure | undefined {
    if (!line.trim()) return undefined;
    const fields = fieldsOf(line, parse);
    // We don't quote the line, since it may be part of a secret.
    if (typeof fields.event !== "string")
        return broken("the stream sent a line that isn't an event");
    if (fields.event === "goaway")
        return new Failure("unavailable", new Problem(GOAWAY, "goaway", 503));
    return fields as unknown as StreamEvent<T>;
}

export function isEventStream(headers: IncomingHttpHeaders): boolean {
    return hasType(headers, STREAM_TYPE);
}

function classifyError(response: Response): Failure {
    const problem = problemOf(response);
    const { status, code, document } = problem;
    const isTemporary = status >= 500 || status === 408 || status === 429;
    const isUnknown = "outcome" in document;
    if (!isUnknown && !(document.retryable ?? isTemporary))
        return final(problem);
    if (!code) return new Failure("broken", problem);
    const result = status >= 500 ? "unavailable" : "throttled";
    return new Failure(result, problem, isUnknown);
}

/** Classifies a problem that won't go away if we simply retry. */
export function final(problem: Problem): Failure {
    const result = problem.status === 401 ? "unauthorized" : "rejected";
    return new Failure(result, problem);
}

/** Returns an error response's problem, which only has a code if it came from a member. */
function problemOf({ status, headers, body }: Response): Problem {
    if (hasType(headers, PROBLEM_TYPE)) {
        const document = fieldsOf(body.toString());
        const { detail, code } = document;
        if (isText(code))
            return new Problem(
                isText(detail) ? detail : "",
                code,
                status,
                document,
            );
    }
    const text = body.toString("utf8", 0, 200).replace(/\s+/g, " ");
    return new Problem(`status ${status}: ${text}`, "", status);
}

function broken(reason: string): Failure {
    return new Failure("broken", new Error(reason));
}

function hasType(headers: IncomingHttpHeaders, mediaType: string): boolean {
    const [essence] = headers["content-type"]?.split(";") ?? [];
    return essence?.trim().toLowerCase() === mediaType;
}

/** Parses a JSON object. Any other text has no fields. */
function fieldsOf(
    text: string,
    parse: (text: string) => unknown = JSON.parse,
): Record<string, unknown> {
    try {
        return Object(parse(text));
    } catch {
        return {};
    }
}

function isText(value: unknown): value is string {
    return typeof value === "string" && value !== "";
}
