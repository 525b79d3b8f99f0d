// The clients of a configuration: the release and the last error of each.
import { hrefWith, memo, polled } from "../app.js";
import {
  ago,
  clientName,
  emptyState,
  filtered,
  filterInput,
  formatCount,
  formatPairs,
  h,
  nameColumn,
  quiet,
  sortedBy,
  tableOf,
} from "../components.js";
import { configPath } from "./items.js";

/** @param {string} status */
const isFailure = (status) => status === "failed" || status === "rejected";

/** @type {Column<Api["ClientDocument"]>[]} */
const columns = [
  nameColumn("Client", 1, (row) => clientName(row.name), outcome),
  {
    head: "Release",
    width: "5rem",
    sort: (row) => row.version,
    cell: (row) =>
      h("span", { class: isFailure(row.status) && "bad" }, row.version),
  },
  { head: "Result", width: 2, minTableWidth: 640, cell: outcome },
  {
    head: "Labels",
    width: 1,
    minTableWidth: 900,
    cell: (row) => quiet(formatPairs(row.labels)),
  },
  {
    head: "Since",
    width: "8rem",
    minTableWidth: 760,
    sort: (row) => row.since,
    cell: (row) => ago(row.since),
  },
];

/** @param {Api["ClientDocument"]} client */
function outcome({ status, error, expected }) {
  if (status === "applying") return quiet(status);
  if (isFailure(status))
    return h("span.bad", { title: error }, error ?? status);
  return expected
    ? h("span.warn", `should run ${expected} by now`)
    : quiet("applied");
}

/** @param {Tab} tab */
export function clients({ app, env }) {
  /** @type {Source<Api["ClientList"]>} */
  const source = polled(configPath(app, env, "/clients?limit=1000"));
  const { counts = {} } = source.value ?? {};
  const sorted = memo("clients", [source.items], () =>
    sortedBy(source.items, (row) => row.name),
  );
  const rows = filtered("clients", sorted, (row) => [
    row.name,
    row.status,
    row.error,
    formatPairs(row.labels),
    String(row.version),
    row.expected && "behind",
  ]);
  const shares = Object.entries(counts)
    .reverse()
    .flatMap(([version, byStatus]) =>
      Object.entries(byStatus).map(([status, number]) =>
        share(version, status, number),
      ),
    );
  const empty = emptyState(
    "reports of clients",
    "Clients that report on a release appear here, and rollouts advance by their reports:",
    "PUT",
    configPath(app, env, "/clients/web-1"),
    { session: "SESSION", version: 1, status: "applied" },
  );
  return h(
    "div",
    shares.length > 0 && h("div.shares", shares),
    h("div.tools", filterInput("Name, label, failed, behind")),
    tableOf(source, empty, { id: `Clients of ${app}/${env}`, rows, columns }),
  );
}

/**
 * @param {string} version
 * @param {string} status
 * @param {number} number
 */
function share(version, status, number) {
  const isApplied = status === "applied";
  const q = isApplied ? version : `${status} ${version}`;
  return h(
    "a",
    {
      href: hrefWith({ q }),
      style: { "flex-grow": number },
      class: isFailure(status) && "bad",
    },
    h("b", formatCount(number)),
    isApplied ? `on release ${version}` : `${status} on release ${version}`,
  );
}
