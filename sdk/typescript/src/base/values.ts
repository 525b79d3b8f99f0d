// Converts durations and values to and from the REST API's wire format.

import { types } from "node:util";

export interface Encoded {
    value: string;
    encoding?: string;
}

/**
 * Formats a duration for the API. A member can't parse an exponent or `Infinity`, so we cap the
 * number, and the member can then say which range it accepts.
 */
export function formatDuration(ms: number | undefined): string | undefined {
    if (ms === undefined) return undefined;
    return `${Math.min(Math.ceil(ms), Number.MAX_SAFE_INTEGER)}ms`;
}

/** Converts a duration in seconds from the API, such as `"1.5s"`, to milliseconds. */
export function parseDuration(seconds: unknown): number {
    return parseFloat(String(seconds)) * 1000;
}

/** Encodes arbitrary text so that it's safe to send in a header. */
export function displayString(text: string): string {
    return `%"${encodeURIComponent(text)}"`;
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

export function decodeText(encoded: Encoded): string {
    return encoded.encoding === "base64"
        ? decode(encoded).toString()
        : encoded.value;
}
