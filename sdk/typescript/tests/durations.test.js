// Tests that every option works with the longest durations, and that a retry doesn't extend a wait.

const { once } = require("node:events");
const { createServer } = require("node:http");
const { setTimeout: sleep } = require("node:timers/promises");
const { Quorate } = require("..");
const { Member } = require("../dist/testing.js");

const YEAR_MS = 365 * 86_400_000;
/** Node fires a timer after 1 ms if its delay is too long, so we give that time to happen. */
const linger = () => sleep(50);

let member;

beforeAll(async () => {
  member = await Member.start();
});

afterAll(() => member.close());

describe.each([2 ** 31, Number.MAX_SAFE_INTEGER, Number.MAX_VALUE, Infinity])(
  "%d ms",
  (ms) => {
    let q, errors;

    beforeEach(() => {
      errors = [];
      q = member.client({
        namespace: `n${String(ms).replace(/\W/g, "").toLowerCase()}`,
        ttlMs: YEAR_MS,
        timeoutMs: ms,
        onError: (error) => errors.push(error),
      });
    });

    afterEach(async () => {
      await q.close({ drainMs: ms });
      expect(errors).toEqual([]);
    });

    test("works as a claim's wait and hold limit", async () => {
      const options = { waitMs: ms, holdAtMostMs: ms };
      for (const acquire of [
        () => q.lock("a", options),
        () => q.locks(["a", "b"], options),
        () => q.rwLock("a").write(options),
        () => q.semaphore("a", 1).acquire(options),
        () => q.election("a").campaign("me", { waitMs: ms }),
      ]) {
        const first = await acquire();
        const second = acquire();
        await first.run(linger);
        await (await second).run(linger);
      }
    });

    test("works as a barrier's wait", async () => {
      const barrier = q.barrier("a");
      const waits = [
        barrier.wait({ waitMs: ms }),
        barrier.arriveAndWait("a", 2, { round: 1, waitMs: ms }),
      ];
      await linger();
      await Promise.all([...waits, barrier.arrive("b", 2)]);
    });

    test("works as a request's wait and a write's timeout", async () => {
      await q.kv.put("a", "b");
      await q.request("GET", "/v1/kv/a", { waitMs: ms });
    });

    test("works as a handler's timeout and a worker's drain", async () => {
      const options = { timeoutMs: ms };
      await q.queue("a").send("b");
      for (const start of [
        (handler) => q.queue("a").work(handler, options),
        (handler) => q.every("tick", "* * * * * *", handler, options),
      ]) {
        const started = Promise.withResolvers();
        const worker = await start(({ signal }) => {
          started.resolve(signal);
          return linger();
        });
        const signal = await started.promise;
        expect(await worker.stop({ drainMs: ms })).toBe(true);
        expect(signal.aborted).toBe(false);
      }
    });

    test("works as a client's drain", async () => {
      const held = await q.lock("a");
      await Promise.all([q.close({ drainMs: ms }), held.run(linger)]);
    });

    test("works as an apply timeout", async () => {
      await q.publish("shop/prod", { size: 1 });
      const checked = Promise.withResolvers();
      const health = () => linger().then(checked.resolve);
      await q.config("shop/prod", {
        apply: linger,
        health,
        applyTimeoutMs: ms,
      });
      await checked.promise;
    });
  },
);

test("a duration beyond a member's limit is rejected with the allowed range", async () => {
  const q = member.client();
  const publish = (rollout) => q.publish("shop/prod", { size: 2 }, { rollout });
  await publish();
  for (const call of [
    () => member.client({ ttlMs: Infinity }).lock("a"),
    () => q.kv.put("a", "b", { ttlMs: Infinity }),
    () => q.barrier("a", { ttlMs: Infinity }).arrive("a", 1),
    () => q.queue("a").send("b", { delayMs: Infinity }),
    () => publish({ bakeMs: Infinity }),
    () => publish({ timeoutMs: Infinity }),
  ])
    await expect(call()).rejects.toThrow("must be between");
});

test("a barrier's retry only asks for the rest of the wait", async () => {
  const waitMs = 200;
  const waits = [];
  const proxy = createServer(async ({ method, url }, response) => {
    response.setHeader("revision", 1);
    if (method === "PUT") return response.end('{"create_revision":1}');
    if (waits.push(/wait=(\w+)/.exec(url)[1]) > 1) return response.end("{}");
    await sleep(2 * waitMs);
    response.writeHead(502).end();
  });
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  const endpoints = `127.0.0.1:${proxy.address().port}`;
  const q = new Quorate({ endpoints, logger: { warn() {} } });
  try {
    await q.barrier("a").arriveAndWait("a", 2, { round: 1, waitMs });
  } finally {
    await q.close();
    proxy.close();
  }
  expect(waits.at(-1)).toBe("0ms");
});
