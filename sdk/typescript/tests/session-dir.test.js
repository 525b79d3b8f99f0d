// Tests the parts of the session directory that are specific to Node.

const { execFile } = require("node:child_process");
const { once } = require("node:events");
const fs = require("node:fs/promises");
const net = require("node:net");
const { join } = require("node:path");
const { setTimeout: sleep } = require("node:timers/promises");
const { promisify } = require("node:util");
const { Member } = require("../dist/testing.js");

const { mkdtemp, readdir, readFile, rm, writeFile } = fs;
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
async function run(body, url = member.url) {
  const file = join(project, "main.cjs");
  const program = `
    const { Quorate } = require(${JSON.stringify(join(__dirname, ".."))});
    const q = new Quorate({ ttlMs: 600000 });
    (async () => { ${body} })();`;
  await writeFile(file, program);
  const { stdout } = await promisify(execFile)(
    process.execPath,
    ["--expose-gc", file],
    {
      env: { QUORATE: url, QUORATE_SESSION_DIR: sessionDir },
      timeout: 50_000,
    },
  );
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

/** Leaves a dead process's socket in the directory, and returns its path. */
async function leaveDeadSocket() {
  await run(`await q.withLock("dead", () => {});`);
  return join(sessionDir, ...(await readdir(sessionDir)));
}

function mockBootId(read) {
  jest
    .spyOn(fs, "readFile")
    .mockImplementation((path, ...rest) =>
      String(path).endsWith("boot_id") ? read() : readFile(path, ...rest),
    );
}

function refuseConnections() {
  const error = Object.assign(new Error("refused"), { code: "ECONNREFUSED" });
  jest
    .spyOn(net, "connect")
    .mockImplementation(() => new net.Socket().destroy(error));
}

onLinux.each([
  [
    "the boot ID is unreadable",
    () => mockBootId(() => Promise.reject(new Error("denied"))),
  ],
  ["boot_id is empty", () => mockBootId(async () => "")],
  ["refuses connections", refuseConnections],
])(
  "the directory is ignored after the warning %j",
  async (reason, sabotage) => {
    const dead = await leaveDeadSocket();
    sabotage();
    const logger = { warn: jest.fn() };
    const q = member.client({ sessionDir, logger });
    await q.withLock("fallback", () => {});
    // A membership has its own session, which mustn't try again.
    await q.group("fallback").join("a");
    expect(join(sessionDir, ...(await readdir(sessionDir)))).toBe(dead);
    await q.close();
    const warnings = logger.warn.mock.calls
      .flat()
      .filter((text) => text.includes(sessionDir));
    expect(warnings).toEqual([expect.stringContaining(reason)]);
  },
);

onLinux("a closed client stops looking for dead sockets", async () => {
  const list = jest.spyOn(fs, "readdir");
  const q = member.client({ sessionDir });
  while (list.mock.calls.length < 2) await sleep(50);
  await q.close();
  list.mockClear();
  await sleep(2500);
  expect(list).not.toHaveBeenCalled();
});

onLinux(
  "looking for dead sockets lets an unclosed client be collected",
  async () => {
    await run(`
    const { setTimeout: sleep } = require("node:timers/promises");
    function abandon() {
      const logger = { warn: () => client };
      const client = new Quorate({ logger });
      return new WeakRef(client);
    }
    const ref = abandon();
    await sleep(1500);
    while (ref.deref()) await sleep(50).then(() => gc());`);
  },
);

onLinux(
  "a dead socket doesn't block process exit during an outage",
  async () => {
    await leaveDeadSocket();
    const silent = net.createServer((socket) =>
      socket.on("error", () => {}).resume(),
    );
    await once(silent.listen(0, "127.0.0.1"), "listening");
    try {
      // The program stays alive until the client is trying to open a session. If that attempt kept
      // it alive any longer, it would time out and log a failover.
      const stdout = await run(
        `console.warn = console.log;
      const timer = setInterval(() => {}, 1000);
      const { subscribe } = require("node:diagnostics_channel");
      subscribe("http.client.request.start", () => clearInterval(timer));`,
        `127.0.0.1:${silent.address().port}`,
      );
      expect(stdout).toBe("");
    } finally {
      silent.close();
    }
  },
);
