// Sessions: the owners of locks and keys.
import { api, confirm, list, live, memo, page, place } from "../app.js";
import {
  absent,
  button,
  called,
  facts,
  found,
  h,
  lasting,
  link,
  listing,
  many,
  meta,
  name,
  named,
  order,
  panel,
  quiet,
  risky,
  teach,
  timeLeft,
} from "../parts.js";

export const title = "Sessions";

const columns = [
  named(
    "Session",
    1,
    (row) => row.name ?? quiet("unnamed"),
    (row) => meta(row.labels) || row.id,
  ),
  {
    head: "Labels",
    width: 1.6,
    from: 640,
    cell: (row) => quiet(meta(row.labels)),
  },
  {
    head: "Id",
    width: "10rem",
    from: 900,
    cell: (row) => h("code.quiet", row.id),
  },
  { head: "Lease left", width: "7.5rem", cell: (row) => timeLeft(row.id) },
];

export function show() {
  const source = list("sessions");
  const all = memo("sessions", [source.items], () =>
    order(source.items, (row) => row.name),
  );
  return [
    listing({
      title,
      source,
      columns,
      rows: found(title, all, (row) => [row.name, row.id, meta(row.labels)]),
      filter: "Name, label or id",
      empty: teach(
        "open sessions",
        "Clients hold locks and lead elections through a session. Open one:",
        "POST",
        api("sessions"),
        { ttl: "1m", name: "me" },
      ),
    }),
    page.parts.length > 0 && one(page.parts[0]),
  ];
}

function one(id) {
  const path = api(`sessions/${id}`),
    source = live(path, 2000),
    { value, error } = source;
  if (!value || error?.status === 404)
    return absent(
      h("h2", h("code", id)),
      source,
      "This session has ended, and everything it held was released.",
    );
  const { claims } = value,
    of = value.name ?? id,
    waiting = claims.filter(({ state }) => state === "queued").length,
    held = claims.length - waiting;
  const end = () =>
    confirm({
      title: `Close the session of ${of}?`,
      text: [
        claims.length
          ? `This releases ${many(claims.length, "claim")} and deletes the session's keys in one step. The next in line takes over.`
          : "This deletes the session's keys.",
        `${of} may keep working until its next keepalive fails.`,
      ],
      typed: claims.length > 1 && of,
      action: "Close the session",
      danger: true,
      request: () => ["DELETE", path],
      done: `Closed the session of ${of}.`,
    });
  return panel(
    h("h2", of),
    h(
      "p",
      held ? ["Holds ", h("b", many(held, "claim"))] : "Holds nothing",
      waiting > 0 && [", waits for ", h("b", waiting)],
    ),
    h("div.actions", button("Close…", end, risky)),
    facts({
      "Lease left": timeLeft(id),
      TTL: lasting(value.ttl),
      Keepalive: `every ${lasting(value.keepalive_interval)}`,
      ...value.labels,
      Id: h("code", id),
      "etcd lease": h("code", value.lease_id),
    }),
    claims.length > 0 && h("h3", "Claims"),
    h(
      "ol.line.bare",
      claims.map(({ resource, state }) => {
        const { kind, name: what, address } = place(resource);
        return h(
          "li",
          { key: resource },
          link(address, name(what)),
          quiet(state === "queued" ? "waits" : called(kind)),
        );
      }),
    ),
  );
}
