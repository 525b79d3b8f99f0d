// Renders the Elections view, which shows each election's leader, the value it published, and who's
// next in line.
import {
  apiPath,
  confirm,
  enc,
  need,
  page,
  polled,
  polledList,
  shellQuoted,
} from "../app.js";
import {
  button,
  definitions,
  emptyState,
  entries,
  formatCount,
  h,
  listing,
  nameColumn,
  panel,
  resourceName,
  risky,
  sessionLink,
  sessionName,
  sessionText,
  since,
  TIME_LEFT_WIDTH,
  timeLeft,
} from "../components.js";
import { breakRequest, history, historyLink } from "./history.js";

export const title = "Elections";

/** @type {Column<Api["Election"]>[]} */
const columns = [
  nameColumn(
    "Election",
    1.6,
    (row) => resourceName(row.name),
    (row) => [leader(row), since(row.leader?.since, " for ")],
  ),
  {
    head: "Leader",
    width: 1,
    minTableWidth: 640,
    sort: (row) => row.leader?.name ?? row.leader?.owner,
    cell: leader,
  },
  {
    head: "Value",
    width: 1.2,
    minTableWidth: 760,
    cell: (row) => h("code", row.leader?.value),
  },
  {
    head: "Leader for",
    width: "6.5rem",
    minTableWidth: 480,
    descending: true,
    sort: (row) => row.leader?.since,
    cell: (row) => since(row.leader?.since),
  },
  {
    head: "Expires in",
    width: TIME_LEFT_WIDTH,
    minTableWidth: 900,
    cell: (row) => row.leader && timeLeft(row.leader.session),
  },
  {
    head: "Standby",
    width: "5rem",
    alignEnd: true,
    sort: (row) => row.waiting,
    cell: (row) =>
      row.waiting
        ? formatCount(row.waiting)
        : h(
            "span.warn",
            {
              title:
                "No other candidate is available to take over if the leader fails.",
            },
            "none",
          ),
  },
];

/** @param {Api["Election"]} election */
function leader({ leader }) {
  return leader ? sessionName(leader) : h("span.bad", "no leader");
}

export function show() {
  const source = polledList(apiPath("elections"));
  const exampleCandidate = { ttl: "1m", name: "me", value: "10.0.0.7:7000" };
  return [
    listing({
      title,
      source,
      columns,
      words: (row) => [
        row.name,
        row.leader?.name,
        row.leader?.owner,
        row.leader?.value,
      ],
      filter: "Filter by name, leader, or value",
      above: historyLink(),
      empty: emptyState(
        `No elections in ${page.ns}`,
        "An election picks one leader from a group of candidates. Run this command to become the leader for one minute and publish your address:",
        "POST",
        apiPath("elections/scheduler/candidates"),
        exampleCandidate,
      ),
    }),
    page.parts.length > 0 &&
      panel(h("h2", resourceName(page.parts[0])), () => details(page.parts[0])),
  ];
}

/** @param {string} election */
function details(election) {
  const path = apiPath(`elections/${enc(election)}`);
  /** @type {Api["ElectionState"]} */
  const {
    leader,
    candidates,
    waiting,
    etcd_prefix: prefix,
  } = need(polled(path, { intervalMs: 1500 }));
  if (!leader)
    return [h("p.bad", "This election has no leader."), history(path)];
  const [next] = candidates;
  const leaderName = sessionText(leader);
  const remove = () =>
    confirm({
      title: `Remove ${leaderName} as leader of ${election}?`,
      text: next
        ? `${sessionText(next)} will take over with a higher fencing token.`
        : "There are no other candidates, so the election will have no leader until one joins.",
      action: "Remove leader",
      danger: true,
      request: () => breakRequest(`${path}/candidates`, leader),
      done: `Removed ${leaderName} as leader of ${election}.`,
      gone: `Nobody was removed, because ${leaderName} was no longer the leader of ${election}.`,
    });
  return [
    h(
      "p",
      h("b", leaderName),
      leader.since
        ? since(leader.since, " has been the leader for ")
        : " is the leader",
    ),
    h("div.actions", button("Remove leader…", remove, risky)),
    definitions({
      Value: h("code", leader.value),
      "Expires in": timeLeft(leader.session),
      Owner: leader.owner,
      "Fencing token": h("code", leader.token),
      Session: sessionLink({ session: leader.session }),
      "etcdctl command": h("code", `etcdctl elect ${shellQuoted(prefix)}`),
    }),
    h("h3", next ? "Standby candidates" : "No standby candidates"),
    entries(
      candidates,
      (row) => h("li", { key: row.id }, sessionLink(row), h("code", row.value)),
      { total: waiting },
    ),
    history(path),
  ];
}
