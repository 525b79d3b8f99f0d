// Tests what happens when a proxy closes connections.

const { once } = require("node:events");
const { createServer } = require("node:http");
const { Quorate } = require("..");

test("a closed idle connection is replaced without a failover", async () => {
  const used = new WeakSet();
  const keys = [];
  const proxy = createServer(({ socket, headers }, response) => {
    keys.push(headers["idempotency-key"]);
    if (used.has(socket)) return socket.destroy();
    used.add(socket);
    response.setHeader("revision", 1).end('{"value":1}');
  });
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  const logger = { warn: jest.fn() };
  const endpoints = `127.0.0.1:${proxy.address().port}`;
  const q = new Quorate({ endpoints, logger });
  try {
    await q.counter("x").get();
    await q.counter("x").add(1);
  } finally {
    await q.close();
    proxy.close();
  }
  expect(keys).toEqual([undefined, expect.any(String), keys[1]]);
  expect(logger.warn).not.toHaveBeenCalled();
});

test("an idle connection is closed before the limit that a proxy announces", async () => {
  const headers = {
    connection: "keep-alive",
    "keep-alive": "timeout=2",
    revision: 1,
  };
  const proxy = createServer({ keepAliveTimeout: 0 }, (_, response) =>
    response.writeHead(200, headers).end('{"value":1}'),
  );
  const closed = once(proxy, "connection").then(([socket]) =>
    once(socket, "close"),
  );
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  const q = new Quorate({ endpoints: `127.0.0.1:${proxy.address().port}` });
  try {
    expect(await q.counter("x").get()).toBe(1);
    await closed;
  } finally {
    await q.close();
    proxy.close();
  }
}, 40_000); // Without the header, the client would wait for 50 seconds.

describe("a write that must not be repeated", () => {
  let proxy, q, sockets, losesResponses;

  beforeEach(async () => {
    sockets = [];
    losesResponses = false;
    proxy = createServer(({ socket }, response) => {
      sockets.push(socket);
      if (losesResponses) socket.destroy();
      else response.setHeader("revision", 1).end("{}");
    });
    await once(proxy.listen(0, "127.0.0.1"), "listening");
    const endpoints = `127.0.0.1:${proxy.address().port}`;
    q = new Quorate({ endpoints, logger: { warn() {} } });
    await q.kv.delete("x");
  });

  afterEach(async () => {
    await q.close();
    proxy.close();
  });

  test("is not replayed on a reused connection", async () => {
    losesResponses = true;
    await expect(q.kv.delete("x")).rejects.toHaveProperty(
      "outcomeUnknown",
      true,
    );
    expect(sockets.length).toBe(2);
  });

  test("avoids a closed connection before the event loop notices", async () => {
    sockets[0].destroy();
    await q.kv.delete("x");
    expect(sockets.length).toBe(2);
  });
});
