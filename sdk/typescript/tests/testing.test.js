// Tests the parts of the test helper that are specific to Node.

const { execFile } = require("node:child_process");
const { readFileSync } = require("node:fs");
const { mkdir, mkdtemp, rm, writeFile } = require("node:fs/promises");
const { tmpdir } = require("node:os");
const { join } = require("node:path");
const { pathToFileURL } = require("node:url");
const { promisify } = require("node:util");
const { transformSync } = require("esbuild");

let project;

beforeEach(async () => {
  project = await mkdtemp(join(tmpdir(), "quorate-project-"));
});

afterEach(() => rm(project, { recursive: true }));

/** Writes a `quorate` that fails with `message`, so we can tell which one was run. */
async function writeBinary(message) {
  const binary = join(project, message, "quorate");
  await mkdir(join(project, message));
  await writeFile(binary, `#!/bin/sh\necho ${message} >&2\n`, { mode: 0o755 });
  return binary;
}

async function installPackage(body) {
  const directory = join(project, "node_modules/quorate-server");
  await mkdir(directory, { recursive: true });
  const source = `exports.binaryPath = () => { ${body} };`;
  await writeFile(join(directory, "index.js"), source);
}

test.each(["dist", "dist/esm"])(
  "%s takes the binary from the argument, variable, package, or PATH, in that order",
  async (build) => {
    const url = pathToFileURL(join(__dirname, "..", build, "testing.js"));
    const script = `
      import { Member } from "${url}";
      await Member.start(process.argv[1]).catch((e) => console.log(e.message));`;
    const env = {
      PATH: join(await writeBinary("path"), ".."),
      QUORATE_PROGRAM: await writeBinary("variable"),
    };
    async function start(...program) {
      const { stdout } = await promisify(execFile)(
        process.execPath,
        ["--input-type=module", "--eval", script, ...program],
        { cwd: project, env },
      );
      return stdout;
    }

    await installPackage(`return "${await writeBinary("package")}";`);
    const argument = await writeBinary("argument");
    expect(await start(argument)).toMatch("exited: argument");
    expect(await start()).toMatch("exited: variable");
    delete env.QUORATE_PROGRAM;
    expect(await start()).toMatch("exited: package");
    await installPackage(`throw new Error("unsupported platform");`);
    expect(await start()).toMatch("exited: path");
  },
);

// The example is written for vitest, so we stand in for it with Jest's functions.
describe("the example in the guide", () => {
  const guide = join(__dirname, "../../../docs/clients/sdks.md");
  const [, example] = /```ts\n(.*?)```/s.exec(readFileSync(guide, "utf8"));
  const { code } = transformSync(example, { loader: "ts", format: "cjs" });
  let cleanUp;
  afterEach(() => cleanUp?.());
  const modules = {
    "quorate-client": require(".."),
    "quorate-client/testing": require("../dist/testing.js"),
    // Use our own time limit, which allows for a busy machine.
    vitest: {
      expect,
      onTestFinished: (callback) => (cleanUp = callback),
      test: (name, run) => test(name, run),
    },
  };
  new Function("require", code)((name) => modules[name] ?? require(name));
});
