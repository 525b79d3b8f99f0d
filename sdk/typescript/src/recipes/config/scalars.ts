// Converts JSON values by the rules in "Scalar values" in the SDK specification.
//
// Each function returns `undefined` if its grammar doesn't include the value. We check the text
// before calling `Number`, which also accepts forms such as "0x10" and "".

import { ExactNumber } from "./json.js";

const LENGTH_MAX = 1000;
const NANOSECONDS_MAX = 2n ** 63n - 1n;

const NUMBER = /^[+-]?((0|[1-9]\d*)(\.\d*)?|\.\d+)(e[+-]?\d{1,3})?$/i;
const DIGITS = /^[+-]?\d+$/;

const AMOUNT = String.raw`(\d+(?:\.\d*)?|\.\d+)`;
const DURATION_PART = new RegExp(`${AMOUNT} *([a-z\u00b5\u03bc]+) *`, "gy");
const ISO_DURATION = new RegExp(
    `^p(${AMOUNT}w)?(${AMOUNT}d)?(t(?=.)(${AMOUNT}h)?(${AMOUNT}m)?(${AMOUNT}s)?)?$`,
);
const UNIT_NANOSECONDS = new Map(
    Object.entries({
        "ns nsec nanos": 1,
        "us \u00b5s \u03bcs usec": 1e3,
        "ms msec millis": 1e6,
        "s sec secs second seconds": 1e9,
        "m min mins minute minutes": 60e9,
        "h hr hrs hour hours": 3600e9,
        "d day days": 86_400e9,
        "w wk wks week weeks": 604_800e9,
    }).flatMap(([names, unit]) =>
        names.split(" ").map((name) => [name, BigInt(unit)] as const),
    ),
);

export function toText(value: unknown): string | undefined {
    if (typeof value === "string" || typeof value === "boolean")
        return String(value);
    if (value instanceof ExactNumber && value.isInteger) return value.text;
    if (typeof value !== "number" && !(value instanceof ExactNumber))
        return undefined;
    // A larger float may be an integer that was rounded before it reached us.
    if (Math.abs(Number(value)) > Number.MAX_SAFE_INTEGER) return undefined;
    return String(value).replace(
        /(\d)\.?(\d*)e-(\d+)/,
        (_, first, rest, exponent) =>
            `0.${"0".repeat(exponent - 1)}${first}${rest}`,
    );
}

export function toBoolean(value: unknown): boolean | undefined {
    const word = trimmedText(value).toLowerCase();
    if (["true", "yes", "on", "1"].includes(word)) return true;
    return ["false", "no", "off", "0"].includes(word) ? false : undefined;
}

export function isNumeric(value: unknown): boolean {
    return value instanceof ExactNumber || NUMBER.test(trimmedText(value));
}

export function toInteger(value: unknown): bigint | undefined {
    const text = trimmedText(value);
    if (!NUMBER.test(text)) return undefined;
    const [numerator, denominator] = toFraction(text);
    return numerator % denominator ? undefined : numerator / denominator;
}

export function toFloat(value: unknown): number | undefined {
    const text = value instanceof ExactNumber ? value.text : trimmedText(value);
    const nearest = Number(text);
    if (!NUMBER.test(text) || !Number.isFinite(nearest)) return undefined;
    const mustBeExact = nearest === 0 || DIGITS.test(text);
    return mustBeExact && toInteger(text) !== BigInt(nearest)
        ? undefined
        : nearest;
}

/** Returns a duration in milliseconds. */
export function toDuration(value: unknown): number | undefined {
    let text = trimmedText(value).replace(/^\+/, "");
    if (text === "0") return 0;
    const iso = text.toLowerCase().replaceAll(",", ".");
    if (ISO_DURATION.test(iso)) text = iso.replace(/[pt]/g, "");
    if (!text || text.replace(DURATION_PART, "")) return undefined;
    let total = 0n;
    for (const [, amount, name] of text.matchAll(DURATION_PART)) {
        const unit = UNIT_NANOSECONDS.get(name!);
        if (!unit) return undefined;
        const [numerator, denominator] = toFraction(amount!);
        total += (numerator * unit + denominator - 1n) / denominator;
    }
    return total > NANOSECONDS_MAX ? undefined : Number(`${total}e-6`);
}

function toFraction(number: string): [numerator: bigint, denominator: bigint] {
    const [mantissa, exponent = 0] = number.split(/e/i);
    const [whole, fraction = ""] = mantissa!.split(".");
    const digits = BigInt(whole + fraction);
    const shift = BigInt(Number(exponent) - fraction.length);
    return shift < 0 ? [digits, 10n ** -shift] : [digits * 10n ** shift, 1n];
}

/** Returns the text to parse, or an empty string if there isn't any. */
function trimmedText(value: unknown): string {
    const text = toText(value)?.match(/[^ \t\r\n](.*[^ \t\r\n])?/s)?.[0] ?? "";
    return text.length > LENGTH_MAX ? "" : text;
}
