// Finds keys by prefix, within the ranges that the user is allowed to read.
import { binaryIn, enc, keyIn, polled, polledMe } from "../app.js";

// A role can grant any number of ranges, so we only read a few of them at a time.
const PENDING_READS_MAX = 6;

/**
 * Returns the range of keys that start with `prefix`. The bounds have one character per byte, so
 * they compare the way the store compares keys.
 *
 * @param {string} prefix
 */
function rangeOf(prefix) {
  const start = binaryIn(enc(prefix));
  const last = start.charCodeAt(start.length - 1);
  return { start, end: start.slice(0, -1) + String.fromCharCode(last + 1) };
}

// An upper bound that's greater than every key.
const NO_END = "\u0100";

// Returns the ranges that the user's token or roles let them read, in ascending order.
export const readableRanges = () =>
  (polledMe()?.readable ?? []).map(({ key, range_end: end }) => ({
    start: atob(key),
    end: atob(end) === "\0" ? NO_END : atob(end),
  }));

/**
 * Returns the first keys that start with `prefix`, and the sources that they came from. We use the
 * etcd API because it takes any range and can leave out the values.
 *
 * @param {string} prefix
 * @param {number} limit
 */
export function findKeys(prefix, limit) {
  const wanted = rangeOf(prefix);
  /** @param {{ start: string, end: string }} range */
  const read = ({ start, end }) =>
    polled("v3/kv/range", {
      body: { key: btoa(start), range_end: btoa(end), keys_only: true, limit },
      intervalMs: 15000,
    });
  const whole = read(wanted);
  // The server rejects a range unless the user can read all of it.
  const parts = (whole.error?.status === 403 ? readableRanges() : [])
    .map(({ start, end }) => ({
      start: start > wanted.start ? start : wanted.start,
      end: end < wanted.end ? end : wanted.end,
    }))
    .filter(({ start, end }) => start < end);
  /** @type {Source[]} */
  const sources = [];
  /** @type {Strings[]} */
  const found = [];
  let pending = 0;
  for (const part of parts.length ? parts : [wanted]) {
    const source = read(part);
    sources.push(source);
    found.push(...(source.value?.kvs ?? []));
    if (!source.value && !source.error) pending++;
    if (found.length >= limit || pending === PENDING_READS_MAX) break;
  }
  return {
    keys: found.slice(0, limit).map(({ key }) => keyIn(atob(key))),
    sources,
  };
}
