// The state of the cluster, and everything that needs attention, worst first.
import { href } from "./app.js";
import { now } from "./api.js";
import { bytes, clock, count, many, span } from "./parts.js";

export const BEHIND = 1000,
  DISK_LOW = 0.1,
  LONG_QUEUE = 5,
  LONG_WAIT_MS = 600000;

export function health({ members }) {
  const voters = members.filter(({ votes }) => votes),
    there = voters.filter(({ answers }) => answers).length;
  const needed = Math.floor(voters.length / 2) + 1,
    spare = there - needed;
  const respond = `${there} of ${voters.length} members ${there === 1 ? "responds" : "respond"}`;
  const as = (level, word, text) => ({ level, word, text });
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
  const bears = spare
    ? `The cluster can lose ${spare === 1 ? "one" : spare}`
    : "If one";
  if (there < voters.length)
    return as(
      "warn",
      "Weakened",
      `${respond}. ${bears} more${spare ? "" : " fails, all writes stop"}.`,
    );
  return as(
    "good",
    "Healthy",
    `All ${there} members respond. ${bears}${spare ? " and keep working" : " fails, all writes stop"}.`,
  );
}

const alarms = {
  NOSPACE: "Writes fail until there is space",
  CORRUPT: "Its data differs from that of the other members",
  DISKPRESSURE: "Its disk is filling up",
};

const held = (holder) => `Held by ${holder?.name ?? "an unnamed session"}`;

export function attention({
  cluster,
  configs = [],
  others = [],
  locks = [],
  stuck = [],
  elections = [],
}) {
  const found = [];
  const add = (level, what, why, address) =>
    found.push({ level, what, why, address });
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
    answers,
    behind,
    disk: { free_bytes: free, total_bytes: total } = {},
  } of cluster.members) {
    if (!answers)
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
    rollout: { state, version, applied, failed, forgiven } = {},
  } of configs) {
    const address = href("configuration", [app, env]),
      rollout = `Rollout of ${app}/${env}`;
    const failure = `Release ${version} failed on ${many(failed, "client")}`;
    if (state === "halted") add("bad", `${rollout} halted`, failure, address);
    if (state === "running" && failed > forgiven)
      add("warn", `${rollout} has failures`, failure, address);
    if (state === "paused" || state === "ready")
      add(
        "warn",
        `${rollout} is ${state}`,
        `Release ${version} reached ${many(applied, "client")}`,
        address,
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
    const waited = now() - new Date(first?.since);
    if (waited > LONG_WAIT_MS)
      add(
        "warn",
        `${first.name ?? first.session} has waited ${span(waited)} for ${name}`,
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
    const address = href("queues", [`${kind}/${name}`]);
    if (name.endsWith(".dead") && state.messages) {
      add(
        "warn",
        `${many(state.messages, "dead letter")} in ${name.slice(0, -5)}`,
        "Set aside after too many attempts",
        address,
      );
    }
    if (state.skipped && !state.paused) {
      add(
        "warn",
        `${name} skipped ${many(state.skipped, "run")}`,
        `The last run, of ${clock(state.last_at)}, is not done`,
        address,
      );
    }
  }
  return found.sort(
    (a, b) => (a.level === "bad" ? 0 : 1) - (b.level === "bad" ? 0 : 1),
  );
}
