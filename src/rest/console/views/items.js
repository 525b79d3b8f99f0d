// Items of configurations: their keys and values, and the differences between
// two sets of items.
import { api, enc } from "../app.js";
import { h } from "../parts.js";

export const path = (app, env, rest = "") =>
  api(`configs/${enc(app)}/${enc(env)}${rest}`);

export const states = {
  running: "rolling out",
  ready: "ready for all clients",
  paused: "paused",
  halted: "halted",
  scheduled: "scheduled",
};
export const underway = ({ rollout } = {}) =>
  rollout?.state in states && rollout;

const json = JSON.stringify;
const flat = (value) => (typeof value === "string" ? value : json(value));
export const text = (item) =>
  !item ? "" : item.secret ? "••••••••" : flat(item.value);

// The item to which a JSON Pointer of the server belongs.
export const keyOf = (pointer) =>
  pointer.split("/")[1]?.replaceAll("~1", "/").replaceAll("~0", "~");

// Rows for the differences between `was` and `now`, with the kind of each
// change. `patch` is the server's own comparison, if there is one: only the
// server can compare secrets.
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
        change: isChanged && (!before ? "new" : !after ? "gone" : "other"),
      };
    });
}

const isObject = (value) =>
  value && typeof value === "object" && !Array.isArray(value);
const pair = (before, after) => [
  before === undefined ? "none" : h("del", before),
  " → ",
  after === undefined ? "none" : h("ins", after),
];

// The old and the new value of a row. For objects, only the members that
// differ.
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
  const shown = (item) =>
    item && `${text(item)}${isSame ? ` ${item.content_type}` : ""}`;
  return h("span.difference", pair(shown(was), shown(now)));
}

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
