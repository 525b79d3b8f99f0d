// Encodes the changes to publish, rejecting any value that `JSON.stringify` would silently alter.

import { ExactNumber, stringifyExact } from "./json.js";

/** This is beyond what a member accepts, and stops us from following a cycle forever. */
const DEPTH_MAX = 128;

/** Returns a release request as JSON. A property that's `undefined` is left out. */
export function encodeRelease(changes: object, options: object): string {
    if (!isPlain(changes))
        throw new TypeError(
            `changes must be an object, not ${kindOf(changes)}`,
        );
    return stringifyExact({ changes: encodeMembers(changes, []), ...options });
}

function encodeMembers(members: object, path: string[]): object {
    const entries = Object.entries(members)
        .filter(([, value]) => value !== undefined)
        .map(([key, value]) => [key, encodeValue(value, [...path, key])]);
    return Object.fromEntries(entries);
}

function encodeValue(value: unknown, path: string[]): unknown {
    if (path.length > DEPTH_MAX) {
        throw new TypeError(
            `can't publish ${path[0]}: it's circular or too deeply nested`,
        );
    }
    if (value === null || ["string", "boolean"].includes(typeof value))
        return value;
    if (typeof value === "bigint") return new ExactNumber(String(value));
    if (typeof value === "number" && Number.isFinite(value)) {
        // Without an exponent, a member would read it as an integer that overflows 64 bits.
        const overflows = value <= -(2 ** 63) || value >= 2 ** 64;
        return overflows ? new ExactNumber(value.toExponential()) : value;
    }
    if (typeof value === "object" && !ArrayBuffer.isView(value)) {
        if ("toJSON" in value && typeof value.toJSON === "function") {
            // An invalid Date returns null, which would delete the item.
            const json: unknown = value.toJSON();
            if (json !== null) return encodeValue(json, path);
        } else if (Array.isArray(value)) {
            return Array.from(value, (each, index) =>
                encodeValue(each, [...path, String(index)]),
            );
        } else if (isPlain(value)) {
            return encodeMembers(value, path);
        }
    }
    throw new TypeError(
        `can't publish ${path.join(".")}: JSON can't represent this value ` +
            `(${kindOf(value)}); convert it to a string, a finite number, ` +
            "an array, or a plain object",
    );
}

/** Returns whether an object keeps its contents in its properties, unlike a `Map`. */
function isPlain(value: object): boolean {
    return ["Object", "Module"].includes(kindOf(value));
}

function kindOf(value: unknown): string {
    if (typeof value === "number") return String(value);
    return Object.prototype.toString.call(value).slice("[object ".length, -1);
}
