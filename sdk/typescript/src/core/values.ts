// Checks of arguments, and values as the REST API writes them.

import { types } from "node:util";
import { Problem } from "../errors.js";

export interface Encoded {
    value: string;
    encoding?: string;
}

/** Refuses an unknown option, which JavaScript would otherwise ignore. */
export function checkOptionNames<T extends object>(
    options: T | undefined,
    known: readonly (keyof T)[],
): void {
    if (options === undefined) return;
    if (typeof options !== "object") {
        throw new TypeError(`expected options, not a ${typeof options}`);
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
    for (const [name, ms] of Object.entries(values)) {
        if (ms !== undefined && !(typeof ms === "number" && ms >= 0)) {
            throw new RangeError(
                `${name} must be a number of at least 0, not ${ms}`,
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
        throw new TypeError("a handler must be a function, and no generator");
    }
}

export function formatDuration(ms: number | undefined): string | undefined {
    return ms === undefined ? undefined : `${Math.ceil(ms)}ms`;
}

export function parseDuration(seconds: unknown): number {
    return parseFloat(String(seconds)) * 1000;
}

export function encode(value: unknown): { bytes: Buffer; mediaType: string } {
    const view = types.isAnyArrayBuffer(value) ? new Uint8Array(value) : value;
    if (ArrayBuffer.isView(view)) {
        const bytes = Buffer.from(
            view.buffer,
            view.byteOffset,
            view.byteLength,
        );
        return { bytes, mediaType: "application/octet-stream" };
    }
    if (typeof value === "string") {
        return {
            bytes: Buffer.from(value),
            mediaType: "text/plain; charset=utf-8",
        };
    }
    return {
        bytes: Buffer.from(JSON.stringify(value)),
        mediaType: "application/json",
    };
}

export function decode({ value, encoding }: Encoded): Buffer {
    return Buffer.from(value, encoding === "base64" ? "base64" : "utf8");
}

export function hasCode(error: unknown, ...codes: string[]): error is Problem {
    return error instanceof Problem && codes.includes(error.code);
}

export function hasStatus(
    error: unknown,
    ...statuses: number[]
): error is Problem {
    return error instanceof Problem && statuses.includes(error.status);
}

export function messageOf(error: unknown): string {
    const { message, code } = Object(error);
    return String(message || code || error);
}
