// The first view in an incident: health, spare capacity, problems, and recent
// changes.
import { api, draw, enc, href, list, live, memo, now, page } from "../app.js";
import {
  BEHIND,
  DISK_LOW,
  LONG_WAIT_MS,
  attention,
  health,
} from "../attention.js";
import {
  ago,
  bar,
  bytes,
  clock,
  count,
  h,
  icon,
  link,
  missing,
  order,
  quiet,
  seats,
  seconds,
  since,
  span,
  spark,
  table,
  tag,
} from "../parts.js";
import { first } from "./locks.js";

export const title = "Overview";

const STUCK_MAX = 20;

const role = ({ role }) =>
  role !== "voter" && tag(role, role === "leader" && "good");
const columns = [
  {
    head: "Member",
    width: 1,
    cell: (row) => [h("b", row.name || "not started"), " ", role(row)],
    small: state,
  },
  { head: "State", width: 1, from: 480, cell: state },
  {
    head: "Behind",
    width: "6rem",
    end: true,
    from: 760,
    cell: ({ behind }) =>
      h(
        "span",
        { class: behind > BEHIND ? "warn" : !behind && "quiet" },
        behind,
      ),
  },
  {
    head: "Round trip",
    width: "6rem",
    end: true,
    from: 900,
    cell: ({ round_trip: trip }) => (trip ? milliseconds(trip) : quiet("–")),
  },
  {
    head: "Store",
    width: "6rem",
    end: true,
    from: 760,
    cell: ({ store_bytes: size }) => size >= 0 && bytes(size),
  },
  {
    head: "Disk",
    width: "11rem",
    from: 640,
    cell: (row) => row.disk && disk(row.disk),
  },
  {
    head: "Address",
    width: 1.3,
    from: 1040,
    cell: (row) => h("code.quiet", row.client_urls.join(", ")),
  },
];

function milliseconds(duration) {
  return `${Number((seconds(duration) * 1000).toPrecision(2))} ms`;
}

function state({ answers, silent_since: silent, started_at: started }) {
  if (!answers)
    return h(
      "span.bad",
      silent ? since(silent, "silent for ") : "does not respond",
    );
  return ["up", since(started, " ")];
}

function disk({ free_bytes: free, total_bytes: total }) {
  return h(
    "span.left",
    { title: `${bytes(free)} of ${bytes(total)} free` },
    bar(1 - free / total, free < total * DISK_LOW && "warn"),
    `${bytes(free)} free`,
  );
}

export function show() {
  const source = live("v1/cluster", 2000),
    cluster = source.value;
  if (!cluster) return h("section.list.overview", missing(source));
  const traffic = live("v1/cluster/traffic", 5000).value,
    space = live(`v1/namespaces/${enc(page.ns)}`, 10000).value;
  const [configs, others] = [
    "configs?limit=1000",
    "resources?kind=queues,schedules&limit=1000",
  ].map((path) => live(api(path)).value?.items);
  const [locks, elections] = ["locks", "elections"].map(
    (kind) => list(kind).value?.items,
  );
  // The list has no waiting times of clients.
  const stuck = (locks ?? [])
    .filter(
      ({ waiting, holder }) =>
        waiting && now() - new Date(holder?.since) > LONG_WAIT_MS,
    )
    .slice(0, STUCK_MAX)
    .map(({ name }) => live(api(`locks/${enc(name)}`), 15000).value)
    .filter(Boolean);
  const found = memo(
    "attention",
    [cluster, configs, others, locks, elections, ...stuck],
    () => attention({ cluster, configs, others, locks, stuck, elections }),
  );
  const all = [configs, others, locks, elections],
    isEmpty = all.every((items) => items?.length === 0);
  const seen = all.includes(undefined)
    ? "Members and disks"
    : `Members, disks, rollouts, locks, queues and elections in ${page.ns}`;
  return h(
    "section.list.overview",
    { key: "list" },
    standing(cluster),
    h(
      "div.columns",
      h(
        "section",
        h("h2", found.length ? "Needs attention" : "Nothing needs attention"),
        found.length
          ? h("ul.attention", found.map(notice))
          : quiet(seen, " look fine."),
      ),
      traffic && charts(traffic),
    ),
    h("h2", "Members"),
    table({
      id: "Members",
      rows: order(cluster.members, ({ name }) => name),
      columns,
    }),
    isEmpty && health(cluster).level === "good"
      ? h("div.empty", first())
      : h("div.columns", releases(configs), space && usage(space)),
  );
}

function standing(cluster) {
  const { level, word, text } = health(cluster),
    leader = cluster.members.find(({ role }) => role === "leader");
  return h(
    "header.state",
    seats(cluster.members, 112),
    h(
      "div",
      h("h1", { class: level }, word),
      h("p", text),
      leader &&
        quiet(
          leader.name,
          cluster.leader_since
            ? since(cluster.leader_since, " has led for ")
            : " leads",
          ", term ",
          cluster.term,
        ),
    ),
  );
}

const notice = ({ level, what, why, address }) =>
  h(
    "li",
    { key: what, class: level },
    h(
      address ? "a" : "div",
      { href: address },
      h("b", what),
      h("span", why),
      address && icon("more"),
    ),
  );

// Recent changes, because a change often caused the incident.
function releases(configs = []) {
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

const usage = ({ quota = {}, usage: used }) =>
  used &&
  h(
    "section",
    h("h2", `Usage of ${page.ns}`),
    h(
      "dl",
      Object.entries(used).map(([what, number]) => {
        const amount = what === "bytes" ? bytes : count,
          limit = quota[what],
          share = number / limit;
        return h(
          "div",
          h("dt", what),
          h(
            "dd",
            limit && bar(share, share > 0.9 && "warn"),
            amount(number),
            limit && ` of ${amount(limit)}`,
          ),
        );
      }),
    ),
  );

// ---- Traffic. The pointer marks the same moment in all charts.

let at;

function charts({ step, ends_at: ends, requests, writes, failed, p99 }) {
  const long = seconds(step),
    last = requests.length - 1;
  const rate = (number) =>
    count((number / long).toFixed(number && number < 10 * long ? 1 : 0));
  const chart = (what, values, text, kind) =>
    h(
      "figure",
      h("figcaption", what, h("b", text(values[at ?? last]))),
      spark(
        values.map((value) => parseFloat(value) || 0),
        at,
        kind,
      ),
    );
  const move = (event) => {
    const box = event.target
      .closest("figure")
      ?.querySelector("svg")
      .getBoundingClientRect();
    if (!box) return;
    at = Math.max(
      0,
      Math.min(
        last,
        Math.round(((event.clientX - box.left) / box.width) * last),
      ),
    );
    draw();
  };
  const when =
    at === undefined
      ? `Last ${span(requests.length * long * 1000)}`
      : clock(new Date(ends) - (last - at) * long * 1000);
  return h(
    "section",
    h("h2", when),
    h(
      "div.traffic",
      {
        onpointermove: move,
        onpointerleave: () => {
          at = undefined;
          draw();
        },
      },
      chart("Requests/s", requests, rate),
      chart("Writes/s", writes, rate),
      chart("Failed/s", failed, rate, failed.some(Boolean) && "bad"),
      chart("p99 latency", p99, (value) => (value ? milliseconds(value) : "–")),
    ),
  );
}
