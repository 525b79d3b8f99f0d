// Tests that every address a name resolves to is treated as an endpoint.

const dns = require("node:dns");
const { once } = require("node:events");
const http = require("node:http");
const net = require("node:net");
const { networkInterfaces } = require("node:os");
const { Quorate } = require("..");
const { Pacing } = require("../dist/transport/pacing.js");

const logger = { warn: jest.fn() };
const cleanups = [];

afterEach(async () => {
  while (cleanups.length > 0) await cleanups.pop()();
  jest.restoreAllMocks();
  logger.warn.mockClear();
});

function resolveWith(lookUp) {
  jest.spyOn(dns.promises, "lookup").mockImplementation(async (host) =>
    (await lookUp(host)).map((address) => ({
      address,
      family: net.isIP(address),
    })),
  );
}

function echo({ socket, headers }, response) {
  response
    .setHeader("revision", 1)
    .end(`${socket.localAddress} ${headers.host}`);
}

async function listen(ip, port = 0, server = http.createServer(echo)) {
  await once(server.listen(port, ip), "listening");
  cleanups.push(() => void server.close());
  return server.address().port;
}

function connect(endpoints) {
  const q = new Quorate({ endpoints, endpointsInOrder: true, logger });
  cleanups.push(() => q.close());
  return async (options) => String((await q.request("GET", "x", options)).body);
}

test("skips an unresponsive address", async () => {
  const ips = ["127.0.0.2", "127.0.0.3"];
  resolveWith(() => ips);
  // The order is random, so we silence whichever address gets the first request.
  let silent;
  const handle = (request, response) => {
    silent ??= request.socket.localAddress;
    if (request.socket.localAddress !== silent) echo(request, response);
  };
  const port = await listen(ips[0], 0, http.createServer(handle));
  await listen(ips[1], port, http.createServer(handle));
  const body = await connect(`members:${port}`)();
  expect(body).toBe(`${ips.find((ip) => ip !== silent)} members:${port}`);
});

test("resolves addresses again after a failure", async () => {
  const lookups = [["127.0.0.2", "127.0.0.3"]];
  resolveWith(() => lookups.pop() ?? ["127.0.0.4"]);
  const port = await listen("127.0.0.4");
  expect(await connect(`members:${port}`)()).toBe(`127.0.0.4 members:${port}`);
});

test("keeps cached addresses when a lookup fails", async () => {
  let lookups = 0;
  resolveWith(() => {
    if (lookups++ > 0) throw new Error("the resolver is down");
    return ["127.0.0.2"];
  });
  const failsAtFirst = http.createServer((request, response) =>
    lookups < 2 ? request.socket.destroy() : echo(request, response),
  );
  const port = await listen("127.0.0.2", 0, failsAtFirst);
  expect(await connect(`members:${port}`)()).toBe(`127.0.0.2 members:${port}`);
});

test("unresolvable hostnames don't block other lookups", async () => {
  resolveWith((host) => {
    if (host === "unknown") throw new Error("no such name");
    return host === "hangs" ? new Promise(() => {}) : ["127.0.0.2"];
  });
  const port = await listen("127.0.0.2");
  const get = connect(`hangs:${port},unknown:${port},members:${port}`);
  expect(await get()).toBe(`127.0.0.2 members:${port}`);
});

const loopbacks = Object.values(networkInterfaces())
  .flat()
  .map(({ address }) => address)
  .filter((ip) => ip === "127.0.0.1" || ip === "::1");

test.each(loopbacks)("localhost reaches a member on %s", async (ip) => {
  resolveWith(() => ["::1", "127.0.0.1"]);
  const port = await listen(ip);
  expect(await connect(`localhost:${port}`)()).toBe(`${ip} localhost:${port}`);
  expect(logger.warn).not.toHaveBeenCalled();
});

test("the backoff window widens when a handshake is slow to fail", async () => {
  const sheds = net.createServer((socket) =>
    socket.once("data", () => setTimeout(() => socket.destroy(), 110)),
  );
  const port = await listen("127.0.0.1", 0, sheds);
  const stop = new AbortController();
  jest.spyOn(Pacing.prototype, "retryDelayMs").mockImplementation(function () {
    stop.abort(this.windowMs);
    return 0;
  });
  const get = connect(`https://127.0.0.1:${port}`);
  await expect(get({ signal: stop.signal })).rejects.toBeGreaterThan(2000);
});
