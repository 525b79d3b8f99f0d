// Renders the Quotas tab of the Access view, which shows a namespace's limits, usage, and
// rejections, and lets an administrator change the limits.
import { confirm, enc, inputField, need, page, polled } from "../app.js";
import {
  button,
  capitalised,
  definitions,
  formatBytes,
  formatCount,
  h,
  listing,
  matchesFilter,
  nameColumn,
  panel,
  tag,
} from "../components.js";
import { tryParse } from "../json.js";

/** @typedef {Api["QuotaLimit"] & { limit: number }} Row */

/** @type {(keyof Api["Quota"])[]} */
const QUOTAS = [
  "keys",
  "bytes",
  "sessions",
  "streams",
  "waiters",
  "writes_per_second",
  "writes_per_second_per_subject",
];

/** @param {{ name: string }} row */
const labelOf = ({ name }) => capitalised(name.replaceAll("_", " "));

/**
 * Formats `number` in the unit of the row's quota.
 *
 * @param {Row} row
 * @param {number} number
 */
const amount = ({ name }, number) =>
  name === "bytes" ? formatBytes(number) : formatCount(number);

/** @param {Row} row */
const usageOf = (row) =>
  row.used === undefined
    ? `${amount(row, row.limit)} per subject`
    : `${amount(row, row.used)} of ${amount(row, row.limit)}`;

/** @param {Row} row */
const refusalsOf = ({ refused }) =>
  refused > 0 && tag(`${formatCount(refused)} rejected`, "warn");

/** @type {Column<Row>[]} */
const columns = [
  nameColumn("Quota", 2, labelOf, usageOf),
  {
    head: "Limit",
    width: 1,
    minTableWidth: 640,
    cell: (row) => amount(row, row.limit),
  },
  { head: "Usage", width: 2, minTableWidth: 640, cell: usageOf },
  { head: "Rejections", width: 1, cell: refusalsOf },
];

/**
 * @param {string} title
 * @param {Child} above
 */
export function showQuotas(title, above) {
  const source = polled(`v1/namespaces/${enc(page.ns)}`);
  /** @type {{ quota?: Record<string, number>, limits?: Api["QuotaLimit"][] }} */
  const { quota, limits = [] } = source.value ?? {};
  const rows = limits.map((row) => ({ ...row, limit: quota[row.name] }));
  const [selected] = page.parts;
  const row = rows.find(({ name }) => name === selected);
  return [
    listing({
      title,
      id: "Quotas",
      source,
      rows: rows.filter((row) => matchesFilter(labelOf(row))),
      columns,
      filter: "Filter by name",
      empty: [
        h("h2", `No quotas in ${page.ns}`),
        h("p", "Quotas limit how much of the cluster a namespace can use."),
      ],
      tools: source.value && button("Edit quotas…", () => edit(page.ns)),
      above,
    }),
    selected !== undefined &&
      panel(h("h2", labelOf({ name: selected })), () =>
        need(source) && row ? details(row) : h("p", "This quota isn’t set."),
      ),
  ];
}

/** @param {Row} row */
const details = (row) =>
  definitions({
    Limit: amount(row, row.limit),
    [["keys", "bytes", "sessions"].includes(row.name)
      ? "Cluster-wide usage"
      : "Usage on this member"]: usageOf(row),
    "Rejected since member startup": row.refused,
  });

/**
 * Opens the dialog for changing all of a namespace's quotas.
 *
 * @param {string} ns
 */
const edit = (ns) =>
  confirm(() => {
    const path = `v1/namespaces/${enc(ns)}`;
    const { quota = {} } = need(polled(path));
    // A request replaces every quota, so the fields that the user hasn't touched follow the data.
    /** @type {(form: Form, name: string) => string} */
    const textOf = (form, name) =>
      form[name] ?? JSON.stringify(quota[name] ?? undefined) ?? "";
    const props = {
      inputmode: "numeric",
      pattern: "0|[1-9][0-9]*",
      title: "A whole number",
      placeholder: "Unlimited",
    };
    return {
      title: `Edit quotas for ${ns}`,
      text: "Leave a field blank to remove its limit. Keys, bytes, and sessions are counted across the cluster, and the rest on each member.",
      fields: (form) =>
        QUOTAS.map((name) =>
          inputField(labelOf({ name }), form, name, {
            ...props,
            value: textOf(form, name),
          }),
        ),
      action: "Save quotas",
      request(form) {
        const limits = QUOTAS.filter((name) => textOf(form, name)).map(
          (name) => [name, tryParse(textOf(form, name)).value],
        );
        return limits.length
          ? ["PUT", `${path}/quota`, Object.fromEntries(limits)]
          : ["DELETE", `${path}/quota`];
      },
      done: `Updated the quotas for ${ns}.`,
    };
  });
