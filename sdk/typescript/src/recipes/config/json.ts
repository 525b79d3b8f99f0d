// Reads and writes a release's JSON without changing its numbers.
//
// A plain `JSON.parse` rounds large integers and forgets the fraction in `2.0`, so we keep the
// source text of those numbers.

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
    return JSON.parse(text, (_, value, { source }) =>
        typeof value === "number" && source && !survivesParsing(source)
            ? new ExactNumber(source)
            : value,
    );
}

/** Works like `JSON.stringify`, but also accepts the result of {@link parseExact}. */
export function stringifyExact(document: object): string {
    return JSON.stringify(document, (_, value) =>
        value instanceof ExactNumber ? JSON.rawJSON(value.text) : value,
    );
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
