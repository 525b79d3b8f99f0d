// Finds keys by prefix, within the ranges that the user is allowed to read.
import { binaryIn, enc, keyIn, polled, polledMe } from "../app.js";

/**
 * Polls an operation in etcd's auth API.
 *
 * @param {string} operation
 * @param {object} body
 */
export const polledAuth = (operation, body = {}) =>
  polled(`v3/auth/${operation}`, { body, intervalMs: 15000 });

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

/**
 * Returns the ranges that the user's token or roles give them, with the first `key` of each.
 *
 * @returns {{ key: string, start: string, end: string }[]}
 */
export function readableRanges() {
  const { keys = [], namespaces = [], roles = [] } = polledMe() ?? {};
  const prefixes = [...keys, ...namespaces.map((name) => `/${name}/kv/`)];
  /** @type {Strings[]} */
  const permissions = roles.flatMap(
    (role) => polledAuth("role/get", { role }).value?.perm ?? [],
  );
  return [
    ...prefixes.filter(Boolean).map((key) => ({ key, ...rangeOf(key) })),
    ...permissions
      .filter(({ permType }) => permType !== "WRITE")
      .map((permission) => {
        const [start, end] = [permission.key, permission.range_end].map(
          (bound = "") => atob(bound),
        );
        return {
          key: keyIn(start),
          start,
          end: end === "\0" ? NO_END : end || `${start}\0`,
        };
      }),
  ];
}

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
    });
  const whole = read(wanted);
  // The server rejects a range unless the user can read all of it.
  const parts = (whole.error?.status === 403 ? readableRanges() : [])
    .map(({ start, end }) => ({
      start: start > wanted.start ? start : wanted.start,
      end: end < wanted.end ? end : wanted.end,
    }))
    .filter(({ start, end }) => start < end)
    .slice(0, limit);
  const sources = parts.length ? parts.map(read) : [whole];
  /** @type {Strings[]} */
  const found = sources.flatMap(({ value }) => value?.kvs ?? []);
  return {
    keys: found.map(({ key }) => keyIn(atob(key))).slice(0, limit),
    sources,
  };
}
