// Parses JSON while keeping numbers exact. `JSON.parse` rounds integers wider than 53 bits, and
// turns 1.0 into 1.

/**
 * Parses JSON. Any number that JavaScript would alter is wrapped in an opaque value, which
 * `JSON.stringify` writes back verbatim. Objects have no prototype, so a member called
 * `constructor` is like any other.
 *
 * In a browser without `JSON.rawJSON`, this throws a RangeError for an integer that would be
 * rounded.
 *
 * @param {string} text
 * @returns {Json}
 */
export const parseExact = (text) => JSON.parse(text, revive);

/**
 * Parses JSON that the user typed, and returns either the value or the problem. Numbers are spelled
 * the way they'll be stored, so 1.10 becomes 1.1.
 *
 * @param {string} text
 * @returns {{ value?: Json, problem?: string }}
 */
export function tryParse(text) {
  try {
    /** @type {typeof revive} */
    const respell = (key, value, context) =>
      revive(
        key,
        value,
        typeof value === "number" && context
          ? { source: respelled(context.source) }
          : context,
      );
    return { value: JSON.parse(text, respell) };
  } catch (error) {
    return { problem: `Invalid JSON: ${error.message}` };
  }
}

/**
 * Returns the JSON type of a value from `parseExact`.
 *
 * @param {Json} value
 */
export function typeOf(value) {
  if (value === null) return "null";
  if (Array.isArray(value)) return "array";
  return JSON.isRawJSON?.(value) ? "number" : typeof value;
}

/**
 * Formats a value so that two objects with the same members always have the same text.
 *
 * @param {Json} value
 */
export const canonical = (value) =>
  JSON.stringify(value, (_, part) =>
    typeOf(part) === "object"
      ? Object.fromEntries(
          Object.entries(part).sort(([a], [b]) => (a < b ? -1 : 1)),
        )
      : part,
  );

/**
 * Returns how the server writes the number `literal`. An integer that doesn't fit in 64 bits is
 * stored as a float.
 *
 * @param {string} literal
 */
export function storedSpelling(literal) {
  if (/^(0|-?[1-9]\d*)$/.test(literal)) {
    const integer = BigInt(literal);
    if (integer >= -(2n ** 63n) && integer < 2n ** 64n) return literal;
  }
  const number = Number(literal);
  const size = Math.abs(number);
  if (size >= 1e16 || (size > 0 && size < 1e-5)) return number.toExponential();
  if (Object.is(number, -0)) return "-0.0";
  return Number.isInteger(number) ? number.toFixed(1) : String(number);
}

/**
 * Returns a float's stored spelling. If that would change its digits, we leave it for the server to
 * reject.
 *
 * @param {string} literal
 */
function respelled(literal) {
  /** @param {string} text */
  const digits = (text) => text.replace(/e.*|\D/gi, "").replace(/^0+|0+$/g, "");
  const stored = storedSpelling(literal);
  return /[.e]/i.test(literal) && digits(stored) === digits(literal)
    ? stored
    : literal;
}

/**
 * The reviver for `parseExact`.
 *
 * @param {string} _key
 * @param {Json} value
 * @param {{ source: string }} [context]
 */
function revive(_key, value, context) {
  if (typeOf(value) === "object") return Object.setPrototypeOf(value, null);
  if (typeof value !== "number" || String(value) === context?.source)
    return value;
  if (context) return JSON.rawJSON(context.source);
  if (Math.abs(value) > Number.MAX_SAFE_INTEGER)
    throw new RangeError(
      "This data contains a number too large for your browser to handle without rounding. Update your browser to continue.",
    );
  return value;
}
