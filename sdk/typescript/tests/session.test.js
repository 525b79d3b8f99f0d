// What a client believes of its locks when members, connections or its own clock let it down.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { test } from 'node:test';
import { setTimeout as pause } from 'node:timers/promises';
import { LockHeld, LockLost, Quorate } from '../index.js';
import { member } from './fake.js';

const lost = held => held.signal.aborted || once(held.signal, 'abort');
const short = { client_deadline: '8s', keepalive_interval: '2s', disconnect_grace: '6s' };
const nothing = () => undefined;
/** Resolves when the fake member has had `count` such requests. */
const requests = async (fake, what, count) => {
  while (fake.requests.filter(request => request === what).length < count) await pause(10);
};
/** Resolves when the fake member has `count` streams of events. */
const streams = async (fake, count) => {
  while (fake.streams.length < count) await pause(10);
};

test('without answers to keepalives the lock is lost at its deadline, and the promise rejects after run has ended', async () => {
  const silentOnceHeld = (_, { requests }) => (requests.includes('PUT claims') ? undefined : [200, short]);
  const q = new Quorate({ endpoints: (await member({ 'POST keepalive': silentOnceHeld }, short)).url });
  let hasEnded = false;
  const result = q.lock('a', async held => {
    await lost(held);
    assert.throws(() => held.check(), LockLost);
    await pause(50);
    hasEnded = true;
  });
  await assert.rejects(result, LockLost);
  assert.ok(hasEnded);
  await q.close();
});

test('after the event loop was blocked for longer than the deadline, the first check throws', async () => {
  const q = new Quorate({ endpoints: (await member({}, short)).url });
  const held = await q.lock('a');
  for (const end = performance.now() + 8100; performance.now() < end; );
  assert.equal(held.signal.aborted, false, 'no timer has run yet');
  assert.throws(() => held.check(), LockLost);
  assert.equal(held.signal.aborted, true);
  await assert.rejects(held.release(), LockLost);
  await q.lock('a', () => {});
  await q.close();
});

test('a stream that breaks leaves the session only its grace', async () => {
  const fake = await member({ 'POST keepalive': nothing }, { ...short, client_deadline: '600s', keepalive_interval: '600s' });
  const q = new Quorate({ endpoints: fake.url });
  const held = await q.lock('a');
  await streams(fake, 1);
  fake.opensStreams = false;
  fake.streams[0].end();
  await lost(held);
  assert.throws(() => held.check(), LockLost);
  await q.close();
});

test('a stream that the member closes by goaway leaves the session all of its time', async () => {
  const fake = await member({ 'POST keepalive': nothing }, { ...short, client_deadline: '600s', keepalive_interval: '600s' });
  const q = new Quorate({ endpoints: fake.url });
  const held = await q.lock('a');
  await streams(fake, 1);
  fake.tell('goaway', { retry_after: '600s' });
  fake.streams[0].end();
  await pause(7000);
  held.check();
  await q.close();
});

test('late events about earlier claims cost neither the lock nor the place in the line', async () => {
  let answer = [201, { token: 5, revision: 5 }];
  const fake = await member({ 'PUT claims': () => answer });
  const q = new Quorate({ endpoints: fake.url });
  await q.lock('a', () => streams(fake, 1));
  answer = [202, { state: 'queued', revision: 8 }];
  const next = q.lock('a', { wait: '10s' }, held => held.token);
  await requests(fake, 'PUT claims', 2);
  for (const token of [5, 3]) fake.tell('granted', { resource: '/v1/locks/a', token });
  for (const token of [5, undefined]) fake.tell('lost', { resource: '/v1/locks/a', reason: 'released', token });
  await requests(fake, 'PUT claims', 3);
  answer = [200, { token: 7, revision: 9 }];
  fake.tell('granted', { resource: '/v1/locks/a', token: 7 });
  assert.equal(await next, 7);
  await q.close();
});

test('what a member grants after the caller has given up is released, and the next caller gets a claim of its own', async () => {
  let token = 0;
  const fake = await member({
    'GET locks': () => [200, { holder: null }],
    'PUT claims': () => (token ? [200, { token, revision: 9 }] : [202, { state: 'queued', revision: 5 }]),
    async 'DELETE claims'({ headers }) {
      if (headers['if-match'] !== '"5"') return [204, ''];
      await pause(200);
      token = 10;
      return [204, ''];
    },
  });
  const q = new Quorate({ endpoints: fake.url });
  await assert.rejects(q.lock('a', { wait: '10ms' }), LockHeld);
  await streams(fake, 1);
  token = 5;
  fake.tell('granted', { resource: '/v1/locks/a', token });
  await requests(fake, 'DELETE claims', 2);
  assert.equal(await q.lock('a', held => held.token), 10);
  await q.close();
});

test('only the lock that is broken, or missing in a new stream, is lost', async () => {
  const fake = await member();
  const q = new Quorate({ endpoints: fake.url });
  const [a, b, c] = [await q.lock('a'), await q.lock('b/ä'), await q.lock('c')];
  await streams(fake, 1);
  fake.tell('lost', { resource: '/v1/ns/of-the-token/locks/a', reason: 'broken', detail: 'stuck', token: a.token });
  await lost(a);
  assert.match(a.signal.reason.message, /stuck/);
  fake.tell('session', { claims: [{ resource: '/v1/locks/b%2F%C3%A4', state: 'held', token: b.token }], revision: 100 });
  await lost(c);
  b.check();
  await b.release();
  assert.throws(() => b.check(), /was released/);
  await q.close();
});

test('a client with more than a thousand locks opens another session, because events tell of no more', async () => {
  const fake = await member({}, { client_deadline: '600s', keepalive_interval: '300s', disconnect_grace: '300s' });
  const q = new Quorate({ endpoints: fake.url });
  await Promise.all(Array.from({ length: 1001 }, (_, i) => q.lock(`n${i}`)));
  assert.equal(fake.requests.filter(what => what === 'PUT sessions').length, 2);
  await q.close();
});
