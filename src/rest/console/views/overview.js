// Renders the Overview, which is the first place to look during an incident. It shows the cluster's
// health, spare capacity, problems, and recent changes.
import {
  apiPath,
  draw,
  enc,
  errorText,
  href,
  memo,
  need,
  now,
  page,
  polled,
  polledList,
} from "../app.js";
import {
  attention,
  health,
  LONG_WAIT_MS,
  polledCluster,
} from "../attention.js";
import {
  ago,
  bar,
  capitalised,
  entries,
  formatBytes,
  formatCount,
  formatMs,
  formatTime,
  h,
  icon,
  link,
  parseSeconds,
  quiet,
  seats,
  since,
  sortedBy,
  sparkline,
  table,
  tag,
} from "../components.js";
import { polledConfigs } from "./config-data.js";
import { recentLosses } from "./history.js";
import { noLocks } from "./locks.js";

export const title = "Overview";

const LONG_HELD_MAX = 20;

/** @param {Api["Member"]} member */
const role = ({ role }) =>
  role !== "voter" && tag(role, role === "leader" && "good");

/** @type {Column<Api["Member"]>[]} */
const columns = [
  {
    head: "Member",
    width: 1,
    cell: (row) => [h("b", row.name || "not started"), " ", role(row)],
    subtitle: state,
  },
  { head: "Status", width: 1.4, minTableWidth: 480, cell: state },
  {
    head: "Version",
    width: "5rem",
    minTableWidth: 640,
    cell: (row) => row.version,
  },
  {
    head: "Lag",
    width: "4rem",
    alignEnd: true,
    minTableWidth: 760,
    cell: ({ behind }) => h("span", { class: !behind && "quiet" }, behind),
  },
  {
    head: "Round trip",
    width: "6rem",
    alignEnd: true,
    minTableWidth: 900,
    cell: ({ round_trip: trip }) => (trip ? milliseconds(trip) : quiet("–")),
  },
  {
    head: "Store size",
    width: "6rem",
    alignEnd: true,
    minTableWidth: 760,
    cell: ({ store_bytes: size }) => size >= 0 && formatBytes(size),
  },
  {
    head: "Disk",
    width: "11rem",
    minTableWidth: 640,
    cell: (row) => row.disk && disk(row.disk),
  },
  {
    head: "Address",
    width: 1.7,
    minTableWidth: 1040,
    cell: (row) => h("code.quiet", row.client_urls.join(", ")),
  },
];

/**
 * Formats a duration given in seconds as milliseconds, to two significant digits.
 *
 * @param {string | number} duration
 */
function milliseconds(duration) {
  return `${Number((parseSeconds(duration) * 1000).toPrecision(2))} ms`;
}

/** @param {Api["Member"]} member */
function state({
  reachable,
  unreachable_since: unreachableSince,
  started_at: started,
  stall,
}) {
  if (stall) return h("span.bad", { title: stall }, "stalled");
  if (!reachable)
    return h(
      "span.bad",
      unreachableSince
        ? since(unreachableSince, "unreachable for ")
        : "unreachable",
    );
  return ["up", since(started, " for ")];
}

/** @param {Api["Disk"]} disk */
function disk({ free_bytes: free, total_bytes: total }) {
  return h(
    "span.left",
    { title: `${formatBytes(free)} of ${formatBytes(total)} free` },
    bar(1 - free / total),
    `${formatBytes(free)} free`,
  );
}

export function show() {
  const source = polledCluster();
  const lists = {
    configurations: polledConfigs(),
    locks: polledList(apiPath("locks")),
    queues: polledList(apiPath("resources?kind=queues,schedules")),
    elections: polledList(apiPath("elections")),
  };
  const traffic = polled("v1/cluster/traffic", { intervalMs: 5000 }).value;
  const namespace = polled(`v1/namespaces/${enc(page.ns)}`, {
    intervalMs: 10000,
  }).value;
  const cluster = need(source);
  const sources = Object.values(lists);
  const [configs, , queuesAndSchedules, elections] = sources.map(
    ({ items }) => items,
  );
  /** @type {Api["LockSummary"][]} */
  const locks = lists.locks.items;
  // The list doesn't include wait times, so we fetch the long-held locks individually.
  const longHeld = locks
    .filter(
      ({ waiting, holder }) =>
        waiting && now() - Date.parse(holder?.since) > LONG_WAIT_MS,
    )
    .slice(0, LONG_HELD_MAX)
    .map(
      ({ name }) =>
        polled(apiPath(`locks/${enc(name)}?limit=1`), { intervalMs: 15000 })
          .value,
    )
    .filter(Boolean);
  const notices = memo(
    "attention",
    [cluster, configs, queuesAndSchedules, locks, elections, ...longHeld],
    () =>
      attention({
        cluster,
        configs,
        queuesAndSchedules,
        locks,
        longHeld,
        elections,
      }),
  );
  const verdict = health(source);
  const isHealthy = verdict.severity === "good";
  const isEmpty = sources.every(({ value }) => value?.items.length === 0);
  const isLoading = sources.some(({ value, error }) => !value && !error);
  const unchecked = Object.entries(lists).filter(([, { error }]) => error);
  const isClear = isHealthy && !notices.length;
  return h(
    "section.list.overview",
    { key: "list" },
    healthHeader(cluster, verdict),
    h(
      "div.columns",
      h(
        "section",
        h(
          "h2",
          !isClear
            ? "Needs attention"
            : isLoading || unchecked.length
              ? "No problems found so far"
              : "Nothing needs attention",
        ),
        notices.length
          ? entries(notices, notice, { tag: "ul.attention" })
          : !isHealthy && quiet(verdict.text),
        isLoading
          ? quiet("Loading…")
          : isClear &&
              !unchecked.length &&
              quiet(
                `No issues found with members or disks, or with configurations, locks, queues, or elections in ${page.ns}.`,
              ),
        unchecked.map(([what, { error }]) =>
          h(
            "p.warn",
            `Couldn’t check ${what}: ${errorText(error, `list ${what}`)}`,
          ),
        ),
      ),
      traffic && charts(traffic),
    ),
    recentLosses(),
    h("h2", "Members"),
    table({
      id: "Members",
      rows: sortedBy(cluster.members, ({ name }) => name),
      columns,
    }),
    h("div.columns", store(cluster.store)),
    isEmpty && isHealthy
      ? h("div.empty", noLocks())
      : h("div.columns", releases(configs), namespace && usage(namespace)),
  );
}

/**
 * @param {Api["Cluster"]} cluster
 * @param {ReturnType<typeof health>} verdict
 */
function healthHeader(cluster, { severity, headline, text }) {
  const leader = cluster.members.find(({ role }) => role === "leader");
  return h(
    "header.state",
    seats(cluster.members, 112),
    h(
      "div",
      h("h1", { class: severity }, headline),
      h("p", text),
      leader &&
        quiet(
          leader.name,
          cluster.leader_since
            ? since(cluster.leader_since, " has been the leader for ")
            : " is the leader",
          ` (term ${cluster.term})`,
        ),
    ),
  );
}

/** @param {Notice} notice */
const notice = ({ severity, what, why, url }) =>
  h(
    "li",
    { key: what, class: severity },
    h(
      url ? "a" : "div",
      { href: url },
      h("b", what),
      h("span", why),
      url && icon("more"),
    ),
  );

/**
 * Lists the most recent releases, since incidents are often caused by a change.
 *
 * @param {ConfigSet[]} configs
 */
function releases(configs) {
  const newest = configs
    .filter((set) => set.newest)
    .sort((a, b) => (b.newest.released_at < a.newest.released_at ? -1 : 1))
    .slice(0, 4);
  return (
    newest.length > 0 &&
    h(
      "section",
      h("h2", "Recent releases"),
      h(
        "ul.attention.bare",
        newest.map(({ app, env, newest }) =>
          h(
            "li",
            { key: `${app}/${env}` },
            link(
              href("configuration", [app, env, "releases", newest.version]),
              h("b", `${app}/${env}`),
              h(
                "span",
                [newest.message, newest.author].filter(Boolean).join(", "),
              ),
              h("span.when", ago(newest.released_at)),
            ),
          ),
        ),
      ),
    )
  );
}

/**
 * Renders a namespace's usage against its quotas.
 *
 * @param {Api["NamespaceDocument"]} namespace
 */
const usage = ({ quota = {}, usage: used }) =>
  used &&
  h(
    "section",
    h("h2", `Usage in ${page.ns}`),
    h(
      "dl",
      Object.entries(used).map(([what, number]) => {
        const format = what === "bytes" ? formatBytes : formatCount;
        const limit = quota[/** @type {keyof Api["Quota"]} */ (what)];
        return gauge(capitalised(what), number, limit, format);
      }),
    ),
  );

/** @param {Api["StoreUsage"]} used */
const store = (used) =>
  h(
    "section",
    h("h2", "Storage"),
    h(
      "dl",
      gauge("Live data", used.live_bytes, used.live_limit_bytes, formatBytes),
      gauge(
        "History",
        used.history_bytes,
        used.history_limit_bytes,
        formatBytes,
      ),
    ),
  );

/**
 * Renders an amount, with a bar that shows how close it is to its limit if it has one.
 *
 * @param {string} what
 * @param {number} number
 * @param {number | undefined} limit
 * @param {(number: number) => string} format
 */
function gauge(what, number, limit, format) {
  // A limit that JavaScript can't represent is too far away to matter.
  const share = typeof limit === "number" ? number / limit : 0;
  return h(
    "div",
    h("dt", what),
    h(
      "dd",
      limit && bar(share, share > 0.9 && "warn"),
      format(number),
      limit && ` of ${format(limit)}`,
    ),
  );
}

// ---- Traffic
//
// The pointer marks the same moment in all the charts.

/** @type {number} */
let hoveredIndex;

/** @param {Api["Traffic"]} traffic */
function charts({ step, ends_at: ends, requests, writes, failed, p99 }) {
  const stepSeconds = parseSeconds(step);
  const last = requests.length - 1;
  /**
   * Formats the count for one step as a rate per second.
   *
   * @param {number} number
   */
  const rate = (number) =>
    formatCount(
      (number / stepSeconds).toFixed(
        number && number < 10 * stepSeconds ? 1 : 0,
      ),
    );
  /**
   * @template {string | number} V
   *
   * @param {string} what
   * @param {V[]} values
   * @param {(value: V) => string} text
   * @param {string} [kind]
   */
  const chart = (what, values, text, kind) =>
    h(
      "figure",
      h("figcaption", what, h("b", text(values[hoveredIndex ?? last]))),
      sparkline(
        values.map((value) => parseFloat(String(value)) || 0),
        hoveredIndex,
        kind,
      ),
    );
  /**
   * Marks the moment under the pointer.
   *
   * @param {EventOf<PointerEvent>} event
   */
  const move = (event) => {
    const box = event.target
      .closest("figure")
      ?.querySelector("svg")
      .getBoundingClientRect();
    if (!box) return;
    hoveredIndex = Math.max(
      0,
      Math.min(
        last,
        Math.round(((event.clientX - box.left) / box.width) * last),
      ),
    );
    draw();
  };
  const when =
    hoveredIndex === undefined
      ? `Last ${formatMs(requests.length * stepSeconds * 1000)}`
      : formatTime(
          Date.parse(ends) - (last - hoveredIndex) * stepSeconds * 1000,
        );
  return h(
    "section",
    h("h2", when),
    h(
      "div.traffic",
      {
        onpointermove: move,
        onpointerleave: () => {
          hoveredIndex = undefined;
          draw();
        },
      },
      chart("Requests/s", requests, rate),
      chart("Writes/s", writes, rate),
      chart("Errors/s", failed, rate, failed.some(Boolean) && "bad"),
      chart("p99 latency", p99, (value) => (value ? milliseconds(value) : "–")),
    ),
  );
}
