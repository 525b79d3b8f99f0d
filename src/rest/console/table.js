// Tables. Only visible rows are in the document, and no row moves while the
// pointer is on the table.
import { draw, memo, page, pane, setParams } from "./app.js";
import { activeElement, find, h } from "./dom.js";

const OVERSCAN_ROWS = 6;
const isPhone = () => pane.width < 640;
const height = () => (isPhone() ? 60 : 40);
const natural = new Intl.Collator("en", { numeric: true }).compare;

/**
 * Sorts rows by the value of `by`, with `web-2` before `web-10`. Rows without a
 * value come last.
 * @template T
 * @param {T[]} rows
 * @param {(row: T) => string | number} by
 * @param {number} sign
 */
export const order = (rows, by, sign = 1) =>
  rows
    .map((row) => ({ value: by(row), row }))
    .sort(
      ({ value: a }, { value: b }) =>
        Number(a === undefined) - Number(b === undefined) ||
        sign * (typeof a === "number" ? a - Number(b) : natural(a, String(b))),
    )
    .map(({ row }) => row);

// The last order of the rows in each table.
const orders = new Map();

/** @type {string} */
let hoveredTable;

/**
 * @template T
 * @param {Table<T>} table
 */
export function table({
  id,
  rows,
  columns,
  url,
  selected,
  key = (row) => row.id ?? row.name,
}) {
  const shown = columns.filter((column) => pane.width >= (column.from ?? 0));
  const sorted = arrange(id, rows, columns, key);
  const rowHeight = height();
  const above = pane.top - pane.rows;
  const first = Math.max(0, Math.floor(above / rowHeight) - OVERSCAN_ROWS);
  const last = Math.ceil((above + pane.height) / rowHeight) + OVERSCAN_ROWS;
  const current =
    selected === undefined
      ? -1
      : sorted.findIndex((row) => key(row) === selected);
  const widths = shown
    .map(({ width }) =>
      typeof width === "number" ? `minmax(0, ${width}fr)` : width,
    )
    .join(" ");
  /**
   * @param {Table<T>["rows"][number]} row
   * @param {number} index
   */
  const row = (row, index) => {
    const at = first + index;
    const isCurrent = at === current;
    const tabindex = at === Math.max(current, first) ? 0 : -1;
    const link = url &&
      !row.gone && {
        href: url(row),
        "data-at": at,
        "aria-current": isCurrent,
        tabindex,
      };
    const state = row.gone
      ? "gone"
      : link && (isCurrent ? "linked current" : "linked");
    return h(
      "div.row",
      {
        role: "row",
        key: key(row),
        class: state,
        style: { top: `${at * rowHeight}px` },
        "aria-rowindex": at + 2,
      },
      shown.map((column, columnIndex) =>
        h(
          "span",
          { role: "cell", class: column.end && "end" },
          link && !columnIndex
            ? h("a", link, content(column, row))
            : content(column, row),
          isPhone() &&
            columnIndex > 0 &&
            !!column.sort?.(row) &&
            h("small", column.head),
        ),
      ),
    );
  };
  return h(
    "div.table",
    {
      key: id,
      role: "table",
      class: isPhone() && "phone",
      "aria-label": id,
      "aria-rowcount": sorted.length + 1,
      style: { "--cols": widths },
    },
    !isPhone() && h("div.heads", { role: "row" }, shown.map(heading)),
    h(
      "div.rows",
      {
        role: "rowgroup",
        style: { height: `${sorted.length * rowHeight}px` },
        onpointerenter: (event) => {
          if (event.pointerType === "mouse") hoveredTable = id;
        },
        onpointerleave: () => {
          hoveredTable = undefined;
          draw();
        },
      },
      sorted.slice(first, last).map(row),
    ),
  );
}

/**
 * @template T
 * @param {Column<T>} column
 * @param {T} row
 */
const content = ({ cell, small }, row) => [
  cell(row),
  isPhone() && small && h("small", small(row)),
];

/**
 * @template T
 * @param {string} head
 * @param {number} width
 * @param {(row: T) => Child} cell
 * @param {(row: T) => Child} small
 * @returns {Column<T & { name?: string }>}
 */
export const named = (head, width, cell, small) => ({
  head,
  width,
  cell,
  small,
  sort: (row) => row.name,
});

/**
 * @template T
 * @param {Column<T>} column
 */
function heading({ head, sort, end, descending = false }) {
  const { sort: by = "" } = page.params;
  const isSecond = by.startsWith("-");
  const down = isSecond !== descending;
  const isSorting = by.replace("-", "") === head;
  const next = !isSorting ? head : isSecond ? "" : `-${head}`;
  return h(
    "span",
    {
      role: "columnheader",
      class: end && "end",
      "aria-sort": isSorting && (down ? "descending" : "ascending"),
    },
    sort
      ? h(
          "button.plain",
          { onclick: () => setParams({ sort: next }) },
          head,
          isSorting && (down ? " ↓" : " ↑"),
        )
      : head,
  );
}

/**
 * Sorts by the chosen column. While the pointer is on the table, rows keep
 * their order.
 * @template T
 * @param {string} id
 * @param {T[]} rows
 * @param {Column<T>[]} columns
 * @param {(row: T) => string} key
 * @returns {T[]}
 */
function arrange(id, rows, columns, key) {
  const { sort = "" } = page.params;
  const isHeld = hoveredTable === id;
  const query = `${page.ns}?${page.query}`;
  const before = orders.get(id);
  const sorted = memo(`order of ${id}`, [rows, query, isHeld], () => {
    if (
      isHeld &&
      before?.query === query &&
      before.rows.length < 2 * rows.length + 100
    )
      return inPlace(before.rows, rows, key);
    const by = columns.find(({ head }) => head === sort.replace("-", ""))?.sort;
    return by ? order(rows, by, sort.startsWith("-") ? -1 : 1) : rows;
  });
  orders.set(id, { rows: sorted, query });
  return sorted;
}

/**
 * Removed rows keep their position, and new ones come last.
 * @template T
 * @param {T[]} before
 * @param {T[]} rows
 * @param {(row: T) => string} key
 */
function inPlace(before, rows, key) {
  const now = new Map(rows.map((row) => [key(row), row]));
  const kept = before.map((row) => {
    const found = now.get(key(row));
    now.delete(key(row));
    return found ?? { ...row, gone: true };
  });
  return [...kept, ...now.values()];
}

/**
 * Moves the focus through a table, even to rows that are not in the document
 * yet.
 * @param {number} by
 */
export function step(by) {
  const from =
    activeElement()?.dataset?.at ?? find('.row [tabindex="0"]')?.dataset.at;
  const main = find("main");
  const isOnRow = activeElement()?.dataset?.at !== undefined;
  const at = Number(from) + (isOnRow ? by : 0);
  if (!(at >= 0)) return;
  const top = pane.rows + at * height();
  if (top < main.scrollTop + 150) main.scrollTop = top - 150;
  if (top > main.scrollTop + main.clientHeight - 60)
    main.scrollTop = top - main.clientHeight + 60;
  pane.top = main.scrollTop;
  draw();
  find(`[data-at="${at}"]`)?.focus({ preventScroll: true });
}
