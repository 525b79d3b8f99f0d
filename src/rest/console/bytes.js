// Converts between text and the bytes that the store holds.
//
// A key is a string. Where its name isn't UTF-8, each byte from 0x80 up becomes a lone surrogate,
// which no real text contains. A value is a `Content`, just like in the API's responses.

const SURROGATES = 0xdc00;

/** @param {number} byte */
const hex = (byte) => byte.toString(16).toUpperCase().padStart(2, "0");

/** @param {string} binary A string with one character per byte, as `atob` returns. */
const bytesIn = (binary) =>
  Uint8Array.from(binary, (byte) => byte.charCodeAt(0));

/**
 * Decodes UTF-8, keeping any byte order mark. Returns undefined if the bytes are invalid.
 *
 * @param {Uint8Array} bytes
 */
function textIn(bytes) {
  try {
    return new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(
      bytes,
    );
  } catch {
    return undefined;
  }
}

/** @param {Uint8Array} bytes */
const binaryOf = (bytes) =>
  Array.from(bytes, (byte) => String.fromCharCode(byte)).join("");

/**
 * Converts a key from one character per byte. We decode each segment separately, so that a folder
 * has the same name for all of its keys.
 *
 * @param {string} binary
 */
export const keyIn = (binary) =>
  binary
    .split("/")
    .map(
      (segment) =>
        textIn(bytesIn(segment)) ??
        segment.replace(/[\x80-\xff]/g, (byte) =>
          String.fromCharCode(SURROGATES + byte.charCodeAt(0)),
        ),
    )
    .join("/");

/**
 * Escapes a name or key for use in a URL.
 *
 * @param {string | number} text
 */
export const enc = (text) =>
  String(text).replace(/(\p{Cs})|\P{Cs}+/gu, (part, byte) =>
    byte ? `%${hex(byte.charCodeAt(0) & 0xff)}` : encodeURIComponent(part),
  );

/**
 * Returns one character for each byte of URL-escaped text.
 *
 * @param {string} escaped
 */
export const binaryIn = (escaped) =>
  binaryOf(new TextEncoder().encode(escaped)).replace(
    /%([\da-f]{2})/gi,
    (_, digits) => String.fromCharCode(parseInt(digits, 16)),
  );

/**
 * Reverses `enc`, tolerating the invalid escapes that a hand-typed URL may contain.
 *
 * @param {string} escaped
 */
export const unescaped = (escaped) => keyIn(binaryIn(escaped));

/**
 * Returns a key's name for display.
 *
 * @param {string} key
 */
export const keyLabel = (key) =>
  key.replace(/\p{Cs}/gu, (byte) => `\\x${hex(byte.charCodeAt(0) & 0xff)}`);

/**
 * Returns whether a value can't be edited as text. Besides invalid UTF-8, that includes control
 * characters that a text field would hide or alter.
 *
 * @param {Content} content
 */
export const isBinary = ({ value, encoding }) =>
  encoding === "base64" || /[^\P{Cc}\t\n\r]|\r(?!\n)/u.test(value);

/** @param {Content} content */
export const bytesOf = ({ value, encoding }) =>
  encoding === "base64"
    ? bytesIn(atob(value))
    : new TextEncoder().encode(value);

/** @param {Content} content */
export const sizeOf = ({ value, encoding }) =>
  encoding === "base64"
    ? Math.floor(value.replace(/=+$/, "").length * 0.75)
    : new Blob([value]).size;

/** @param {Content} content */
export const base64Of = (content) =>
  content.encoding === "base64"
    ? content.value
    : btoa(binaryOf(bytesOf(content)));

/**
 * @param {Uint8Array} bytes
 * @returns {Content}
 */
export function contentIn(bytes) {
  const text = textIn(bytes);
  return text === undefined
    ? { value: btoa(binaryOf(bytes)), encoding: "base64" }
    : { value: text, encoding: "utf8" };
}
