// Tests the package inside an application that's bundled with esbuild.

const { execFile } = require("node:child_process");
const { once } = require("node:events");
const { cp, mkdtemp, rm, symlink } = require("node:fs/promises");
const { createServer } = require("node:http");
const { tmpdir } = require("node:os");
const { join } = require("node:path");
const { promisify } = require("node:util");
const { build, stop } = require("esbuild");

const CALL = `
  import { Quorate } from "quorate-client";
  const call = () => new Quorate().counter("x").get();`;
const PLAIN = `${CALL} call();`;
const TRACED = `${CALL}
  import { trace } from "@opentelemetry/api";
  import { NodeTracerProvider } from "@opentelemetry/sdk-trace-node";
  new NodeTracerProvider().register();
  trace.getTracer("test").startActiveSpan("job", call);`;

let project;
let server;
let headers;

beforeEach(async () => {
  project = await mkdtemp(join(tmpdir(), "quorate-bundle-"));
  // Copy the package instead of symlinking it. If it were linked, it would find OpenTelemetry in
  // its own dev dependencies.
  for (const name of ["package.json", "dist"]) {
    const copy = join(project, "node_modules/quorate-client", name);
    await cp(join(__dirname, "..", name), copy, { recursive: true });
  }
  headers = undefined;
  server = createServer((request, response) => {
    headers = request.headers;
    response.setHeader("revision", 1).end('{"value":1}');
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
});

afterEach(async () => {
  server.close();
  await rm(project, { recursive: true });
});

afterAll(() => stop());

async function bundleAndRun(contents, format, external = []) {
  const outfile = join(project, format === "esm" ? "main.mjs" : "main.cjs");
  const stdin = { contents, resolveDir: project };
  await build({
    stdin,
    outfile,
    format,
    external,
    bundle: true,
    platform: "node",
  });
  await promisify(execFile)(process.execPath, [outfile], {
    env: { QUORATE: `127.0.0.1:${server.address().port}` },
  });
}

test.each(["esm", "cjs"])("%s runs without OpenTelemetry", async (format) => {
  await bundleAndRun(PLAIN, format);
  expect(headers.traceparent).toBeUndefined();
});

test.each([
  ["inside", "@opentelemetry/sdk-trace-node"],
  ["outside", "@opentelemetry/*"],
])("esm traces with the API %s the bundle", async (_, external) => {
  const scope = "node_modules/@opentelemetry";
  await symlink(join(__dirname, scope), join(project, scope));
  await bundleAndRun(TRACED, "esm", [external]);
  expect(headers.traceparent).toMatch(/^00-/);
});
