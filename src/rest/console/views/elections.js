// Elections: the leader, its published value, and its successors.
import { api, confirm, enc, list, live, match, page } from "../app.js";
import {
  absent,
  button,
  count,
  facts,
  h,
  listing,
  name,
  named,
  panel,
  participant,
  person,
  risky,
  since,
  teach,
  timeLeft,
} from "../parts.js";

export const title = "Elections";

const columns = [
  named(
    "Election",
    1.6,
    (row) => name(row.name),
    (row) => [leader(row), since(row.leader?.since, " for ")],
  ),
  {
    head: "Leader",
    width: 1,
    from: 640,
    sort: (row) => row.leader?.name,
    cell: leader,
  },
  {
    head: "Value",
    width: 1.2,
    from: 760,
    cell: (row) => h("code", row.leader?.value),
  },
  {
    head: "Leading for",
    width: "6.5rem",
    from: 480,
    most: true,
    sort: (row) => row.leader?.since,
    cell: (row) => since(row.leader?.since),
  },
  {
    head: "Lease left",
    width: "7.5rem",
    from: 900,
    cell: (row) => row.leader && timeLeft(row.leader.session),
  },
  {
    head: "Standby",
    width: "5rem",
    end: true,
    sort: (row) => row.waiting,
    cell: (row) =>
      row.waiting
        ? count(row.waiting)
        : h(
            "span.warn",
            { title: "If the leader fails, nobody takes over." },
            "none",
          ),
  },
];

function leader({ leader }) {
  return leader ? person(leader) : h("span.bad", "no leader");
}

export function show() {
  const source = list("elections");
  const me = { ttl: "1m", name: "me", value: "10.0.0.7:7000" };
  return [
    listing({
      title,
      source,
      columns,
      words: (row) => [row.name, row.leader?.name, row.leader?.value],
      filter: "Name, leader or value",
      empty: teach(
        "elections",
        "Lead one for a minute, and tell others your address:",
        "POST",
        api("elections/scheduler/candidates"),
        me,
      ),
    }),
    page.parts.length > 0 && one(page.parts[0]),
  ];
}

function one(election) {
  const path = api(`elections/${enc(election)}`),
    source = live(path, 1500),
    title = h("h2", name(election));
  if (!source.value) return absent(title, source);
  const {
    leader,
    candidates: [next, ...others],
    etcd_prefix: prefix,
  } = source.value;
  if (!leader) return panel(title, h("p.bad", "No leader."));
  const of = leader.name ?? leader.session;
  const remove = () =>
    confirm({
      title: `Remove ${of} as leader of ${election}?`,
      text: next
        ? `${next.name ?? next.session} takes over, with a higher token.`
        : "There is no other candidate, so nobody leads until one appears.",
      action: "Remove the leader",
      danger: true,
      request: () => [
        "DELETE",
        `${path}/candidates/${leader.session}`,
        undefined,
        match(leader.token),
      ],
      done: `${of} no longer leads ${election}.`,
    });
  return panel(
    title,
    h(
      "p",
      h("b", of),
      leader.since ? since(leader.since, " has led for ") : " leads",
    ),
    h("div.actions", button("Remove leader…", remove, risky)),
    facts({
      Value: h("code", leader.value),
      "Lease left": timeLeft(leader.session),
      "Fencing token": h("code", leader.token),
      Session: participant({ session: leader.session }),
      "With etcdctl": h("code", `etcdctl elect ${prefix}`),
    }),
    h("h3", next ? "Next in line" : "No other candidates"),
    next &&
      h(
        "ol.line",
        [next, ...others].map((row) =>
          h("li", { key: row.session }, participant(row), h("code", row.value)),
        ),
      ),
  );
}
