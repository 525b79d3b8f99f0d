// Shows the history of a lock or election (who held it, and why each hold ended), and a namespace's
// recent losses.
import {
  apiPath,
  auth,
  enc,
  guarded,
  href,
  hrefWith,
  ifMatch,
  need,
  page,
  polled,
} from "../app.js";
import {
  ago,
  formatMs,
  h,
  link,
  quiet,
  resourceName,
  sessionName,
  tag,
} from "../components.js";

/** @type {Partial<Record<Api["EndCause"], string>>} */
const abnormalCauses = {
  expired: "No keepalive was received within the TTL.",
  abandoned: "The client’s process died, or its keepalives failed.",
  broken: "Forcibly released by another client.",
};

const RECENT_LOSSES_MAX = 10;

/** @type {Strings} */
const kindNames = {
  locks: "lock",
  "rw-locks": "read-write lock",
  semaphores: "semaphore",
  elections: "election",
};

/** Lists the namespace's most recent lost locks and leaderships, if it has any. */
export function recentLosses() {
  /** @type {Source<Api["Losses"]>} */
  const { value } = polled(apiPath(`losses?limit=${RECENT_LOSSES_MAX}`), {
    intervalMs: 5000,
  });
  return (
    value?.items.length > 0 &&
    h(
      "section",
      { key: "losses" },
      h("h2", "Recently lost locks"),
      holdTable(
        "Recently lost locks",
        value.items.map(lossRow),
        "Lock or election",
      ),
      h(
        "p.quiet",
        `The record of losses is complete since ${localTime(value.complete_since)}.`,
        value.next_page_token && [
          " To see older losses, run ",
          h("code", `quorate history --ns ${page.ns}`),
          ".",
        ],
      ),
    )
  );
}

/**
 * Links to the history of the name that the user typed in the filter, if it has any. We need this
 * because a free lock, or an election without candidates, doesn't appear in any list.
 */
export function historyLink() {
  const name = page.params.q?.trim();
  const { value } = name
    ? polled(apiPath(`${page.view}/${enc(name)}/history`))
    : {};
  return (
    value?.holds?.length > 0 &&
    h("p.note", link(hrefWith({}, [name]), `View history for ${name}`))
  );
}

/**
 * Renders the history of the lock or election at `path`.
 *
 * @param {string} path
 */
export const history = (path) =>
  h(
    "section",
    { key: "history" },
    h("h3", "History"),
    guarded(() => {
      /** @type {Api["History"]} */
      const value = need(polled(`${path}/history`, { intervalMs: 1500 }));
      return [
        value.holds.length > 0 &&
          holdTable("History", value.holds.map(holdRow)),
        coverage(value),
      ];
    }),
  );

/**
 * Returns the request that takes a lock or leadership away from `holder`, provided that it still
 * has the same fencing token. The history records who did it.
 *
 * @param {string} claims The path of the lock's claims or the election's candidates.
 * @param {{ id: string, token?: number }} holder
 * @returns {ApiCall}
 */
export function breakRequest(claims, { id, token }) {
  const reason = `broken${auth.user ? ` by ${auth.user}` : ""} in the console`;
  return [
    "DELETE",
    `${claims}/${enc(id)}?force=true&reason=${enc(reason)}`,
    undefined,
    ifMatch(token),
  ];
}

/**
 * @param {string} label
 * @param {Child[]} rows
 * @param {...string} leading The headings of any columns before the hold's own.
 */
const holdTable = (label, rows, ...leading) =>
  h(
    "table.holds",
    { "aria-label": label },
    h(
      "thead",
      h(
        "tr",
        [...leading, "Holder", "Ended", "Cause"].map((head) => h("th", head)),
      ),
    ),
    h("tbody", rows),
  );

/** @param {Api["Loss"]} loss */
function lossRow({ kind, name, resource, hold }) {
  const hasView = kind === "locks" || kind === "elections";
  return h(
    "tr",
    { key: `${resource} ${hold.id} ${hold.token}` },
    h(
      "td",
      hasView
        ? link(href(kind, [name]), resourceName(name))
        : resourceName(name),
      h("small", kindNames[kind] ?? kind),
    ),
    holdCells(hold),
  );
}

/** @param {Api["Hold"]} hold */
const holdRow = (hold) => h("tr", { key: hold.token }, holdCells(hold));

/** @param {Api["Hold"]} hold */
function holdCells(hold) {
  const { token, since, until, cause, by, reason } = hold;
  const heldMs = Date.parse(until) - Date.parse(since);
  const explanation = abnormalCauses[cause];
  return [
    h(
      "td",
      sessionName(hold),
      hold.name && hold.owner && h("small", hold.owner),
      h("small", `fencing token ${token}`),
    ),
    h(
      "td",
      until ? ago(until) : quiet("ongoing"),
      !isNaN(heldMs) && h("small", `lasted ${formatMs(heldMs)}`),
    ),
    h(
      "td",
      explanation ? tag(cause, "warn") : cause,
      by && h("small", `by ${by}`),
      explanation && h("small", reason ?? explanation),
    ),
  ];
}

/** @param {string} timestamp */
const localTime = (timestamp) => new Date(timestamp).toLocaleString();

/**
 * Explains how far back this member's history goes.
 *
 * @param {Api["History"]} history
 */
function coverage({ holds, complete_since: times }) {
  const completeSince = Object.values(times).sort().at(-1);
  return h(
    "p.quiet",
    holds.length === 0 && "No holders on record. ",
    `This member has a complete history going back to ${localTime(completeSince)}.`,
    times.abnormal < completeSince &&
      ` Records of expired, abandoned, and broken claims go back to ${localTime(times.abnormal)}.`,
  );
}
