// Shows a configuration's connected clients, both in the Clients tab and in the canary picker.
import {
  bindInput,
  draw,
  errorAlert,
  hrefWith,
  inputField,
  memo,
  polledList,
} from "../app.js";
import {
  ago,
  clientName,
  emptyState,
  filtered,
  filterInput,
  formatCount,
  h,
  nameColumn,
  plural,
  quiet,
  sortedBy,
  tableOf,
} from "../components.js";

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
  { head: "Status", width: 2, minTableWidth: 640, cell: outcome },
  {
    head: "Reported",
    width: "8rem",
    minTableWidth: 760,
    sort: (row) => row.since,
    cell: (row) => ago(row.since),
  },
];

/**
 * Renders the status that a client reported, or a warning if it's behind.
 *
 * @param {Api["ClientDocument"]} client
 */
function outcome({ status, error, expected }) {
  if (status === "applying") return quiet(status);
  if (isFailure(status))
    return h("span.bad", { title: error }, error ?? status);
  return expected
    ? h("span.warn", `behind (expected release ${expected})`)
    : quiet("applied");
}

/**
 * Renders the Clients tab.
 *
 * @param {Config} config
 */
export function clients({ app, env, path }) {
  /** @type {Source<Api["ClientList"]>} */
  const source = polledList(`${path}/clients`);
  const { counts = {} } = source.value ?? {};
  const sorted = memo("clients", [source.items], () =>
    sortedBy(source.items, (row) => row.name),
  );
  const rows = filtered("clients", sorted, (row) => [
    row.name,
    row.status,
    row.error,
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
    "No clients have reported yet",
    "Clients appear here once they report the status of a release. Rollouts use these reports to decide when to advance. To send one:",
    "PUT",
    `${path}/clients/web-1`,
    { session: "SESSION", version: 1, status: "applied" },
  );
  return h(
    "div",
    shares.length > 0 && h("div.shares", shares),
    h("div.tools", filterInput("Filter by name or status")),
    tableOf(source, empty, { id: `${app}/${env} clients`, rows, columns }),
  );
}

/**
 * Renders the fraction of clients with a given release and status. The result is a link that
 * filters the list.
 *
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

// ---- Picking canaries

const CHOICES_MAX = 8;

/**
 * Parses the form's comma-separated list of canaries.
 *
 * @param {Form} form
 * @returns {string[]}
 */
export const canariesOf = ({ canaries = "" }) =>
  canaries
    .trim()
    .split(/\s*,\s*/)
    .filter(Boolean);

/**
 * Returns whether `name` matches `pattern`, which is either an exact name or a prefix followed by
 * `*`.
 *
 * @param {string} pattern
 * @param {string} name
 */
const matches = (pattern, name) =>
  /.\*$/.test(pattern)
    ? name.startsWith(pattern.slice(0, -1))
    : name === pattern;

/**
 * Counts the clients with each name. Like the server, we count `web-1~2` as `web-1`.
 *
 * @param {Api["ClientDocument"][]} clients
 */
function countByName(clients) {
  /** @type {Map<string, number>} */
  const counts = new Map();
  for (const client of clients) {
    const name = client.name.replace(/(~\d+)+$/, "");
    counts.set(name, (counts.get(name) ?? 0) + 1);
  }
  return sortedBy([...counts], ([name]) => name);
}

/**
 * Renders the canary picker. The checkboxes only edit the text field, so the field always shows
 * exactly what will be sent, including canaries that are filtered out or disconnected.
 *
 * @param {Form} form
 * @param {Config} config
 */
export function canaryPicker(form, { path, set }) {
  /** @type {Source<Api["ClientList"]>} */
  const source = polledList(`${path}/clients`);
  const names = memo("client names", [source.items], () =>
    countByName(source.items),
  );
  const query = form.filter?.trim().toLowerCase() ?? "";
  const found = names.filter(([name]) => name.toLowerCase().includes(query));
  const isPartial = Boolean(source.value?.next_page_token);
  const total = isPartial ? set?.clients : source.items.length;
  return h(
    "div.canaries",
    inputField(
      ["Canaries ", quiet("(clients that get the release first)")],
      form,
      "canaries",
      {
        autocapitalize: "off",
        spellcheck: "false",
      },
    ),
    quiet(
      "Enter names or prefixes, separated by commas. Pod names change with every deployment, so match them with a prefix like ",
      h("code", "shop-canary-*"),
      ".",
    ),
    names.length > 0 &&
      h(
        "fieldset",
        { key: "clients" },
        h("legend", "Connected clients"),
        (names.length > CHOICES_MAX || query) &&
          h(
            "input",
            bindInput(form, "filter", {
              type: "search",
              placeholder: "Filter clients",
              "aria-label": "Filter clients",
            }),
          ),
        found.slice(0, CHOICES_MAX).map((entry) => clientChoice(form, entry)),
        !found.length && h("p.quiet", "No clients match your filter."),
        found.length > CHOICES_MAX &&
          h(
            "p.quiet",
            `${formatCount(found.length - CHOICES_MAX)} more not shown. Use the filter to narrow the list.`,
          ),
        isPartial &&
          h(
            "p.quiet",
            `Only the first ${plural(source.items.length, "client")} are listed, but you can type any name as a canary.`,
          ),
      ),
    errorAlert(source.error, "list clients"),
    h(
      "p",
      { role: "status" },
      !source.value && !source.error && quiet("Loading…"),
      source.value &&
        memo("audience", [names, form.canaries, total], () =>
          audience(canariesOf(form), names, total, isPartial),
        ),
    ),
  );
}

/**
 * Renders the checkbox for a client name. It's checked and disabled if a prefix already matches the
 * name.
 *
 * @param {Form} form
 * @param {[string, number]} entry
 */
function clientChoice(form, [name, count]) {
  const canaries = canariesOf(form);
  const others = canaries.filter((pattern) => pattern !== name);
  const prefix = others.find((pattern) => matches(pattern, name));
  const checked = Boolean(prefix) || canaries.includes(name);
  const onchange = () => {
    form.canaries = (checked ? others : [...others, name]).join(", ");
    draw();
  };
  return h(
    "label.choice",
    { key: name },
    h("input", { type: "checkbox", checked, disabled: !!prefix, onchange }),
    h(
      "span",
      name,
      quiet(
        count > 1 && ` · ${plural(count, "client")}`,
        prefix && ` · matches ${prefix}`,
      ),
    ),
  );
}

/**
 * Previews who will get the release first. This never blocks publishing, because the list of
 * clients may be stale or incomplete.
 *
 * @param {string[]} canaries
 * @param {[string, number][]} names
 * @param {number} total
 * @param {boolean} isPartial
 */
function audience(canaries, names, total, isPartial) {
  /** @param {string[]} patterns */
  const countMatches = (patterns) =>
    names
      .filter(([name]) => patterns.some((pattern) => matches(pattern, name)))
      .reduce((sum, [, count]) => sum + count, 0);
  if (!total)
    return h("b.warn", "No clients are connected, so a rollout can’t start.");
  const unmatched = canaries.filter((pattern) => !countMatches([pattern]));
  if (unmatched.length)
    return h(
      "b.warn",
      `No ${isPartial ? "listed" : "connected"} client matches ${unmatched.join(" or ")}.`,
    );
  const count = countMatches(canaries);
  if (!count || count === total)
    return h(
      "b.warn",
      count ? "Every client is a canary" : "No canaries are selected",
      `, so the whole fleet (${plural(total, "client")}) will get this release immediately.`,
    );
  return h(
    "b",
    isPartial && "At least ",
    `${formatCount(count)} of ${plural(total, "client")} will get this release first. The rest will follow after the bake.`,
  );
}
