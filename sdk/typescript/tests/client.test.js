// Tests behavior that's specific to this SDK, using Jest's default settings. Behavior that all the
// SDKs share is tested in sdk/tests.

const { once } = require("node:events");
const { schedule, setRunCoordinator } = require("node-cron");
const { z } = require("zod");
const { ConfigError, LockLost } = require("..");
const { runCoordinator } = require("../dist/node-cron.js");
const { Member } = require("../dist/testing.js");

// Use a long TTL so that sessions survive stalls on a busy machine.
const OPTIONS = {
  ttlMs: 120_000,
  logger: { warn() {} },
};

let member;
let q;

beforeAll(async () => {
  member = await Member.start();
  q = member.client(OPTIONS);
});

afterAll(() => member.close());

test("when its function throws, withLock releases the lock and rethrows", async () => {
  const failing = q.withLock("a", () => Promise.reject(new Error("mine")));
  await expect(failing).rejects.toThrow("mine");
  expect(await member.client(OPTIONS).withLock("a", () => 7)).toBe(7);
});

test("aborting withLock keeps the lock until the function exits", async () => {
  const rival = member.client(OPTIONS);
  const controller = new AbortController();
  const { signal } = controller;
  async function work() {
    controller.abort();
    expect(await rival.tryLock("aborted")).toBeNull();
    signal.throwIfAborted();
  }
  const error = await q.withLock("aborted", work, { signal }).catch((e) => e);
  expect(error).toBe(signal.reason);
  // A delayed release would take 40 seconds, which is a third of the TTL.
  await rival.withLock("aborted", () => {}, { waitMs: 20_000 });
});

test("withLock throws LockLost when the lock is lost", async () => {
  const work = ({ signal }) =>
    Promise.all([once(signal, "abort"), member.loseLock(q, "b")]);
  await expect(q.withLock("b", work)).rejects.toThrow(LockLost);
});

test("invalid arguments throw TypeError or RangeError", async () => {
  await expect(q.lock(undefined)).rejects.toThrow(TypeError);
  await expect(q.lock("c", () => {})).rejects.toThrow("withLock");
  await expect(q.lock("c", { waitMs: "5s" })).rejects.toThrow(RangeError);
  expect(() => q.queue("c").work()).toThrow(TypeError);
});

test("an empty or null idempotency key is rejected", async () => {
  const send = (idempotencyKey) => q.queue("c").send("a", { idempotencyKey });
  await expect(send("")).rejects.toHaveProperty("status", 400);
  await expect(send(null)).rejects.toThrow(TypeError);
});

test("an abort at any step leaves no claim", async () => {
  const names = Array.from({ length: 30 }, (_, number) => `d${number}`);
  for (const [number, name] of names.entries()) {
    const signal = AbortSignal.timeout(number);
    await q
      .withLock(name, () => {}, { signal })
      .catch((error) => expect(error).toBe(signal.reason));
  }
  await member.client(OPTIONS).locks(names, { waitMs: 60_000 });
});

test("config model supports simple types and schemas", async () => {
  await q.publish("shop/prod", { "pool.size": "40", idle: "30s" });
  const model = {
    poolSize: "integer",
    idle: "duration",
    hosts: z.array(z.string()).default([]),
  };
  const { current } = await q.config("shop/prod", { model });
  expect(current).toEqual({ poolSize: 40, idle: 30_000, hosts: [] });
  expect(Object.isFrozen(current)).toBe(true);
  for (const poolSize of ["boolean", "duration", z.number().max(10)]) {
    const settings = q.config("shop/prod", { model: { poolSize } });
    await expect(settings).rejects.toThrow(ConfigError);
  }
});

test.each([{ host: "string" }, ["string"], "int", String, null])(
  "config rejects a model field whose type is %p",
  async (db) => {
    await expect(q.config("shop/prod", { model: { db } })).rejects.toThrow(
      "invalid type for the model field db",
    );
  },
);

test("publish rejects values that JSON would alter", async () => {
  const publish = (changes) => q.publish("lossy/prod", changes);
  await publish({ a: 1 });
  const objects = [new Map([[1, 2]]), new Set([1]), Buffer.from("x"), /x/];
  for (const a of [NaN, -Infinity, new Date(NaN), () => 1, ...objects]) {
    await expect(publish({ a })).rejects.toThrow("can't publish a:");
    await expect(publish({ b: [{ a }] })).rejects.toThrow("publish b.0.a:");
  }
  await expect(publish({ a: [undefined] })).rejects.toThrow("publish a.0:");
  await expect(publish(new Map([["a", 2]]))).rejects.toThrow("not Map");
  const cycle = {};
  cycle.next = cycle;
  await expect(publish({ cycle })).rejects.toThrow("cycle: it's circular");
  expect((await q.config("lossy/prod")).current).toEqual({ a: 1 });
});

test("publish preserves large numbers, dates, and deletions", async () => {
  const numbers = [2n ** 64n - 1n, 1e20, 2 ** 64, -(2 ** 63), 1e300, 0.1];
  await q.publish("large/prod", { kept: 1, deleted: 1 });
  const changes = { numbers, at: new Date(0), kept: undefined, deleted: null };
  await q.publish("large/prod", changes);
  expect((await q.config("large/prod")).current).toEqual({
    numbers,
    at: "1970-01-01T00:00:00.000Z",
    kept: 1,
  });
});

test("a health check that returns false or hangs fails its release", async () => {
  const results = { false: false, "timed out": new Promise(() => {}) };
  await q.publish("sick/prod", { size: 1 });
  for (const [text, result] of Object.entries(results)) {
    const { client, error } = await new Promise((resolve, reject) => {
      const onError = (error) => resolve({ client, error });
      const client = member.client({ ...OPTIONS, onError });
      const options = { health: async () => result, applyTimeoutMs: 200 };
      client.config("sick/prod", options).catch(reject);
    });
    expect(error.message).toMatch(new RegExp(`health check.*${text}`));
    // A hung call mustn't delay closing.
    await client.close({ drainMs: Infinity });
  }
});

test("raw requests preserve binary bodies", async () => {
  const body = Buffer.from([0xff, 0, 1]);
  await q.request("PUT", "/v1/kv/binary", { body });
  const response = await q.request("GET", "/v1/kv/binary");
  expect(response.body).toEqual(body);
});

test.each(["label", "cluster", "layers", "publishAt"])(
  "a configuration refuses the unknown option %s",
  async (name) => {
    const options = { [name]: "a" };
    const error = `unknown option ${name}`;
    await expect(q.publish("web/prod", { size: 1 }, options)).rejects.toThrow(
      error,
    );
    await expect(q.config("web/prod", options)).rejects.toThrow(error);
  },
);

test("publish sends every rollout option and rejects unknown ones", async () => {
  const publish = (rollout) => q.publish("cart/prod", { size: 2 }, { rollout });
  await q.publish("cart/prod", { size: 1 });
  await expect(publish({ bake: "5m" })).rejects.toThrow("unknown option bake");
  await expect(publish({})).rejects.toMatchObject({ code: "no-clients" });

  const session = await q.request("POST", "sessions", { body: { ttl: "5m" } });
  await q.request("PUT", "configs/cart/prod/clients/web-1", {
    body: { session: session.json().id, version: 1, status: "applied" },
  });
  await publish({
    canaries: ["web-*"],
    bakeMs: 300_000,
    timeoutMs: 90_000,
    maxFailures: "5%",
    allowRestarts: true,
  });
  const rollout = await q.request("GET", "configs/cart/prod/rollout");
  expect(rollout.json()).toMatchObject({
    canaries: ["web-*"],
    bake: "300s",
    timeout: "90s",
    max_failures: "5%",
    allow_restarts: true,
  });
});

test("group observer receives membership changes", async () => {
  const states = q.group("api").observe();
  expect((await states.next()).value).toEqual([]);
  await q.group("api").join("a");
  expect((await states.next()).value).toMatchObject([{ value: "a" }]);
  await states.return();
});

test("watch starts with a multi-part snapshot", async () => {
  for (const key of "abc") await q.kv.put(`/big/${key}`, "x".repeat(700_000));
  const keys = [];
  for await (const { key } of q.kv.watch("/big/")) {
    if (keys.push(key) === 3) break;
  }
  expect(keys).toEqual((await q.kv.list("/big/")).map(({ key }) => key));
});

test("node-cron runs each tick in only one of two replicas", async () => {
  setRunCoordinator(runCoordinator(q));
  const runs = [];
  const options = { name: "invoices", distributed: true };
  const tasks = [1, 2].map(() =>
    schedule("* * * * * *", ({ date }) => runs.push(date.getTime()), options),
  );
  const first = (event) =>
    new Promise((resolve) => tasks.forEach((task) => task.on(event, resolve)));
  const [skipped] = await Promise.all([
    first("execution:skipped"),
    first("execution:finished"),
  ]);
  await Promise.all(tasks.map((task) => task.destroy()));
  expect(skipped.reason).toBe("not-elected");
  expect(new Set(runs).size).toBe(runs.length);
});

test("node-cron isolates namespaces", async () => {
  const shouldRun = (namespace) =>
    runCoordinator(member.client({ namespace })).shouldRun("job", 120_000);
  expect(await shouldRun("prod")).toBe(true);
  expect(await shouldRun("staging")).toBe(true);
  expect(await shouldRun("prod")).toBe(false);
});

test("node-cron runs a job without leaving a claim that could expire", async () => {
  const cron = member.client({ namespace: "cron" });
  const read = async (path) => (await cron.request("GET", path)).json();
  expect(await runCoordinator(cron).shouldRun("job", 120_000)).toBe(true);
  // This session will be left to expire, and a claim is the only thing that can end abnormally when
  // that happens.
  const [{ id }] = (await read("sessions")).items;
  expect((await read(`sessions/${id}`)).claims).toEqual([]);
});

test("arriveAndWait requires both a round and a time limit", async () => {
  for (const options of [undefined, { round: 1 }, { waitMs: 0 }]) {
    const arrival = q.barrier("required").arriveAndWait("me", 1, options);
    await expect(arrival).rejects.toThrow("requires round and waitMs");
  }
});

test("an invalid round doesn't fall back to round 1", async () => {
  const barrier = q.barrier("open");
  await barrier.arrive("me", 1);
  await expect(barrier.wait(2)).rejects.toThrow(TypeError);
  for (const round of [0, null, 1.5]) {
    await expect(barrier.wait({ round })).rejects.toThrow(RangeError);
    const arrival = barrier.arriveAndWait("me", 1, { round, waitMs: 0 });
    await expect(arrival).rejects.toThrow(RangeError);
  }
});

const handler = () => {};

test.each(
  Object.entries({
    constructor: (options) => member.client(options),
    lock: (options) => q.lock("o", options),
    tryLock: (options) => q.tryLock("o", options),
    locks: (options) => q.locks(["o"], options),
    "rwLock.write": (options) => q.rwLock("o").write(options),
    "election.campaign": (options) => q.election("o").campaign("me", options),
    "election.run": (options) => q.election("o").run("me", handler, options),
    "election.observe": (options) => q.election("o").observe(options).next(),
    "barrier.wait": (options) => q.barrier("o").wait(options),
    "barrier.arrive": (options) => q.barrier("o").arrive("me", 1, options),
    "barrier.arriveAndWait": (options) =>
      q.barrier("o").arriveAndWait("me", 1, options),
    barrier: (options) => q.barrier("o", options),
    "counter.add": (options) => q.counter("o").add(1, options),
    "group.join": (options) => q.group("o").join("me", options),
    "queue.send": (options) => q.queue("o").send("a", options),
    "queue.work": (options) => q.queue("o").work(handler, options),
    every: (options) => q.every("o", "@daily", handler, options),
    "kv.put": (options) => q.kv.put("o", "a", options),
    "kv.watch": (options) => q.kv.watch("o", options).next(),
    "kv.delete": (options) => q.kv.delete("o", options),
    request: (options) => q.request("GET", "locks", options),
    close: (options) => q.close(options),
  }),
)("%s refuses an unknown option", async (_, call) => {
  const misspelt = async () => call({ timezone: "Europe/Berlin" });
  await expect(misspelt).rejects.toThrow("unknown option timezone");
});
