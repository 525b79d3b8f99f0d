// The state of the cluster, and everything that needs attention, worst first.
import { href } from "./app.js";
import { now } from "./api.js";
import { bytes, clock, count, formatMs, plural } from "./components.js";

export const BEHIND = 1000;
export const DISK_LOW = 0.1;
export const LONG_QUEUE = 5;
export const LONG_WAIT_MS = 600000;

/** @param {Api["Cluster"]} cluster */
export function health({ members }) {
  const voters = members.filter(({ votes }) => votes);
  const reachableCount = voters.filter(({ reachable }) => reachable).length;
  const needed = Math.floor(voters.length / 2) + 1;
  const spare = reachableCount - needed;
  const respond = `${reachableCount} of ${voters.length} members ${reachableCount === 1 ? "responds" : "respond"}`;
  /**
   * @param {Severity} severity
   * @param {string} word
   * @param {string} text
   */
  const as = (severity, word, text) => ({ severity, word, text });
  if (spare < 0)
    return as(
      "bad",
      "No quorum",
      `${respond}; ${needed} are needed. Writes fail, and no lock changes hands, until another one is back.`,
    );
  if (!members.some(({ role }) => role === "leader"))
    return as(
      "warn",
      "No leader",
      `${respond} and elect a leader. Writes wait until there is one.`,
    );
  if (voters.length === 1)
    return as(
      "good",
      "Healthy",
      "One member: when it stops, everything stops.",
    );
  const tolerance = spare
    ? `The cluster can lose ${spare === 1 ? "one" : spare}`
    : "If one";
  if (reachableCount < voters.length)
    return as(
      "warn",
      "Degraded",
      `${respond}. ${tolerance} more${spare ? "" : " fails, all writes stop"}.`,
    );
  return as(
    "good",
    "Healthy",
    `All ${reachableCount} members respond. ${tolerance}${spare ? " and keep working" : " fails, all writes stop"}.`,
  );
}

/** @type {Strings} */
const alarms = {
  NOSPACE: "Writes fail until there is space",
  CORRUPT: "Its data differs from that of the other members",
  DISKPRESSURE: "Its disk is filling up",
};

/** @param {Api["Holder"]} holder */
const held = (holder) => `Held by ${holder?.name ?? "an unnamed session"}`;

/**
 * @typedef {object} Observed
 * @property {Api["Cluster"]} cluster
 * @property {ConfigSet[]} configs
 * @property {Resource[]} others Queues and schedules.
 * @property {Api["Lock"][]} locks
 * @property {Api["LockState"][]} stuck Locks that have been held for long.
 * @property {Api["Election"][]} elections
 */

/** @param {Observed} observed */
export function attention({
  cluster,
  configs = [],
  others = [],
  locks = [],
  stuck = [],
  elections = [],
}) {
  /** @type {Notice[]} */
  const found = [];
  /**
   * @param {Severity} severity
   * @param {string} what
   * @param {string} why
   * @param {string} [url]
   */
  const add = (severity, what, why, url) =>
    found.push({ severity, what, why, url });
  for (const { alarm, member } of cluster.alarms) {
    add(
      "bad",
      `${alarm} on ${cluster.members.find(({ id }) => id === member)?.name ?? member}`,
      alarms[alarm],
    );
  }
  for (const {
    name,
    id,
    reachable,
    behind,
    disk: { free_bytes: free, total_bytes: total } = {},
  } of cluster.members) {
    if (!reachable)
      add(
        "bad",
        `${name || id} does not respond`,
        "Check the process, the machine and the network",
      );
    if (behind > BEHIND)
      add(
        "warn",
        `${name} is ${count(behind)} entries behind`,
        "It catches up, or its disk is slow",
      );
    if (free < total * DISK_LOW)
      add(
        "warn",
        `Disk of ${name} is almost full`,
        `${bytes(free)} of ${bytes(total)} free`,
      );
  }
  for (const { name, reason } of cluster.waiting)
    add("warn", `${name} waits to join`, reason);
  for (const {
    app,
    env,
    rollout: {
      state,
      version,
      applied,
      failed,
      ignored_failures: ignored,
    } = {},
  } of configs) {
    const url = href("configuration", [app, env]);
    const rollout = `Rollout of ${app}/${env}`;
    const failure = `Release ${version} failed on ${plural(failed, "client")}`;
    if (state === "halted") add("bad", `${rollout} halted`, failure, url);
    if (state === "running" && failed > ignored)
      add("warn", `${rollout} has failures`, failure, url);
    if (state === "paused" || state === "ready")
      add(
        "warn",
        `${rollout} is ${state}`,
        `Release ${version} reached ${plural(applied, "client")}`,
        url,
      );
  }
  for (const { name, leader } of elections)
    if (!leader)
      add(
        "bad",
        `${name} has no leader`,
        "All candidates are gone",
        href("elections", [name]),
      );
  for (const { name, holder, queue: [first] = [] } of stuck) {
    const waited = now() - Date.parse(first?.since);
    if (waited > LONG_WAIT_MS)
      add(
        "warn",
        `${first.name ?? first.session} has waited ${formatMs(waited)} for ${name}`,
        held(holder),
        href("locks", [name]),
      );
  }
  for (const { name, waiting, holder } of locks) {
    if (waiting >= LONG_QUEUE)
      add(
        "warn",
        `${waiting} waiting for ${name}`,
        held(holder),
        href("locks", [name]),
      );
  }
  for (const { kind, name, state } of others) {
    const url = href("queues", [`${kind}/${name}`]);
    if (name.endsWith(".dead") && state.messages) {
      add(
        "warn",
        `${plural(state.messages, "dead letter")} in ${name.slice(0, -5)}`,
        "Set aside after too many attempts",
        url,
      );
    }
    if (state.skipped && !state.paused) {
      add(
        "warn",
        `${name} skipped ${plural(state.skipped, "run")}`,
        `The last run, of ${clock(state.last_at)}, is not done`,
        url,
      );
    }
  }
  return found.sort(
    (a, b) => (a.severity === "bad" ? 0 : 1) - (b.severity === "bad" ? 0 : 1),
  );
}
