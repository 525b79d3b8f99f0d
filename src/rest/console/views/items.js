// Renders configuration items and the changes to them.
import { memo } from "../app.js";
import { entries, h, plural, quiet, tag } from "../components.js";
import { diffLines } from "../diff.js";
import { canonical, typeOf } from "../json.js";
import { preview } from "../value-field.js";
import { SCHEMA } from "./config-data.js";

const CONTEXT_LINES = 3;

export const FILE = "application/octet-stream";

/**
 * Returns `file` or the JSON type of an item. If the member can't decrypt a secret that holds JSON,
 * its type is unknown.
 *
 * @param {Item} item
 * @returns {string}
 */
export function itemType({
  content_type: mediaType,
  encoding,
  value,
  secret_type: secretType,
}) {
  if (mediaType === FILE || encoding === "base64") return "file";
  if (value !== undefined) return typeOf(value);
  return mediaType === "application/json" ? secretType : "string";
}

/**
 * Returns an item's value as text, masking it if it's a secret.
 *
 * @param {Item} item
 */
export function itemText(item) {
  if (!item) return "";
  if (item.secret) return "••••••••";
  return typeof item.value === "string" ? preview(item) : canonical(item.value);
}

/**
 * Returns true only if the items are known to be equal. The console can't compare secrets.
 *
 * @param {Item} one
 * @param {Item} other
 */
export const isEqual = (one, other) =>
  !one || !other
    ? one === other
    : !one.secret &&
      !other.secret &&
      itemType(one) === itemType(other) &&
      (one.encoding === "base64") === (other.encoding === "base64") &&
      canonical(one.value) === canonical(other.value);

/**
 * Returns a line diff if the row's text spans several lines, and undefined otherwise.
 *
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
 * Renders the changed lines, with some context around them.
 *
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
 * Renders a row's old and new values. For objects, we only show the members that differ. For
 * multiline text, we show how many lines were removed and added.
 *
 * @param {DiffRow} diffRow
 */
export function difference({ name, was, now }) {
  const lines = lineDiffOf({ name, was, now });
  if (lines) {
    const [removed, added] = ["-", "+"].map((sign) =>
      plural(lines.filter((line) => line.sign === sign).length, "line"),
    );
    return h("span.difference", oldToNew(removed, added));
  }
  const [old, fresh] = [was?.value, now?.value];
  if (
    typeOf(old) === "object" &&
    typeOf(fresh) === "object" &&
    !now.secret &&
    itemText(was) !== itemText(now)
  ) {
    const members = Object.keys({ ...old, ...fresh }).filter(
      (name) => canonical(old[name]) !== canonical(fresh[name]),
    );
    return h(
      "span.difference",
      members.map((name) =>
        h(
          "span",
          name,
          " ",
          oldToNew(canonical(old[name]), canonical(fresh[name])),
        ),
      ),
    );
  }
  return h(
    "span.difference",
    oldToNew(was && itemText(was), now && itemText(now)),
  );
}

/**
 * Renders a list of changes, with line diffs for multiline values.
 *
 * @param {DiffRow[]} rows
 * @param {{ annotate?: (row: DiffRow) => Child, shown?: number }} options
 */
export const changeList = (rows, { annotate, shown } = {}) =>
  entries(
    rows,
    (row) =>
      h(
        "li",
        row.name === SCHEMA
          ? h("b", "Schema")
          : [h("code", row.name), " ", traits(row)],
        lineDiffOf(row) ? hunks(lineDiffOf(row)) : difference(row),
        annotate?.(row),
      ),
    { shown, tag: "ul.changes" },
  );

/**
 * Renders what's new about an item besides its value, since the number 50 and the string "50" look
 * the same.
 *
 * @param {DiffRow} row
 */
const traits = ({ was, now }) =>
  now && [
    itemType(now) &&
      (!was || itemType(was) !== itemType(now)) &&
      tag(itemType(now)),
    now.secret && !was?.secret && tag("secret", "warn"),
  ];
