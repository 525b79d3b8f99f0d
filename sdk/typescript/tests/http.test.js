// How requests find a member that answers.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Problem, Quorate, Unavailable } from '../index.js';
import { nobody, serve } from './fake.js';

const ok = () => [200, { value: 1 }];
const get = (q, details) => q.request('GET', '/v1/counters/hits', details);

test('members that are gone, hang, or hide behind the error page of a proxy are passed over', async () => {
  const proxy = await serve(() => [502, '<html>Bad Gateway</html>', { 'content-type': 'text/html' }]);
  const good = await serve(ok);
  for (const bad of [await nobody(), await serve(() => {}), proxy]) {
    const q = new Quorate({ endpoints: [bad, good], timeout: '20s' });
    // The first of them may be asked first or second.
    for (let i = 0; i < 3; i++) assert.deepEqual((await get(q)).body, { value: 1 });
  }
});

test('a POST has the same Idempotency-Key in all attempts', async () => {
  const keys = [];
  const url = await serve(({ headers, response }) => {
    keys.push(headers['idempotency-key']);
    if (keys.length > 2) return ok();
    response.destroy();
  });
  const q = new Quorate({ endpoints: url });
  await q.request('post', '/v1/counters/hits/increments', { body: { by: 1 } });
  assert.equal(keys.length, 3);
  assert.equal(new Set(keys).size, 1);
  await q.request('POST', '/v1/counters/hits/increments', { body: { by: 1 } });
  assert.notEqual(keys[3], keys[0]);
});

test('Unavailable says whether the request may have taken effect', async () => {
  const put = async endpoints => new Quorate({ endpoints, timeout: '10s' }).request('PUT', '/v1/kv/a', { body: 'x' });
  await assert.rejects(put(await nobody()), error => error instanceof Unavailable && !error.outcomeUnknown);
  await assert.rejects(put(await serve(({ response }) => void response.destroy())), error => error instanceof Unavailable && error.outcomeUnknown);
  const refusal = { code: 'no-quorum', retryable: true };
  await assert.rejects(put(await serve(() => [503, refusal])), error => error instanceof Unavailable && !error.outcomeUnknown);
});

test('a refusal is an error at once, whoever it comes from', async () => {
  let requests = 0;
  const refuse = (status, body, type) => serve(() => (requests++, [status, body, { 'content-type': type }]));
  const problem = { code: 'queue-full', detail: 'the queue is full', retryable: false };
  const q = new Quorate({ endpoints: await refuse(409, problem, 'application/problem+json') });
  await assert.rejects(get(q), error => error instanceof Problem && error.code === 'queue-full' && error.message === 'the queue is full');
  const proxy = new Quorate({ endpoints: await refuse(403, '<html>No</html>', 'text/html') });
  await assert.rejects(get(proxy), { name: 'Problem', status: 403, code: '', document: '<html>No</html>' });
  assert.equal(requests, 2);
});

test('an aborted request rejects at once with the reason', async () => {
  const q = new Quorate({ endpoints: await serve(() => {}) });
  const reason = new Error('enough');
  await assert.rejects(get(q, { signal: AbortSignal.abort(reason) }), reason);
  const controller = new AbortController();
  const answer = get(q, { signal: controller.signal });
  controller.abort(reason);
  await assert.rejects(answer, reason);
  const alone = new Quorate({ endpoints: await nobody() });
  await assert.rejects(get(alone, { signal: AbortSignal.timeout(50) }), { name: 'TimeoutError' });
});

test('a token that was refused is renewed once for all requests', async () => {
  const tokens = ['old', 'new', 'never'];
  const url = await serve(({ headers }) => (headers.authorization === 'Bearer new' ? ok() : [401, { code: 'unauthenticated', retryable: false }]));
  const q = new Quorate({ endpoints: url, token: async () => tokens.shift() });
  await Promise.all(Array.from({ length: 20 }, () => get(q)));
  assert.deepEqual(tokens, ['never']);
  const wrong = new Quorate({ endpoints: url, token: 'wrong' });
  await assert.rejects(get(wrong), { code: 'unauthenticated' });
});

test('mistakes are reported at once', async () => {
  const q = new Quorate({ endpoints: await nobody() });
  await assert.rejects(get(q, { body: 'a GET has none' }), TypeError);
  await assert.rejects(q.lock('a', { wait: 5 }), /a duration is a text/);
  assert.throws(() => new Quorate({ endpoints: 'no url' }), TypeError);
  assert.throws(() => new Quorate({ ttl: 30 }), TypeError);
});
