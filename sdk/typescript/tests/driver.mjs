// A test driver that turns JSON lines into SDK calls, as described in sdk/tests/README.md.

import { context, propagation } from "@opentelemetry/api";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { createInterface } from "node:readline";
import { setTimeout } from "node:timers/promises";
import { Quorate, QuorateError, toMilliseconds } from "../dist/index.js";
import { Member } from "../dist/testing.js";

const ERRORS = { WaitTimeout: "Timeout", ConfigError: "Invalid" };

const made = new Map();
const gates = new Map();
const running = new Map();
let q;
let testMember;
let traceparent;
let tracerProvider;

const ms = (seconds) => (seconds == null ? undefined : seconds * 1000);
const defined = (options) =>
  Object.fromEntries(
    Object.entries(options).filter(([, value]) => value !== undefined),
  );
const aborted = async (signal) => signal.aborted || once(signal, "abort");
const bytes = (data) => Buffer.from(data, "base64");
const base64 = (value) => value?.toString("base64") ?? null;

/** Passes if the file is missing, blocks while it contains `hang`, and otherwise fails. */
async function checkHealthFile(path) {
  const read = () => readFile(path, "utf8").catch(() => undefined);
  let text;
  while ((text = await read())?.includes("hang"))
    await setTimeout(20, undefined, { ref: false });
  if (text !== undefined) throw new Error("sick");
}

/** Returns the model for sdk/tests/bindings.json. */
async function tableModel() {
  const { z } = await import("zod");
  const server = z.object({
    host: z.string(),
    maxConns: z.int().optional(),
    tls: z.object({ caFile: z.string().optional() }).optional(),
  });
  const table = z.object({
    poolSize: z.int(),
    ratio: z.number(),
    debug: z.boolean(),
    timeout: z.preprocess(toMilliseconds, z.number()),
    db: server,
    ups: z.array(server),
    zones: z.record(z.string(), server),
    ports: z.array(z.int()),
    count: z.int64(),
    label: z.string(),
    limits: z.record(z.string(), z.int()),
    routes: z.record(z.string(), z.array(z.string())),
    groups: z.record(z.string(), z.record(z.string(), z.int())),
    extra: z.unknown(),
  });
  return table.partial();
}

class Command {
  controller = new AbortController();

  constructor(fields) {
    this.id = fields.id;
    this.unknown = defined({ unknown_option: fields.unknown_option });
    this.options = defined({
      signal: this.controller.signal,
      waitMs: ms(fields.wait),
      holdAtMostMs: ms(fields.hold_at_most),
      meta: fields.meta,
      permits: fields.permits,
      ...this.unknown,
    });
    const parent = propagation.extract(context.active(), { traceparent });
    this.done = context
      .with(parent, async () => this[fields.do](fields))
      .catch((error) => this.fail(error));
  }

  emit(is, fields) {
    const event = { id: this.id, is, at: Date.now(), ...fields };
    const line = JSON.stringify(event, (_, value) =>
      typeof value === "bigint" ? `bigint:${value}` : value,
    );
    console.log(line.replace(/"bigint:(-?\d+)"/g, "$1"));
  }

  fail(error) {
    if (error === this.controller.signal.reason) return;
    const { name, message, code, holder, outcomeUnknown } = error;
    const kind =
      error instanceof QuorateError ? (ERRORS[name] ?? name) : "Invalid";
    this.emit("error", {
      error: kind,
      message,
      code,
      holder,
      outcome_unknown: outcomeUnknown,
    });
  }

  async open(fields) {
    const { endpoints, namespace, name, user, password, token_file } = fields;
    traceparent = fields.traceparent;
    if (traceparent && !tracerProvider) {
      const tracing = await import("@opentelemetry/sdk-trace-node");
      tracerProvider = new tracing.NodeTracerProvider();
      tracerProvider.register();
    }
    const options = {
      endpoints,
      endpointsInOrder: fields.endpoints_in_order,
      namespace,
      name,
      user,
      password,
      caFile: fields.ca,
      token: token_file && (() => readFile(token_file, "utf8")),
      ttlMs: ms(fields.ttl),
      timeoutMs: ms(fields.timeout),
      sessionDir: fields.session_dir,
      onState: (state) => this.emit("state", { state }),
    };
    q = testMember ? testMember.client(options) : new Quorate(options);
    this.emit("open");
  }

  async start_member() {
    testMember = await Member.start();
    this.emit("member", { url: testMember.url });
  }

  async member({ action, name, due }) {
    const method = action.replace(/_(.)/, (_, letter) => letter.toUpperCase());
    await testMember[method](q, name, due && new Date(ms(due)));
    this.emit("done");
  }

  async close({ drain }) {
    await q.close({ drainMs: ms(drain) });
    this.emit("closed");
  }

  async cancel() {
    const command = running.get(this.id);
    command.controller.abort();
    await command.done;
    this.emit("cancelled");
  }

  async request({ method, path, body }) {
    const response = await q.request(method, path, { body });
    this.emit("response", { status: response.status, body: response.json() });
  }

  async events({ path }) {
    for await (const { event, data } of q.events(path, this.options)) {
      this.emit("event", { event, body: data });
    }
  }

  hold(held) {
    if (!held) return this.emit("busy");
    made.set(this.id, held);
    this.emit("held", { token: held.token, tokens: held.tokens });
    aborted(held.signal).then(() => this.emit("lost"));
  }

  async lock({ name }) {
    this.hold(await q.lock(name, this.options));
  }

  async try_lock({ name }) {
    this.hold(await q.tryLock(name));
  }

  async lock_jobs({ name, jobs }) {
    for (let job = 0; job < jobs; job++) {
      const held = await q.lock(name, this.options);
      made.set(this.id, held);
      this.emit("held", { token: held.token });
    }
  }

  async locks({ names }) {
    this.hold(await q.locks(names, this.options));
  }

  async rw_lock({ name, mode }) {
    this.hold(await q.rwLock(name)[mode](this.options));
  }

  async semaphore({ name, limit }) {
    this.hold(await q.semaphore(name, limit).acquire(this.options));
  }

  async elect({ name, value }) {
    this.hold(await q.election(name).campaign(value, this.options));
  }

  check() {
    made.get(this.id).check();
    this.emit("holds");
  }

  async release() {
    const held = made.get(this.id);
    await (held.leave ? held.leave() : held.release());
    this.emit("released");
  }

  run_election({ name, value, stubborn, health }) {
    const gate = this.gate();
    const lead = async ({ token, signal }) => {
      this.emit("leading", { token });
      await aborted(signal);
      if (stubborn) {
        this.emit("told");
        await gate;
      }
      this.emit("deposed");
    };
    const options = { health: health && (() => checkHealthFile(health)) };
    made.set(this.id, q.election(name).run(value, lead, options));
  }

  async leader({ name }) {
    this.emit("leader", (await q.election(name).leader()) ?? { value: null });
  }

  async observe({ name }) {
    for await (const leader of q.election(name).observe(this.options)) {
      this.emit("leader", leader ?? { value: null });
    }
  }

  async join({ name, value }) {
    made.set(this.id, await q.group(name).join(value));
    this.emit("joined");
  }

  async members({ name }) {
    const members = await q.group(name).members();
    this.emit("members", { values: members.map(({ value }) => value) });
  }

  async observe_group({ name }) {
    for await (const members of q.group(name).observe(this.options)) {
      this.emit("members", { values: members.map(({ value }) => value) });
    }
  }

  async barrier_arrive({ name, party, count, ttl }) {
    await q.barrier(name, { ttlMs: ms(ttl) }).arrive(party, count);
    this.emit("done");
  }

  async barrier_wait({ name, round }) {
    await q.barrier(name).wait({ ...this.options, round });
    this.emit("passed");
  }

  async barrier_arrive_and_wait({ name, party, count, round, ttl }) {
    const barrier = q.barrier(name, { ttlMs: ms(ttl) });
    await barrier.arriveAndWait(party, count, { ...this.options, round });
    this.emit("passed");
  }

  async barrier_abort({ name, reason, ttl }) {
    await q.barrier(name, { ttlMs: ms(ttl) }).abort(reason);
    this.emit("done");
  }

  async counter_set({ name, value }) {
    await q.counter(name).set(value);
    this.emit("done");
  }

  async counter_add({ name, by }) {
    this.emit("counter", { value: await q.counter(name).add(by) });
  }

  async counter_get({ name }) {
    this.emit("counter", { value: await q.counter(name).get() });
  }

  async send({ queue, data, delay, idempotency_key }) {
    const options = { delayMs: ms(delay), idempotencyKey: idempotency_key };
    await q.queue(queue).send(bytes(data), options);
    this.emit("sent");
  }

  work({ queue, mode, ...fields }) {
    const worker = q
      .queue(queue)
      .work(this.handler(mode), this.workOptions(fields));
    made.set(this.id, worker);
    this.emit("working");
  }

  async every({ name, cron, mode, ...fields }) {
    const options = defined({
      ...this.workOptions(fields),
      timeZone: fields.time_zone,
      ...this.unknown,
    });
    made.set(this.id, await q.every(name, cron, this.handler(mode), options));
    this.emit("working");
  }

  workOptions({ workers, max_attempts, timeout }) {
    return {
      workers,
      maxAttempts: max_attempts,
      timeoutMs: ms(timeout),
      onError: ({ message }) => this.emit("on_error", { message }),
    };
  }

  gate() {
    return new Promise((resolve) => gates.set(this.id, resolve));
  }

  handler(mode) {
    const gate = this.gate();
    return async ({ value, attempt, token, signal }) => {
      this.emit("message", { data: base64(value), attempt, token });
      if (mode === "gate" || mode === "stubborn") {
        await Promise.race([gate, aborted(signal)]);
        if (signal.aborted && mode === "stubborn") {
          this.emit("told");
          await gate;
        }
        if (signal.aborted) this.emit("aborted");
        if (mode === "gate") signal.throwIfAborted();
      } else if (mode === "fail" || (mode === "fail-first" && attempt === 1)) {
        throw new Error("refused");
      }
    };
  }

  finish() {
    gates.get(this.id)();
  }

  async stop({ drain }) {
    await made.get(this.id).stop({ drainMs: ms(drain) });
    this.emit("stopped");
  }

  async config({ set, cache, secrets, model, apply_timeout, health, gate }) {
    const valuesOf = (current) =>
      model === true ? { "pool.size": current.poolSize } : current;
    const checkHealth = () => {
      if (existsSync(gate)) throw new Error("sick");
    };
    const settings = await q.config(set, {
      cache,
      secrets,
      model:
        model === "table"
          ? await tableModel()
          : model && { poolSize: "integer" },
      applyTimeoutMs: ms(apply_timeout),
      health: health ? checkHealth : undefined,
      apply: async (current) => {
        if (current.block) {
          this.emit("blocked");
          while (existsSync(gate)) await setTimeout(20);
        }
        if (current.refuse)
          throw new Error(`refused ${current.password ?? ""}`.trim());
        this.emit("applied", { values: valuesOf(current) });
      },
    });
    made.set(this.id, { settings, valuesOf });
    this.settings({ event: "ready" });
  }

  settings({ event = "settings" }) {
    const { settings, valuesOf } = made.get(this.id);
    const { version, current, isStale: stale } = settings;
    this.emit(event, { version, stale, values: valuesOf(current) });
  }

  setting({ key }) {
    const value = made.get(this.id).settings.current[key] ?? null;
    this.emit("setting", { value });
  }

  async crash() {
    await made.get(this.id).settings.reportFailure(new Error("crashed"));
    await q.close();
    this.emit("closed");
  }

  async publish({ set, values, secret, allow_exposed }) {
    const options = { secret, allowExposed: allow_exposed };
    this.emit("published", { version: await q.publish(set, values, options) });
  }

  async kv_get({ key }) {
    const entry = await q.kv.get(key);
    this.emit("entry", {
      data: base64(entry?.value),
      revision: entry?.revision,
    });
  }

  async kv_put({ key, data, if_revision, fence }) {
    const options = { ifRevision: if_revision, fence: made.get(fence) };
    this.emit("written", {
      revision: await q.kv.put(key, bytes(data), options),
    });
  }

  async kv_delete({ key }) {
    await q.kv.delete(key);
    this.emit("done");
  }

  async kv_watch({ prefix }) {
    for await (const { key, value } of q.kv.watch(prefix, this.options)) {
      this.emit("change", { key, data: base64(value) });
    }
  }
}

for await (const line of createInterface(process.stdin)) {
  const command = new Command(JSON.parse(line));
  if (!running.has(command.id)) running.set(command.id, command);
}
