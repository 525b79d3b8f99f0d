// Repeats an operation with the SDK. See README.md.
import assert from "node:assert";
import { randomUUID } from "node:crypto";
import { createInterface } from "node:readline";

/** @import * as SDK from "../../sdk/typescript/dist/index.js" */
/**
 * @typedef {object} Command
 * @property {string} name
 * @property {number} size
 * @property {number} backlog
 * @typedef {() => Promise<unknown>} Operation
 */

// The library is the SDK's directory, so that an older SDK can run too.
const [library, address] = process.argv.slice(2);
/** @type {typeof SDK} */
const { Quorate } = await import(`${library}/dist/index.js`);

const VALUE = "v".repeat(64);
/** @type {SDK.Model} */
const MODEL = Object.fromEntries(
  times(200, (n) => [`part${Math.floor(n / 20)}Item${n % 20}`, "string"]),
);

/** @type {SDK.Quorate[]} */
const clients = [];
/** @type {Record<string, Operation>} */
const subscriptions = {};

/**
 * @template T
 * @param {number} length
 * @param {(index: number) => T} create
 */
function times(length, create) {
  return Array.from({ length }, (_, index) => create(index));
}

/** @param {number} number */
function client(number) {
  return (clients[number] ??= new Quorate({ endpoints: address }));
}

/** @param {Promise<SDK.Held>} held */
async function cycle(held) {
  await (await held).release();
}

/** @param {number} parties */
async function passBarrier(parties) {
  const name = randomUUID();
  const passes = times(parties, async (party) => {
    const barrier = client(party).barrier(name);
    for (const round of [1, 2]) {
      const options = { round, waitMs: 60_000 };
      await barrier.arriveAndWait(String(party), parties, options);
    }
  });
  await Promise.all(passes);
}

/** @param {Command} command */
async function visitGroup({ name, size }) {
  const group = client(0).group(name);
  const membership = await group.join(VALUE);
  assert.equal((await group.members()).length, size + 1);
  await membership.leave();
}

/** @param {Command} command */
async function drain({ name, size, backlog }) {
  const { promise, resolve } = Promise.withResolvers();
  const handle = () => {
    if (--backlog === 0) resolve(null);
  };
  const worker = client(0).queue(name).work(handle, { workers: size });
  await promise;
  await worker.stop();
}

/**
 * Returns a function that publishes a change and waits for it to arrive.
 * @param {string} name
 * @param {{ model?: SDK.Model }} options
 * @returns {Promise<Operation>}
 */
async function subscribe(name, options) {
  let applied = Promise.withResolvers();
  const apply = () => applied.resolve(null);
  await client(0).config(name, { ...options, apply });
  return async () => {
    applied = Promise.withResolvers();
    await client(0).publish(name, { "part0.item0": randomUUID() });
    await applied.promise;
  };
}

/**
 * @param {Command} command
 * @param {number} caller
 * @returns {Record<string, Operation>}
 */
function operations(command, caller) {
  const { name, size } = command;
  const own = `${name}/${caller}`;
  const shared = client(0);
  /** @param {{ model?: SDK.Model }} options */
  const change = async (options) =>
    (subscriptions[name] ??= await subscribe(name, options))();
  return {
    lock: () => cycle(shared.lock(own)),
    contended: () => cycle(client(caller).lock(name)),
    rwlock: () =>
      cycle(client(caller).rwLock(name)[caller ? "read" : "write"]()),
    semaphore: () => cycle(client(caller).semaphore(name, 4).acquire()),
    election: () => cycle(client(caller).election(name).campaign(VALUE)),
    barrier: () => passBarrier(size),
    counter: () => shared.counter(name).add(1),
    group: () => visitGroup(command),
    send: () => shared.queue(name).send(VALUE),
    queue: () => drain(command),
    config: () => change({}),
    typed: () => change({ model: MODEL }),
    put: () => shared.kv.put(own, VALUE),
    get: async () => assert(await shared.kv.get(own)),
    list: async () =>
      assert.equal((await shared.kv.list(`${name}/`)).length, size),
  };
}

for await (const line of createInterface({ input: process.stdin })) {
  const [recipe, name, ...numbers] = line.split(" ");
  const [callers, size, backlog, millis] = numbers.map(Number);
  const end = performance.now() + millis;
  let count = 0;
  const loops = times(callers, async (caller) => {
    const operation = operations({ name, size, backlog }, caller)[recipe];
    do {
      await operation();
      count += 1;
    } while (performance.now() < end);
  });
  await Promise.all(loops);
  console.log(String(count));
}
