// Reads and writes a release's JSON without changing its numbers.
//
// `JSON.parse` rounds large integers and forgets the fraction in `2.0`, and Node.js 20 doesn't show
// a reviver the source text. We therefore pass those numbers through it as marked strings.

import { randomUUID } from "node:crypto";

const STRING_OR_NUMBER =
    /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d+(?:\.\d+)?(?:e[+-]?\d+)?/gi;

/** A prefix that no published string has. */
const MARK = randomUUID();
const MARKED_NUMBER = new RegExp(`"${MARK}([^"]*)"`, "g");

/** A JSON number whose text a JavaScript number wouldn't preserve. */
export class ExactNumber {
    constructor(readonly text: string) {}

    get isInteger(): boolean {
        return /^-?\d+$/.test(this.text);
    }

    toString(): string {
        return this.text;
    }
}

/** Works like `JSON.parse`, but returns an {@link ExactNumber} wherever one is needed. */
export function parseExact(text: string): ReturnType<typeof JSON.parse> {
    const marked = text.replace(STRING_OR_NUMBER, (token) =>
        token.startsWith('"') || survivesParsing(token)
            ? token
            : `"${MARK}${token}"`,
    );
    return JSON.parse(marked, (_, value) =>
        typeof value === "string" && value.startsWith(MARK)
            ? new ExactNumber(value.slice(MARK.length))
            : value,
    );
}

/** Works like `JSON.stringify`, but also accepts the result of {@link parseExact}. */
export function stringifyExact(document: object): string {
    const marked = JSON.stringify(document, (_, value) =>
        value instanceof ExactNumber ? `${MARK}${value}` : value,
    );
    return marked.replace(MARKED_NUMBER, "$1");
}

/** Copies a parsed value for the application, which gets an unsafe integer as a `bigint`. */
export function plainValue(value: unknown): unknown {
    if (value instanceof ExactNumber)
        return value.isInteger ? BigInt(value.text) : Number(value.text);
    if (Array.isArray(value)) return value.map(plainValue);
    if (typeof value !== "object" || value === null) return value;
    return Object.fromEntries(
        Object.entries(value).map(([key, each]) => [key, plainValue(each)]),
    );
}

function survivesParsing(token: string): boolean {
    const number = Number(token);
    return (
        Math.abs(number) <= Number.MAX_SAFE_INTEGER && String(number) === token
    );
}
