// Renders the Sessions view, which shows the owners of locks and keys.
import {
  apiPath,
  confirm,
  enc,
  memo,
  need,
  page,
  polled,
  polledList,
  routeOf,
} from "../app.js";
import {
  button,
  definitions,
  emptyState,
  entries,
  filtered,
  formatDuration,
  formatMs,
  formatPairs,
  h,
  kindName,
  link,
  listing,
  nameColumn,
  panel,
  plural,
  quiet,
  resourceName,
  risky,
  sessionName,
  sessionText,
  sortedBy,
  TIME_LEFT_WIDTH,
  timeLeft,
} from "../components.js";

export const title = "Sessions";

/** @type {Column<Api["Session"]>[]} */
const columns = [
  nameColumn(
    "Session",
    1,
    (row) => (row.name || row.owner ? sessionName(row) : quiet("unnamed")),
    (row) => formatPairs(row.labels) || row.id,
  ),
  {
    head: "Labels",
    width: 1.6,
    minTableWidth: 640,
    cell: (row) => quiet(formatPairs(row.labels)),
  },
  {
    head: "ID",
    width: "10rem",
    minTableWidth: 900,
    cell: (row) => h("code.quiet", row.id),
  },
  {
    head: "Expires in",
    width: TIME_LEFT_WIDTH,
    cell: (row) => timeLeft(row.id),
  },
];

export function show() {
  /** @type {ListSource<Api["Session"]>} */
  const source = polledList(apiPath("sessions"));
  const sorted = memo("sessions", [source.items], () =>
    sortedBy(source.items, (row) => row.name ?? row.owner),
  );
  return [
    listing({
      title,
      source,
      columns,
      rows: filtered(title, sorted, (row) => [
        row.name,
        row.owner,
        row.id,
        formatPairs(row.labels),
      ]),
      filter: "Filter sessions",
      empty: emptyState(
        `No open sessions in ${page.ns}`,
        "Clients use sessions to hold locks and run in elections. Run this command to open one:",
        "POST",
        apiPath("sessions"),
        { ttl: "1m", name: "me" },
      ),
    }),
    page.parts.length > 0 && details(page.parts[0]),
  ];
}

/** @param {string} id */
function details(id) {
  const path = apiPath(`sessions/${enc(id)}`);
  /** @type {Source<Api["SessionState"]>} */
  const source = polled(path, { intervalMs: 2000 });
  return panel(h("h2", sessionText({ ...source.value, session: id })), () =>
    source.error?.status === 404 ? lease(id) : content(path, need(source)),
  );
}

/**
 * Explains an ID that isn't an open session. An etcd client holds its locks with a plain lease.
 *
 * @param {string} id
 */
const lease = (id) =>
  need(polled(apiPath(`sessions?ids=${enc(id)}`))).items.length
    ? [
        h("p", "This is an etcd client’s lease, not a session."),
        definitions({ "Expires in": timeLeft(id) }),
      ]
    : h(
        "p",
        `This session expired or was closed, or it doesn’t belong to ${page.ns}.`,
      );

/**
 * @param {string} path
 * @param {Api["SessionState"]} value
 */
function content(path, value) {
  const { id, claims, labels = {} } = value;
  const client = sessionText({ ...value, session: id });
  const waiting = claims.filter(({ state }) => state === "queued").length;
  const held = claims.length - waiting;
  const confirmClose = () =>
    confirm({
      title: `Close session ${client}?`,
      text: [
        claims.length
          ? `Closing this session will atomically release its ${plural(claims.length, "claim")} and delete its keys. Anything it holds will pass to the next client in line.`
          : "Closing this session will delete its keys.",
        "The client may keep working until its next keepalive fails.",
      ],
      typed: claims.length > 1 && client,
      action: "Close session",
      danger: true,
      request: () => ["DELETE", path],
      done: `Closed session ${client}.`,
      gone: `Session ${client} had already expired or been closed.`,
    });
  return [
    h(
      "p",
      held ? ["Holding ", h("b", plural(held, "claim"))] : "No claims held",
      waiting > 0 && [", ", h("b", waiting), " queued"],
    ),
    h("div.actions", button("Close session…", confirmClose, risky)),
    definitions({
      "Expires in": timeLeft(id),
      TTL: formatDuration(value.ttl),
      Keepalive: `every ${formatMs(value.keepalive_interval_ms)}`,
      Owner: value.owner,
      ID: h("code", id),
      "etcd lease ID": h("code", value.lease_id),
    }),
    Object.keys(labels).length > 0 && [h("h3", "Labels"), definitions(labels)],
    claims.length > 0 && h("h3", "Claims"),
    entries(
      claims,
      ({ id: claim, resource, state }) => {
        const { kind, name: what, url } = routeOf(resource);
        return h(
          "li",
          { key: `${resource}/${claim}` },
          link(url, resourceName(what)),
          quiet(kindName(kind) + (state === "queued" ? ", waiting" : "")),
        );
      },
      { tag: "ol.entries.bare" },
    ),
  ];
}
