// Items of configurations: their keys and values, and the differences between
// two sets of items.
import { api, enc } from "../app.js";
import { h } from "../components.js";

/**
 * @param {string} app
 * @param {string} env
 * @param {string} rest
 */
export const path = (app, env, rest = "") =>
  api(`configs/${enc(app)}/${enc(env)}${rest}`);

/** @type {Strings} */
export const states = {
  running: "rolling out",
  ready: "ready for all clients",
  paused: "paused",
  halted: "halted",
};

/**
 * @param {Partial<ConfigSet>} configSet
 * @returns {Rollout}
 */
export const activeRollout = ({ rollout } = {}) =>
  rollout?.state in states && rollout;

const json = JSON.stringify;

/** @param {Json} value */
const flat = (value) => (typeof value === "string" ? value : json(value));

/** @param {Item} item */
export const text = (item) =>
  !item ? "" : item.secret ? "••••••••" : flat(item.value);

/**
 * The item to which a JSON Pointer of the server belongs.
 * @param {string} pointer
 */
export const keyOf = (pointer) =>
  pointer.split("/")[1]?.replaceAll("~1", "/").replaceAll("~0", "~");

/**
 * Rows for the differences between `was` and `now`. `patch` is the server's own
 * comparison, if there is one: only the server can compare secrets.
 * @param {Items} was
 * @param {Items} now
 * @param {Patch} [patch]
 * @returns {DiffRow[]}
 */
export function compare(was, now, patch) {
  const changed = patch && new Set(patch.map(({ path }) => keyOf(path)));
  return [...new Set([...Object.keys(was), ...Object.keys(now)])]
    .sort()
    .map((name) => {
      const [before, after] = [was[name], now[name]];
      const isChanged = changed
        ? changed.has(name)
        : text(before) !== text(after) ||
          before?.content_type !== after?.content_type;
      return {
        name,
        was: before,
        now: after,
        change: isChanged,
      };
    });
}

/** @param {Json} value */
const isObject = (value) =>
  value && typeof value === "object" && !Array.isArray(value);

/**
 * @param {string} before
 * @param {string} after
 */
const pair = (before, after) => [
  before === undefined ? "none" : h("del", before),
  " → ",
  after === undefined ? "none" : h("ins", after),
];

/**
 * The old and the new value of a row. For objects, only the members that
 * differ.
 * @param {DiffRow} diffRow
 */
export function difference({ was, now, change }) {
  if (!change) return h("code", text(now));
  const [old, fresh] = [was?.value, now?.value];
  if (isObject(old) && isObject(fresh)) {
    const members = Object.keys({ ...old, ...fresh }).filter(
      (name) => json(old[name]) !== json(fresh[name]),
    );
    return h(
      "span.difference",
      members.map((name) =>
        h("span", name, " ", pair(json(old[name]), json(fresh[name]))),
      ),
    );
  }
  // The number 50 and the text "50" look the same.
  const isSame = was && now && !now.secret && text(was) === text(now);
  /** @param {Item} item */
  const shown = (item) =>
    item && `${text(item)}${isSame ? ` ${item.content_type}` : ""}`;
  return h("span.difference", pair(shown(was), shown(now)));
}

/**
 * @param {DiffRow[]} rows
 * @param {(row: DiffRow) => Child} [more]
 */
export const changes = (rows, more) =>
  h(
    "ul.changes",
    rows.map((row) =>
      h(
        "li",
        { key: row.name },
        h("code", row.name),
        difference(row),
        more?.(row),
      ),
    ),
  );
