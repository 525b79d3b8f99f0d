// The history of a lock or an election: who held it, and why each hold ended.
import { errorText, hrefWith, page, polled } from "../app.js";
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
  expired: "No keepalive arrived within the TTL.",
  abandoned: "Its keepalives failed, and it gave up.",
  broken: "Another client ended it.",
};

/**
 * A free lock or an election without candidates is in no list. This links to
 * its history when the user types its name into the filter.
 */
export function historyLink() {
  const name = page.params.q?.trim();
  return (
    !!name &&
    h("p.note", link(hrefWith({}, [name]), `Show the history of ${name}`))
  );
}

/** @param {string} path The path of the lock or the election. */
export function history(path) {
  /** @type {Source<Api["History"]>} */
  const { value, error } = polled(`${path}/history`, 1500);
  return h(
    "section",
    { key: "history" },
    h("h3", "History"),
    value
      ? [value.holds.length > 0 && holdTable(value.holds), coverage(value)]
      : h("p.quiet", error ? errorText(error, "see this") : "Loading…"),
  );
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
      h("small", `token ${token}`),
    ),
    h(
      "td",
      until ? ago(until) : quiet("not yet"),
      !isNaN(heldMs) && h("small", `after ${formatMs(heldMs)}`),
    ),
    h(
      "td",
      explanation ? tag(cause, "warn") : cause,
      by && h("small", `by ${by}`),
      explanation && h("small", reason ?? explanation),
    ),
  );
}

/** @param {Api["History"]} history */
function coverage({ holds, complete_since: times }) {
  const completeSince = Object.values(times).sort().at(-1);
  /** @param {string} timestamp */
  const time = (timestamp) => new Date(timestamp).toLocaleString();
  return h(
    "p.quiet",
    holds.length === 0 && "No hold is known. ",
    `This member's history is complete since ${time(completeSince)}.`,
    times.abnormal < completeSince &&
      ` It has each abnormal end since ${time(times.abnormal)}.`,
  );
}
