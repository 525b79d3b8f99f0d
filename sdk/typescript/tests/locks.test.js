// Tests that a lock belongs to its handle, no matter which task or timer asks for it.

const { execFile } = require("node:child_process");
const { once } = require("node:events");
const { promisify } = require("node:util");
const { LockHeld, LockLost } = require("..");
const { Member } = require("../dist/testing.js");

// Use a long TTL so that sessions survive stalls on a busy machine.
const OPTIONS = { ttlMs: 120_000, logger: { warn() {} } };

let member;
let q;

beforeAll(async () => {
  member = await Member.start();
  q = member.client(OPTIONS);
});

afterAll(() => member.close());

async function read(path) {
  return (await q.request("GET", path)).json();
}

/** Resolves once a claim is queued, or rejects if the call fails. */
async function untilQueued(name, call) {
  const poll = async () => {
    while (!(await read(`locks/${name}`)).waiting);
  };
  await Promise.race([poll(), call]);
}

test("tasks spawned by the lock holder wait for the lock to be released", async () => {
  const tokens = [];
  let inside = 0;
  async function work({ token }) {
    expect(++inside).toBe(1);
    tokens.push(token);
    await read("locks/tasks");
    inside--;
  }
  let tasks;
  await q.withLock("tasks", async () => {
    tasks = Promise.all([1, 2, 3, 4, 5].map(() => q.withLock("tasks", work)));
    await untilQueued("tasks", tasks);
    expect(tokens).toEqual([]);
  });
  await tasks;
  expect(new Set(tokens).size).toBe(5);
});

test("a timer set by the lock holder waits for the lock to be released", async () => {
  let batch;
  const first = await q.withLock("batch", async ({ token }) => {
    batch = new Promise((resolve) =>
      setTimeout(() => resolve(q.withLock("batch", (held) => held.token))),
    );
    await untilQueued("batch", batch);
    return token;
  });
  expect(await batch).toBeGreaterThan(first);
});

test("a handle runs only one function", async () => {
  const held = await q.lock("once");
  const second = jest.fn();
  await held.run(async () => {
    await expect(held.run(second)).rejects.toThrow(TypeError);
    held.check();
  });
  expect(second).not.toHaveBeenCalled();
});

test("rejects reentrant and disconnectGraceMs options", async () => {
  await expect(q.lock("x", { reentrant: true })).rejects.toThrow(
    "unknown option reentrant",
  );
  expect(() => member.client({ disconnectGraceMs: 0 })).toThrow(
    "unknown option disconnectGraceMs",
  );
});

test("readers share one session", async () => {
  const readers = await Promise.all(
    Array.from({ length: 10 }, () => q.rwLock("doc").read()),
  );
  const { holders } = await read("rw-locks/doc");
  expect(holders).toHaveLength(10);
  expect(new Set(holders.map(({ session }) => session)).size).toBe(1);
  await Promise.all(readers.map((reader) => reader.release()));
});

test("locks() acquires in UTF-8 order and gives each lock its own fencing token", async () => {
  // In UTF-16, these sort the other way around.
  const [first, second] = ["\uff5e", "\u{1f600}"];
  const both = await q.locks([second, first, second]);
  expect(Object.keys(both.tokens)).toEqual([first, second]);
  expect(both.tokens[first]).toBeLessThan(both.tokens[second]);
  await q.kv.put("fenced", "a", { fence: both.get(second) });
  await expect(q.kv.put("fenced", "b", { fence: both })).rejects.toThrow(
    TypeError,
  );

  await Promise.all([once(both.signal, "abort"), member.loseLock(q, first)]);
  both.get(second).check();
  await expect(both.release()).rejects.toThrow(LockLost);
  await q.withLock(second, () => {});
});

test("a lock stays held past holdAtMostMs until its holder has stopped", async () => {
  const held = await q.lock("slow", { holdAtMostMs: 1 });
  if (!held.signal.aborted) await once(held.signal, "abort");
  await expect(q.lock("slow", { waitMs: 500 })).rejects.toThrow(LockHeld);
  await expect(held.release()).rejects.toThrow(LockLost);
  await q.withLock("slow", () => {});
});

test("close doesn't release a lock while its holder runs", async () => {
  const closing = member.client(OPTIONS);
  const work = closing.withLock("closing", async ({ signal }) => {
    await closing.close({ drainMs: 0 });
    expect(signal.aborted).toBe(true);
    expect(await q.tryLock("closing")).toBeNull();
  });
  await expect(work).rejects.toThrow(LockLost);
});

test("drain invalidates all holders before calling abort listeners", async () => {
  const closing = member.client(OPTIONS);
  const terms = [
    await closing.election("first").campaign("me"),
    await closing.election("second").campaign("me"),
  ];
  const check = jest.fn(() => terms[1].check());
  terms[0].signal.addEventListener("abort", () => {
    try {
      check();
    } catch {
      // The mock has already recorded the error.
    }
  });
  await closing.close({ drainMs: 0 });
  expect(check.mock.results).toMatchObject([{ type: "throw" }]);
});

test("a leader can write while draining and then resigns without warnings", async () => {
  const logger = { warn: jest.fn() };
  const closing = member.client({ ...OPTIONS, logger });
  const term = await closing.election("quiet").campaign("me");
  const closed = closing.close({ drainMs: 60_000 });
  expect(() => term.check()).toThrow(LockLost);
  await closing.kv.put("last-words", "bye", { fence: term });
  await term.release();
  await closed;
  expect(logger.warn).not.toHaveBeenCalledWith(
    expect.stringContaining("quiet"),
  );
});

test("idle session and stream don't block process exit", async () => {
  const program = `
    const { Quorate } = require("..");
    const q = new Quorate({ endpoints: "${member.url}", name: "idle", ttlMs: 120000 });
    q.lock("idle").then(async (held) => {
      const waiter = q.withLock("idle", () => {});
      while (!(await q.request("GET", "locks/idle")).json().waiting);
      await held.release();
      await waiter;
    });`;
  await promisify(execFile)(process.execPath, ["--eval", program], {
    cwd: __dirname,
    timeout: 50_000,
  });
  const { items } = await read("sessions");
  expect(items.filter(({ name }) => name === "idle")).toHaveLength(1);
});
