// Tests that only a member's response counts, using the table that all the SDKs share.

const { once } = require("node:events");
const { createServer } = require("node:http");
const { responses, lines } = require("../../tests/responses.json");
const { Quorate } = require("..");
const {
  classify,
  classifyLine,
  Failure,
} = require("../dist/transport/classification.js");

const PATHS = {
  call: ["locks/a", "/v1/kv/a", "/v1/watch?prefix=a"],
  stream: ["locks/a/events", "/v1/watch?prefix=a"],
  other: ["/health", "/v10"],
};

test.each(responses)("$name is classified as $result", (row) => {
  const response = { ...row, body: Buffer.from(row.body) };
  for (const path of PATHS[row.request]) {
    const failure = classify(
      { path, isStream: row.request === "stream" },
      response,
    );
    expect(failure?.result ?? "success").toBe(row.result);
    expect(failure?.error.code || undefined).toBe(row.code);
    expect(failure?.isUnknown ?? false).toBe(row.unknown ?? false);
    expect(failure?.error.message ?? "").toContain(row.mentions ?? "");
  }
});

test.each(lines)(
  "the line $line is classified as $result",
  ({ line, result }) => {
    const outcome = classifyLine(line);
    const kind = outcome ? "event" : "heartbeat";
    expect(outcome instanceof Failure ? outcome.result : kind).toBe(result);
  },
);

test("a login that returns no token is retried before a write is sent", async () => {
  const logins = ["<h1>Back soon</h1>", "{}", '{"token":""}', '{"token":"t"}'];
  const sent = [];
  const proxy = createServer(({ url, headers }, response) => {
    if (url.startsWith("/v3/"))
      return response.end(logins.shift() ?? '{"token":"t"}');
    sent.push(headers.authorization);
    response.writeHead(204, { revision: 1 }).end();
  });
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  const q = new Quorate({
    endpoints: `127.0.0.1:${proxy.address().port}`,
    user: "ann",
    password: "secret",
    logger: { warn() {} },
  });
  try {
    await q.kv.delete("x");
  } finally {
    await q.close();
    proxy.close();
  }
  expect(sent).toEqual(["Bearer t"]);
});
