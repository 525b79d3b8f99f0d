// Determines the cluster's status and lists everything that needs attention, worst first.
import { connection, href, isSilent, now, polled } from "./app.js";
import { formatMs, formatTime, plural, sessionText } from "./components.js";
import { lastRollback } from "./views/config-data.js";

export const LONG_QUEUE = 5;
export const LONG_WAIT_MS = 600000;

/** @type {Record<Api["HealthStatus"], Severity>} */
const severities = { healthy: "good", degraded: "warn", unavailable: "bad" };

/** @returns {Source<Api["Cluster"]>} */
export const polledCluster = () => polled("v1/cluster", { intervalMs: 2000 });

/**
 * Returns the member's assessment of the cluster's health, unless it's out of date.
 *
 * @param {Source<Api["Cluster"]>} source
 * @returns {{severity?: Severity, headline?: string, text?: string}}
 */
export function health({ value, error }) {
  if (isSilent())
    return {
      severity: "bad",
      headline: "Unreachable",
      text: `Cluster health is unknown. The member serving this console hasn’t responded since ${formatTime(connection.lastResponseAt)}.`,
    };
  if (!value) return {};
  if (error?.status)
    return { severity: "bad", headline: "Unknown", text: error.message };
  const { status, headline, summary } = value.health;
  return { severity: severities[status], headline, text: summary };
}

/** @param {Api["Holder"]} holder */
const heldBy = (holder) =>
  `Held by ${holder?.name ?? holder?.owner ?? "an unnamed session"}`;

/**
 * The data that we check for problems.
 *
 * @typedef {object} Observed
 *
 * @property {Api["Cluster"]} cluster
 * @property {ConfigSet[]} configs
 * @property {Resource[]} queuesAndSchedules
 * @property {Api["LockSummary"][]} locks
 * @property {Api["LockState"][]} longHeld Locks that have waiters and have had the same holder for
 *   a long time.
 * @property {Api["Election"][]} elections
 */

/**
 * Returns a notice for each thing that needs attention, worst first.
 *
 * @param {Observed} observed
 */
export function attention({
  cluster,
  configs,
  queuesAndSchedules,
  locks,
  longHeld,
  elections,
}) {
  /** @type {Notice[]} */
  const notices = [];
  /**
   * @param {Severity} severity
   * @param {string} what
   * @param {string} why
   * @param {string} [url]
   */
  const add = (severity, what, why, url) =>
    notices.push({ severity, what, why, url });
  for (const { critical, summary, advice } of cluster.health.findings)
    add(critical ? "bad" : "warn", summary, advice);
  for (const { name, reason } of cluster.waiting)
    add("warn", `${name} is waiting to join the cluster`, reason);
  for (const set of configs) {
    const { state, failed, detail } = set.rollout ?? {};
    const url = href("configuration", [set.app, set.env]);
    const rollout = `Rollout of ${set.app}/${set.env}`;
    if (set.failed_clients)
      add(
        "bad",
        `${set.app}/${set.env} failed on ${plural(set.failed_clients, "client")}`,
        `They couldn’t apply release ${set.live.version}, which is live`,
        href("configuration", [set.app, set.env, "clients"]),
      );
    if (lastRollback(set))
      add("warn", `${rollout} was rolled back`, detail, url);
    if (state === "running" && failed > 0)
      add("warn", `${rollout} is failing on some clients`, detail, url);
  }
  for (const { name, leader } of elections)
    if (!leader)
      add(
        "bad",
        `${name} has no leader`,
        "No candidates are left in this election",
        href("elections", [name]),
      );
  for (const { name, holder, queue: [first] = [] } of longHeld) {
    const waited = now() - Date.parse(first?.since);
    if (waited > LONG_WAIT_MS)
      add(
        "warn",
        `${sessionText(first)} has been waiting ${formatMs(waited)} for ${name}`,
        heldBy(holder),
        href("locks", [name]),
      );
  }
  for (const { name, waiting, holder } of locks) {
    if (waiting >= LONG_QUEUE)
      add(
        "warn",
        `${plural(waiting, "client")} are waiting for ${name}`,
        heldBy(holder),
        href("locks", [name]),
      );
  }
  for (const { kind, name, state } of queuesAndSchedules) {
    const url = href("queues", [`${kind}/${name}`]);
    if (name.endsWith(".dead") && state.messages) {
      add(
        "warn",
        `${plural(state.messages, "dead letter")} from ${name.slice(0, -5)}`,
        "Messages move to the dead-letter queue after too many delivery attempts",
        url,
      );
    }
    if (state.skipped && !state.paused) {
      add(
        "warn",
        `${name} skipped ${plural(state.skipped, "run")}`,
        "Either the previous run hadn’t finished or the cluster was down",
        url,
      );
    }
  }
  return notices.sort(
    (a, b) => (a.severity === "bad" ? 0 : 1) - (b.severity === "bad" ? 0 : 1),
  );
}
