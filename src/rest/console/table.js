// Tables. Only visible rows are in the document, and no row moves while the
// pointer is on the table.
import { draw, memo, page, pane, set } from "./app.js";
import { find, h } from "./dom.js";

const ROWS_BEYOND = 6;
const isPhone = () => pane.width < 640;
const height = () => (isPhone() ? 60 : 40);
const natural = new Intl.Collator("en", { numeric: true }).compare;

// Sorts rows by the value of `by`, with `web-2` before `web-10`. Rows without a
// value come last.
export const order = (rows, by, sign = 1) =>
  rows
    .map((row) => [by(row), row])
    .sort(
      ([a], [b]) =>
        (a === undefined) - (b === undefined) ||
        sign * (typeof a === "number" ? a - b : natural(a, b)),
    )
    .map(([, row]) => row);

// The last order of the rows in each table.
const orders = new Map();
let pointing;

// `columns`: { head, cell, small, sort, width, from }. Only phones show
// `small`. A width is a share or a length. A column needs a list of `from`
// pixels.
export function table({
  id,
  rows,
  columns,
  address,
  selected,
  key = (row) => row.id ?? row.name,
}) {
  const shown = columns.filter((column) => pane.width >= (column.from ?? 0));
  const sorted = arrange(id, rows, columns, key);
  const tall = height(),
    above = pane.top - pane.rows;
  const first = Math.max(0, Math.floor(above / tall) - ROWS_BEYOND);
  const last = Math.ceil((above + pane.height) / tall) + ROWS_BEYOND;
  const current =
    selected === undefined
      ? -1
      : sorted.findIndex((row) => key(row) === selected);
  const widths = shown
    .map(({ width }) =>
      typeof width === "number" ? `minmax(0, ${width}fr)` : width,
    )
    .join(" ");
  const row = (row, index) => {
    const at = first + index,
      isCurrent = at === current;
    const tabindex = at === Math.max(current, first) ? 0 : -1;
    const link = address &&
      !row.gone && {
        href: address(row),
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
        style: { top: `${at * tall}px` },
        "aria-rowindex": at + 2,
      },
      shown.map((column, place) =>
        h(
          "span",
          { role: "cell", class: column.end && "end" },
          link && !place
            ? h("a", link, content(column, row))
            : content(column, row),
          isPhone() &&
            place > 0 &&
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
        style: { height: `${sorted.length * tall}px` },
        onpointerenter: (event) => {
          if (event.pointerType === "mouse") pointing = id;
        },
        onpointerleave: () => {
          pointing = undefined;
          draw();
        },
      },
      sorted.slice(first, last).map(row),
    ),
  );
}

const content = ({ cell, small }, row) => [
  cell(row),
  isPhone() && small && h("small", small(row)),
];
export const named = (head, width, cell, small) => ({
  head,
  width,
  cell,
  small,
  sort: (row) => row.name,
});

// With `most`, the highest value comes first.
function heading({ head, sort, end, most = false }) {
  const { sort: by = "" } = page.params,
    isSecond = by.startsWith("-"),
    down = isSecond !== most,
    isSorting = by.replace("-", "") === head;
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
          { onclick: () => set({ sort: next }) },
          head,
          isSorting && (down ? " ↓" : " ↑"),
        )
      : head,
  );
}

// Sorts by the chosen column. While the pointer is on the table, rows keep
// their order.
function arrange(id, rows, columns, key) {
  const { sort = "" } = page.params,
    isHeld = pointing === id,
    asked = `${page.ns}?${page.query}`;
  const before = orders.get(id);
  const sorted = memo(`order of ${id}`, [rows, asked, isHeld], () => {
    if (
      isHeld &&
      before?.asked === asked &&
      before.rows.length < 2 * rows.length + 100
    )
      return inPlace(before.rows, rows, key);
    const by = columns.find(({ head }) => head === sort.replace("-", ""))?.sort;
    return by ? order(rows, by, sort.startsWith("-") ? -1 : 1) : rows;
  });
  orders.set(id, { rows: sorted, asked });
  return sorted;
}

// Removed rows keep their place, and new ones come last.
function inPlace(before, rows, key) {
  const now = new Map(rows.map((row) => [key(row), row]));
  const kept = before.map((row) => {
    const found = now.get(key(row));
    now.delete(key(row));
    return found ?? { ...row, gone: true };
  });
  return [...kept, ...now.values()];
}

// Moves the focus through a table, even to rows that are not in the document
// yet.
export function step(by) {
  const from =
    document.activeElement?.dataset?.at ??
    find('.row [tabindex="0"]')?.dataset.at;
  const main = find("main"),
    isOnRow = document.activeElement?.dataset?.at !== undefined;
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
