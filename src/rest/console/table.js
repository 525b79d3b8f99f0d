// Tables. Only visible rows are in the document, and no row moves while the
// pointer is on the table.
import { draw, memo, page, pane, setParams } from "./app.js";
import { activeElement, find, h } from "./dom.js";

const OVERSCAN_ROWS = 6;
const isPhone = () => pane.width < 640;
const rowHeightPx = () => (isPhone() ? 60 : 40);
const compareNaturally = new Intl.Collator("en", { numeric: true }).compare;

/**
 * Sorts rows by the value of `sortKey`, with `web-2` before `web-10`. Rows without a
 * value come last.
 * @template T
 * @param {T[]} rows
 * @param {(row: T) => string | number} sortKey
 * @param {number} sign
 */
export const sortedBy = (rows, sortKey, sign = 1) =>
  rows
    .map((row) => ({ value: sortKey(row), row }))
    .sort(
      ({ value: a }, { value: b }) =>
        Number(a === undefined) - Number(b === undefined) ||
        sign *
          (typeof a === "number"
            ? a - Number(b)
            : compareNaturally(a, String(b))),
    )
    .map(({ row }) => row);

// The last order of the rows in each table.
const lastOrders = new Map();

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
  const visibleColumns = columns.filter(
    (column) => pane.width >= (column.minTableWidth ?? 0),
  );
  const sorted = arrange(id, rows, columns, key);
  const rowHeight = rowHeightPx();
  const scrolledPx = pane.scrollTop - pane.rowsTop;
  const first = Math.max(0, Math.floor(scrolledPx / rowHeight) - OVERSCAN_ROWS);
  const last =
    Math.ceil((scrolledPx + pane.height) / rowHeight) + OVERSCAN_ROWS;
  const current =
    selected === undefined
      ? -1
      : sorted.findIndex((row) => key(row) === selected);
  const widths = visibleColumns
    .map(({ width }) =>
      typeof width === "number" ? `minmax(0, ${width}fr)` : width,
    )
    .join(" ");
  /**
   * @param {Table<T>["rows"][number]} row
   * @param {number} index
   */
  const renderRow = (row, index) => {
    const position = first + index;
    const isCurrent = position === current;
    const tabindex = position === Math.max(current, first) ? 0 : -1;
    const link = url &&
      !row.gone && {
        href: url(row),
        "data-at": position,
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
        style: { top: `${position * rowHeight}px` },
        "aria-rowindex": position + 2,
      },
      visibleColumns.map((column, columnIndex) =>
        h(
          "span",
          { role: "cell", class: column.alignEnd && "end" },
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
    !isPhone() && h("div.heads", { role: "row" }, visibleColumns.map(heading)),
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
      sorted.slice(first, last).map(renderRow),
    ),
  );
}

/**
 * @template T
 * @param {Column<T>} column
 * @param {T} row
 */
const content = ({ cell, subtitle }, row) => [
  cell(row),
  isPhone() && subtitle && h("small", subtitle(row)),
];

/**
 * The first column of most tables, which sorts by the `name` of the rows.
 * @template T
 * @param {string} head
 * @param {number} width
 * @param {(row: T) => Child} cell
 * @param {(row: T) => Child} subtitle
 * @returns {Column<T & { name?: string }>}
 */
export const nameColumn = (head, width, cell, subtitle) => ({
  head,
  width,
  cell,
  subtitle,
  sort: (row) => row.name,
});

/**
 * @template T
 * @param {Column<T>} column
 */
function heading({ head, sort, alignEnd, descending = false }) {
  const { sort: sortParam = "" } = page.params;
  const isReversed = sortParam.startsWith("-");
  const isDescending = isReversed !== descending;
  const isSorting = sortParam.replace("-", "") === head;
  const nextSortParam = !isSorting ? head : isReversed ? "" : `-${head}`;
  return h(
    "span",
    {
      role: "columnheader",
      class: alignEnd && "end",
      "aria-sort": isSorting && (isDescending ? "descending" : "ascending"),
    },
    sort
      ? h(
          "button.plain",
          { onclick: () => setParams({ sort: nextSortParam }) },
          head,
          isSorting && (isDescending ? " ↓" : " ↑"),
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
  const isHovered = hoveredTable === id;
  const query = `${page.ns}?${page.query}`;
  const before = lastOrders.get(id);
  const sorted = memo(`order of ${id}`, [rows, query, isHovered], () => {
    if (
      isHovered &&
      before?.query === query &&
      before.rows.length < 2 * rows.length + 100
    )
      return keepPositions(before.rows, rows, key);
    const sortKey = columns.find(
      ({ head }) => head === sort.replace("-", ""),
    )?.sort;
    return sortKey
      ? sortedBy(rows, sortKey, sort.startsWith("-") ? -1 : 1)
      : rows;
  });
  lastOrders.set(id, { rows: sorted, query });
  return sorted;
}

/**
 * Removed rows keep their position, and new ones come last.
 * @template T
 * @param {T[]} before
 * @param {T[]} rows
 * @param {(row: T) => string} key
 */
function keepPositions(before, rows, key) {
  const remaining = new Map(rows.map((row) => [key(row), row]));
  const kept = before.map((row) => {
    const found = remaining.get(key(row));
    remaining.delete(key(row));
    return found ?? { ...row, gone: true };
  });
  return [...kept, ...remaining.values()];
}

/**
 * Moves the focus through a table, even to rows that are not in the document
 * yet.
 * @param {number} offset
 */
export function moveFocus(offset) {
  const start =
    activeElement()?.dataset?.at ?? find('.row [tabindex="0"]')?.dataset.at;
  const main = find("main");
  const isOnRow = activeElement()?.dataset?.at !== undefined;
  const position = Number(start) + (isOnRow ? offset : 0);
  if (!(position >= 0)) return;
  const top = pane.rowsTop + position * rowHeightPx();
  if (top < main.scrollTop + 150) main.scrollTop = top - 150;
  if (top > main.scrollTop + main.clientHeight - 60)
    main.scrollTop = top - main.clientHeight + 60;
  pane.scrollTop = main.scrollTop;
  draw();
  find(`[data-at="${position}"]`)?.focus({ preventScroll: true });
}
