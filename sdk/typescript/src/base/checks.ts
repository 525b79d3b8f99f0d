// Validates arguments at runtime, since JavaScript callers aren't type-checked.

import { types } from "node:util";

/** Rejects unknown options, which JavaScript would otherwise silently ignore. */
export function checkOptionNames<T extends object>(
    options: T | undefined,
    known: readonly (keyof T)[],
): void {
    if (options === undefined) return;
    if (typeof options !== "object") {
        throw new TypeError(
            `options must be an object, not a ${typeof options}`,
        );
    }
    for (const name of Object.keys(options)) {
        if (!known.includes(name as keyof T)) {
            throw new TypeError(
                `unknown option ${name}: expected one of ${known.join(", ")}`,
            );
        }
    }
}

export function checkDurations(
    values: Record<string, number | undefined>,
): void {
    for (const name of Object.keys(values)) {
        const ms = values[name];
        if (ms !== undefined && !(typeof ms === "number" && ms >= 0)) {
            throw new RangeError(
                `${name} must be a non-negative number, not ${ms}`,
            );
        }
    }
}

export function checkCounts(values: Record<string, number | undefined>): void {
    for (const [name, count] of Object.entries(values)) {
        if (count !== undefined && !(Number.isInteger(count) && count >= 1)) {
            throw new RangeError(
                `${name} must be a positive integer, not ${count}`,
            );
        }
    }
}

export function checkHandler(handler: unknown): void {
    if (typeof handler !== "function" || types.isGeneratorFunction(handler)) {
        throw new TypeError(
            "handler must be a function (generator functions aren't supported)",
        );
    }
}
