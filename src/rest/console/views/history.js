// Shows the history of a lock or election: who held it, and why each hold ended.
import {
  apiPath,
  auth,
  enc,
  guarded,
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
  sessionName,
  tag,
} from "../components.js";

/** @type {Partial<Record<Api["EndCause"], string>>} */
const abnormalCauses = {
  expired: "No keepalive was received within the TTL.",
  abandoned: "The client gave up after its keepalives failed.",
  broken: "Forcibly released by another client.",
};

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
        value.holds.length > 0 && holdTable(value.holds),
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

/** @param {Api["Hold"][]} holds */
const holdTable = (holds) =>
  h(
    "table.holds",
    { "aria-label": "History" },
    h("thead", h("tr", h("th", "Holder"), h("th", "Ended"), h("th", "Cause"))),
    h("tbody", holds.map(holdRow)),
  );

/** @param {Api["Hold"]} hold */
function holdRow(hold) {
  const { token, since, until, cause, by, reason } = hold;
  const heldMs = Date.parse(until) - Date.parse(since);
  const explanation = abnormalCauses[cause];
  return h(
    "tr",
    { key: token },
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
  );
}

/**
 * Explains how far back this member's history goes.
 *
 * @param {Api["History"]} history
 */
function coverage({ holds, complete_since: times }) {
  const completeSince = Object.values(times).sort().at(-1);
  /** @param {string} timestamp */
  const time = (timestamp) => new Date(timestamp).toLocaleString();
  return h(
    "p.quiet",
    holds.length === 0 && "No holders on record. ",
    `This member has a complete history going back to ${time(completeSince)}.`,
    times.abnormal < completeSince &&
      ` Records of expired, abandoned, and broken claims go back to ${time(times.abnormal)}.`,
  );
}
