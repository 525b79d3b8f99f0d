// What a user installs: types that are current, a README whose example compiles, and the version of the server.
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';

const folder = fileURLToPath(new URL('..', import.meta.url));
const read = path => readFile(`${folder}/${path}`, 'utf8');
const tsc = (...words) =>
  promisify(execFile)(process.execPath, ['node_modules/typescript/bin/tsc', ...words], { cwd: folder }).catch(({ stdout }) => assert.fail(stdout));

test('the source has correct types, and the declarations are current (npm run types)', async () => {
  const out = await mkdtemp(`${folder}/node_modules/.types-`);
  await tsc('-p', '.', '--outDir', out);
  for (const file of ['index.d.ts', 'errors.d.ts', 'node-cron.d.ts']) {
    assert.equal(await read(`types/${file}`), await readFile(`${out}/${file}`, 'utf8'), file);
  }
  await rm(out, { recursive: true });
});

test('the examples of the README compile, also without the types of Node.js', async () => {
  const [, example] = /```ts\n(.*?)```/s.exec(await read('README.md'));
  const more = `
    type Shop = { 'pool.size': number };
    declare const [payInvoices, pool, sendInvoices]: any[];
    async function more() { await using held = await q.lock('nightly', { wait: '2s' }); const token: number = held.token; held.check(); }
    // @ts-expect-error a duration has a unit
    q.lock('nightly', { wait: 2 });
    const text: Promise<string> = q.elect('shards', '10.0.0.7', held => held.name);
    settings.values['pool.size'].toFixed();
    export { more, text };`;
  const file = `${folder}/tests/readme.ts`;
  await writeFile(file, example + more);
  await tsc('--ignoreConfig', '--noEmit', '--strict', '--target', 'es2022', '--module', 'nodenext', '--lib', 'es2022,dom', '--types', 'null', file);
  await rm(file);
});

test('the version is that of the server', async () => {
  const [, version] = /^version = "(.*)"$/m.exec(await read('../../Cargo.toml'));
  assert.equal(JSON.parse(await read('package.json')).version, version);
});
