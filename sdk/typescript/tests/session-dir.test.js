// Tests the parts of the session directory that are specific to Node.

const { execFile } = require("node:child_process");
const { mkdtemp, readdir, rm, writeFile } = require("node:fs/promises");
const { join } = require("node:path");
const { promisify } = require("node:util");
const { Member } = require("../dist/testing.js");

const onLinux = process.platform === "linux" ? test : test.skip;

let member;
let project;
let sessionDir;

beforeAll(async () => {
  member = await Member.start();
});

afterAll(() => member.close());

beforeEach(async () => {
  // `tmpdir()` may be too long for a session directory.
  project = await mkdtemp("/tmp/quorate-");
  sessionDir = join(project, "sessions");
});

afterEach(async () => {
  jest.restoreAllMocks();
  await rm(project, { recursive: true });
});

/** Runs a program whose client `q` uses the session directory, and returns what it printed. */
async function run(body) {
  const file = join(project, "main.cjs");
  const program = `
    const { Quorate } = require(${JSON.stringify(join(__dirname, ".."))});
    const q = new Quorate({ ttlMs: 600000 });
    (async () => { ${body} })();`;
  await writeFile(file, program);
  const { stdout } = await promisify(execFile)(process.execPath, [file], {
    env: { QUORATE: member.url, QUORATE_SESSION_DIR: sessionDir },
    timeout: 50_000,
  });
  return stdout;
}

onLinux("a cluster worker's socket closes when the worker dies", async () => {
  const stdout = await run(`
    const cluster = require("node:cluster");
    const { once } = require("node:events");
    if (cluster.isWorker) return q.lock("job").then(() => process.send("held"));
    const worker = cluster.fork();
    await once(worker, "message");
    console.log(await q.tryLock("job"));
    worker.process.kill("SIGKILL");
    await q.withLock("job", () => console.log("recovered"));`);
  expect(stdout).toBe("null\nrecovered\n");
});

onLinux("an idle session's socket doesn't block process exit", async () => {
  await run(`await q.withLock("idle", () => {});`);
  expect(await readdir(sessionDir)).toHaveLength(1);
});

test("the test helper ignores QUORATE_SESSION_DIR", async () => {
  jest.replaceProperty(process, "env", { QUORATE_SESSION_DIR: sessionDir });
  await member.client().withLock("isolated", () => {});
  expect(await readdir(project)).toEqual([]);
});

test("outside Linux, the directory is ignored with a warning", async () => {
  const logger = { warn: jest.fn() };
  const { platform } = process;
  Object.defineProperty(process, "platform", { value: "darwin" });
  const q = member.client({ sessionDir, logger });
  Object.defineProperty(process, "platform", { value: platform });
  await q.withLock("mac", () => {});
  expect(logger.warn).toHaveBeenCalledWith(expect.stringContaining(sessionDir));
  expect(await readdir(project)).toEqual([]);
});
