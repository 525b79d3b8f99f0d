// Renders tables. Only the visible rows are in the DOM, and rows never move while the pointer is
// over the table.
import { draw, memo, onScreen, page, pane, setParams } from "./app.js";
import { activeElement, find, h } from "./dom.js";

const OVERSCAN_ROWS = 6;
const isPhone = () => pane.width < 640;
const rowHeightPx = () => (isPhone() ? 60 : 40);
const compareNaturally = new Intl.Collator("en", { numeric: true }).compare;

/**
 * Sorts rows by `sortKey` in natural order, so that `web-2` comes before `web-10`. Rows without a
 * value go last.
 *
 * @template T
 *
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

/**
 * Renders the rows that are in view, with the columns that fit the current width.
 *
 * @template T
 *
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
  /** @type {Order<T>} */
  const order = onScreen(`order ${page.ns} ${id} ${page.query}`, () => ({}));
  const sorted = memo(`order of ${id}`, [order, rows, order.isHovered], () =>
    arrange(order, rows, columns, key),
  );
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
        onpointermove: (event) => {
          order.isHovered = event.pointerType === "mouse";
        },
        onpointerleave: () => {
          order.isHovered = false;
          draw();
        },
      },
      sorted.slice(first, last).map(renderRow),
    ),
  );
}

/**
 * Renders the content of a cell, including the subtitle that appears on phones.
 *
 * @template T
 *
 * @param {Column<T>} column
 * @param {T} row
 */
const content = ({ cell, subtitle }, row) => [
  cell(row),
  isPhone() && subtitle && h("small", subtitle(row)),
];

/**
 * Returns the column that most tables start with, which sorts by the row's `name`.
 *
 * @template T
 *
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
 * Renders a column header. If the column is sortable, clicking it cycles through sorted, reversed,
 * and the default order.
 *
 * @template T
 *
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
 * Sorts rows by the chosen column. The order is frozen while the pointer is over the table.
 *
 * @template T
 *
 * @param {Order<T>} order
 * @param {T[]} rows
 * @param {Column<T>[]} columns
 * @param {(row: T) => string} key
 */
function arrange(order, rows, columns, key) {
  const { sort = "" } = page.params;
  const sortKey = columns.find(
    ({ head }) => head === sort.replace("-", ""),
  )?.sort;
  if (order.isHovered && order.rows.length < 2 * rows.length + 100)
    order.rows = keepPositions(order.rows, rows, key);
  else
    order.rows = sortKey
      ? sortedBy(rows, sortKey, sort.startsWith("-") ? -1 : 1)
      : rows;
  return order.rows;
}

/**
 * Returns `rows` in their previous order. Rows that were removed keep their position, and new rows
 * go last.
 *
 * @template T
 *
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
 * Moves the focus up or down the table, even to a row that isn't in the DOM yet.
 *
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
