// Items of configurations: their keys and values, and the differences between
// two sets of items.
import { apiPath, enc, fetchedOnce, memo } from "../app.js";
import { h, plural, quiet } from "../components.js";
import { diffLines } from "../diff.js";
import { isObject, parseExact } from "../json.js";

const CONTEXT_LINES = 3;

/**
 * @param {string} app
 * @param {string} env
 * @param {string} rest
 */
export const configPath = (app, env, rest = "") =>
  apiPath(`configs/${enc(app)}/${enc(env)}${rest}`);

/**
 * @param {Partial<ConfigSet>} configSet
 * @returns {Rollout}
 */
export const activeRollout = ({ rollout } = {}) =>
  rollout?.state === "running" && rollout;

/**
 * The rollout of the newest release, if it was rolled back.
 * @param {Partial<ConfigSet>} configSet
 * @returns {Rollout}
 */
export const lastRollback = ({ rollout, newest } = {}) =>
  rollout?.state === "rolled-back" &&
  rollout.version === newest?.version &&
  rollout;

/** @param {Item} item */
export const isFile = (item) =>
  item?.content_type === "application/octet-stream";

const json = JSON.stringify;

/** @param {Json} value */
const valueText = (value) => (typeof value === "string" ? value : json(value));

/** @param {Item} item */
export const itemText = (item) =>
  !item ? "" : item.secret ? "••••••••" : valueText(item.value);

/** @type {Source} */
const noRelease = { path: "", items: {}, value: { items: {} } };

/**
 * @param {string} app
 * @param {string} env
 * @param {number} [version] Without one, the release is empty.
 */
export const readRelease = (app, env, version) =>
  version
    ? fetchedOnce(configPath(app, env, `/releases/${version}?view=full`))
    : noRelease;

/**
 * Whether two items are known to be equal. The console cannot compare secrets.
 * @param {Item} one
 * @param {Item} other
 */
export const isEqual = (one, other) =>
  !one?.secret && !other?.secret && json(one?.value) === json(other?.value);

/**
 * The item to which a JSON Pointer of the server belongs.
 * @param {string} pointer
 */
export const keyOf = (pointer) =>
  pointer.split("/")[1]?.replaceAll("~1", "/").replaceAll("~0", "~");

/**
 * Rows for the differences between `was` and `now`. `patch` is the server's own
 * comparison, because only the server can compare secrets.
 * @param {Items} was
 * @param {Items} now
 * @param {Patch} patch
 * @returns {DiffRow[]}
 */
export function compare(was, now, patch) {
  const changed = new Set(patch.map(({ path }) => keyOf(path)));
  return [...new Set([...Object.keys(was), ...Object.keys(now)])]
    .sort()
    .map((name) => ({
      name,
      was: was[name],
      now: now[name],
      change: changed.has(name),
    }));
}

/**
 * The row for a change of the schema, if there is one. The arguments are JSON
 * texts, or absent.
 * @param {string} before
 * @param {string} after
 * @returns {DiffRow[]}
 */
export function compareSchemas(before, after) {
  if (before === after) return [];
  const [was, now] = [before, after].map(
    (text) => text && { value: indented(text) },
  );
  return [{ name: "Schema", isSchema: true, was, now, change: true }];
}

/**
 * Formats a JSON text with one member on each line.
 * @param {string} text
 */
export function indented(text) {
  try {
    return `${json(parseExact(text), null, 2)}\n`;
  } catch {
    // A client of etcd can store any text.
    return text;
  }
}

/**
 * The schema of a release, or nothing while it loads. `text` is absent if the
 * release has none.
 * @param {string} app
 * @param {string} env
 * @param {{ version?: number, has_schema?: boolean }} release
 * @returns {{ text?: string }}
 */
export function schemaOf(app, env, release) {
  if (!release?.has_schema) return {};
  const { value } = fetchedOnce(
    configPath(app, env, `/schema?version=${release.version}`),
  );
  return value === undefined ? undefined : { text: json(value) };
}

/**
 * The diff of a row whose text has several lines; else nothing.
 * @param {DiffRow} row
 */
function lineDiffOf({ name, was, now }) {
  const [before, after] = [itemText(was), itemText(now)];
  if (before === after || !(before + after).includes("\n")) return undefined;
  return memo(`lines of ${name}`, [before, after], () =>
    diffLines(before, after),
  );
}

/**
 * Shows the changed lines with their context.
 * @param {DiffLine[]} lines
 */
function hunks(lines) {
  const isShown = lines.map((_, index) =>
    lines
      .slice(Math.max(0, index - CONTEXT_LINES), index + CONTEXT_LINES + 1)
      .some(({ sign }) => sign !== " "),
  );
  const tags = { " ": "span", "-": "del", "+": "ins" };
  return h(
    "pre.lines",
    lines.map(({ sign, text }, index) =>
      isShown[index]
        ? h(tags[sign], `${sign} ${text}`)
        : (index === 0 || isShown[index - 1]) && quiet("…"),
    ),
  );
}

/**
 * @param {string} before
 * @param {string} after
 */
const oldToNew = (before, after) => [
  before === undefined ? "none" : h("del", before),
  " → ",
  after === undefined ? "none" : h("ins", after),
];

/**
 * The old and the new value of a row. For objects, only the members that
 * differ. For a text with several lines, the numbers of changed lines.
 * @param {DiffRow} diffRow
 */
export function difference({ name, was, now, change }) {
  if (!change) return h("code", itemText(now));
  const lines = lineDiffOf({ name, was, now });
  if (lines) {
    const [removed, added] = ["-", "+"].map((sign) =>
      plural(lines.filter((line) => line.sign === sign).length, "line"),
    );
    return h("span.difference", oldToNew(removed, added));
  }
  const [old, fresh] = [was?.value, now?.value];
  if (isObject(old) && isObject(fresh) && itemText(was) !== itemText(now)) {
    const members = Object.keys({ ...old, ...fresh }).filter(
      (name) => json(old[name]) !== json(fresh[name]),
    );
    return h(
      "span.difference",
      members.map((name) =>
        h("span", name, " ", oldToNew(json(old[name]), json(fresh[name]))),
      ),
    );
  }
  // The number 50 and the text "50" look the same, so their types are shown too.
  const looksSame =
    was && now && !now.secret && itemText(was) === itemText(now);
  /** @param {Item} item */
  const label = (item) =>
    item &&
    `${itemText(item)}${looksSame ? ` ${item.content_type ?? ""}` : ""}`;
  return h("span.difference", oldToNew(label(was), label(now)));
}

/**
 * @param {DiffRow[]} rows
 * @param {(row: DiffRow) => Child} [annotate]
 */
export const changeList = (rows, annotate) =>
  h(
    "ul.changes",
    rows.map((row) =>
      h(
        "li",
        row.isSchema ? h("b", "Schema") : h("code", row.name),
        lineDiffOf(row) ? hunks(lineDiffOf(row)) : difference(row),
        annotate?.(row),
      ),
    ),
  );
