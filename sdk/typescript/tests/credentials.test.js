// Tests that tokens and passwords are trimmed and never appear in errors or logs.

const { once } = require("node:events");
const { createServer } = require("node:http");
const { json } = require("node:stream/consumers");
const { inspect } = require("node:util");
const { Quorate } = require("..");
const { Member } = require("../dist/testing.js");

const SECRET = "hunter2";
const dump = (value) => inspect(value, { depth: null, showHidden: true });

const echo = createServer(async (request, response) => {
  const document =
    request.method === "POST"
      ? { token: encodeURI((await json(request)).password) }
      : request.headers.authorization;
  response.setHeader("revision", 1).end(JSON.stringify(document));
});

beforeAll(() => once(echo.listen(0, "127.0.0.1"), "listening"));
afterAll(() => once(echo.close(), "close"));
afterEach(() => jest.restoreAllMocks());

async function sentHeader(options) {
  const endpoints = `127.0.0.1:${echo.address().port}`;
  const q = new Quorate({ endpoints, ...options });
  try {
    return (await q.request("GET", "me")).json();
  } finally {
    await q.close();
  }
}

function fromEnvironment(token) {
  jest.replaceProperty(process, "env", { QUORATE_TOKEN: token });
  return {};
}

describe.each([
  ["an option", (token) => ({ token })],
  ["a function", (token) => ({ token: async () => token })],
  ["the environment", fromEnvironment],
])("a token from %s", (_, optionsFor) => {
  test("is trimmed", async () => {
    const options = optionsFor(` \t${SECRET} \r\n`);
    expect(await sentHeader(options)).toBe(`Bearer ${SECRET}`);
  });

  test.each(["\n", "\r\n ", "\x7f", "é", "€"])(
    "is rejected without being quoted if it contains %j",
    async (character) => {
      const logger = { warn: jest.fn() };
      const options = { ...optionsFor(SECRET + character + SECRET), logger };
      const error = await sentHeader(options).catch((e) => e);
      expect(error).toBeInstanceOf(TypeError);
      expect(error.message).toContain("HTTP header");
      expect(dump([error, logger.warn.mock.calls])).not.toContain(SECRET);
    },
  );
});

test("strips only trailing line breaks from a password", async () => {
  const password = `\n ${SECRET}é\t `;
  const options = { user: "ann", password: `${password}\r\n\n` };
  expect(await sentHeader(options)).toBe(`Bearer ${encodeURI(password)}`);
});

test("logging a client or its handles doesn't reveal credentials", async () => {
  const member = await Member.start();
  try {
    await member.client().publish("shop/prod", { size: 1 });
    for (const options of [
      { token: SECRET },
      { user: "ann", password: SECRET },
    ]) {
      const q = member.client({ ...options, ttlMs: 120_000 });
      const config = await q.config("shop/prod");
      const worker = await q.queue("jobs").work(() => {});
      await q.withLock("x", (held) => {
        const handles = [q, q.kv, q.election("e"), config, worker, held];
        expect(dump(handles)).not.toContain(SECRET);
      });
    }
  } finally {
    await member.close();
  }
});
