// The session's deadline: the table that all SDKs share, and a machine that sleeps.

const { EventEmitter, once } = require("node:events");
const CASES = require("../../tests/deadlines.json");
const { LockHeld, LockLost } = require("..");
const { Deadline } = require("../dist/core/deadline.js");
const { clock } = require("../dist/core/time.js");
const { Member } = require("../dist/testing.js");

afterEach(() => jest.restoreAllMocks());

test.each(CASES)("$name", ({ ttl_ms, disconnect_grace_ms, steps }) => {
  let monotonic = performance.now();
  let wall = Date.now();
  jest.spyOn(performance, "now").mockImplementation(() => monotonic);
  jest.spyOn(Date, "now").mockImplementation(() => wall);
  const graceMs = disconnect_grace_ms ?? undefined;
  const deadline = new Deadline(clock(), ttl_ms, graceMs);
  const sentAt = new Map();
  const actions = {
    run(ms) {
      monotonic += ms;
      wall += ms;
    },
    suspend: (ms) => (wall += ms),
    set_back: (ms) => (wall -= ms),
    send: (number) => sentAt.set(number, clock()),
    confirm: (number) => deadline.confirm(sentAt.get(number)),
    holds: (holds) => expect(deadline.hasPassed()).toBe(!holds),
    due: (isDue) => expect(deadline.isKeepaliveDue()).toBe(isDue),
  };
  for (const [action, value] of steps.flatMap(Object.entries)) {
    actions[action](value);
  }
});

describe("after a sleep past the deadline", () => {
  // The deadline is 400 s, and the session outlasts each test.
  const options = { ttlMs: 600_000, logger: { warn() {} } };
  let member;
  let q;
  let rival;

  beforeEach(async () => {
    member = await Member.start();
    q = member.client(options);
    rival = member.client(options);
  });

  afterEach(() => member.close());

  function sleepUntilLost({ signal }) {
    const { now } = Date;
    jest.spyOn(Date, "now").mockImplementation(() => now() + 401_000);
    return once(signal, "abort");
  }

  function expectTaken(name) {
    return expect(rival.lock(name, { waitMs: 1000 })).rejects.toThrow(LockHeld);
  }

  test("a lock stays until its last release", async () => {
    let inner;
    const outer = q.withLock("x", async () => {
      inner = await q.lock("x", { reentrant: true });
      await sleepUntilLost(inner);
    });
    await expect(outer).rejects.toThrow(LockLost);
    await expectTaken("x");
    await expect(inner.release()).rejects.toThrow(LockLost);
    await rival.lock("x", { waitMs: 60_000 });
  });

  test("close frees a lock", async () => {
    await sleepUntilLost(await q.lock("x"));
    await q.close({ drainMs: 0 });
    await rival.lock("x", { waitMs: 60_000 });
  });

  test.each([
    ["handler", (work) => q.queue("jobs").work(work)],
    ["leader", (work) => q.election("e").run("me", work)],
  ])("the session stays until its %s returns", async (_role, start) => {
    const events = new EventEmitter();
    const mayReturn = once(events, "return");
    // Only the end of the session frees this lock after the deadline.
    const witness = await q.lock("x");
    await q.queue("jobs").send("one");
    start(async (subject) => {
      events.emit("call", subject);
      await mayReturn;
    });
    const [first] = await once(events, "call");
    await sleepUntilLost(first);
    await expect(witness.release()).rejects.toThrow(LockLost);
    await expectTaken("x");
    events.emit("return");
    const [second] = await once(events, "call");
    expect(second.token).toBeGreaterThan(first.token);
  });
});
