"""Provides an HTTP/1.1 proxy that records requests and injects faults.

The proxy can fail, delay, or drop selected requests, and listens on a separate port for
each member. It parses requests, but copies responses verbatim.
"""

import asyncio
import json
import re
import socket
import threading
import time
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from enum import Enum, auto
from functools import partial

from quorate_harness import TIMEOUT, Member, eventually

SESSION_STREAM = "sessions/.*/events"
_HEARTBEAT_CHUNK = b"1\r\n\n\r\n"
_HEARTBEAT_SECONDS = 0.25
_HOLD_POLL_SECONDS = 0.01
_MALFORMED_CHUNK = b"5\r\noops\n\r\n"


class Action(Enum):
    FAIL = auto()  # Return an error without forwarding.
    DROP_REQUEST = auto()  # Disconnect without forwarding.
    DROP_RESPONSE = auto()  # Disconnect after the member executes the request.
    HOLD_RESPONSE = auto()  # Forward, but withhold the response until `Fault.end`.
    DELAY = auto()  # Like FAIL, but forward the request at `Fault.end`.
    HANG = auto()  # Neither forward nor respond.
    SLOW = auto()  # Forward after `Fault.seconds`.


@dataclass
class Request:
    member: Member
    line: str  # For example, "GET /v1/locks/a".
    headers: dict
    body: bytes
    status: int | None = None
    is_open: bool = True  # True until the connection is closed or reused.
    arrival: float = field(default_factory=time.monotonic)
    forwarded: float | None = None  # When the proxy sent it to the member.
    finished: float | None = None  # When the response began or the connection closed.
    is_on_reused_connection: bool = False

    def encode(self):
        fields = "".join(f"{name}: {value}\r\n" for name, value in self.headers.items())
        return f"{self.line} HTTP/1.1\r\n{fields}\r\n".encode() + self.body


@dataclass
class Fault:
    """A fault that affects `times` requests whose line matches `pattern`, after
    skipping the first `skip` matches.
    """

    action: Action
    pattern: str = ""
    skip: int = 0
    times: float = 1
    member: Member | None = None
    seconds: float = 0
    status: int = 502
    code: str | None = None  # If set, the error looks like it came from a member.
    retryable: bool = False
    outcome: str | None = None
    stream: str | None = None  # If set, the response is an event stream with this body.
    page: tuple | None = None  # The media type and body of the proxy's own response.
    hits: list = field(default_factory=list)

    def await_hit(self):
        return eventually(lambda: self.hits, f"a request like {self.pattern!r}")[0]

    def end(self):
        """Stop matching requests, and deliver anything that was delayed or withheld."""
        self.times = 0
        if self.action is not Action.DELAY:
            return
        for request in self.hits:
            address = ("127.0.0.1", request.member.port)
            with socket.create_connection(address, TIMEOUT) as connection:
                connection.sendall(request.encode())
                connection.settimeout(2)
                with suppress(TimeoutError):  # A long poll won't respond.
                    connection.recv(1)

    def takes(self, request):
        if len(self.hits) >= self.times or self.member not in (None, request.member):
            return False
        if not re.search(self.pattern, request.line):
            return False
        if self.skip:
            self.skip -= 1
            return False
        self.hits.append(request)
        return True

    def response(self):
        media_type, body = self.page or ("text/html", "<h1>Error of the proxy</h1>")
        extra = "revision: 1\r\n" if self.code or self.stream else ""
        if self.status == 302:
            extra += "location: /maintenance\r\n"
        elif self.status == 204:
            body = ""
        if self.code:
            media_type = "application/problem+json"
            problem = dict.fromkeys(["code", "title", "detail"], self.code)
            problem |= {"status": self.status, "retryable": self.retryable}
            if self.outcome:
                problem["outcome"] = self.outcome
            body = json.dumps(problem)
        elif self.stream:
            media_type, body = "application/x-ndjson", self.stream
        return (
            f"HTTP/1.1 {self.status} Error\r\ncontent-type: {media_type}\r\n"
            f"{extra}content-length: {len(body)}\r\n\r\n{body}"
        ).encode()


class Proxy:
    """A proxy for the cluster's members, listening at `urls`.

    It rejects paths that don't start with `prefix`. It uses `namespace` to ignore
    clients from other scenarios, since they may still be retrying on a port that used
    to belong to their own proxy.
    """

    def __init__(self, cluster, prefix="", namespace=""):
        self._foreign = re.compile(f"/v1/ns/(?!{namespace})test-")
        self.requests = []
        self.accepted = []  # The member for each connection.
        self.peak_connections = 0
        self.stripped_headers = set()  # Lowercase names that members won't see.
        self._prefix = prefix
        self._faults = [
            Fault(
                Action.FAIL,
                rf"^\w+ (?!{prefix}/(v|readyz))",
                times=float("inf"),
                status=404,
            )
        ]
        self._connections = set()
        self._listeners = {
            member: socket.create_server(("127.0.0.1", 0)) for member in cluster.members
        }
        self.urls = [f"http://{self.address(m)}{prefix}" for m in cluster.members]
        self._closed = asyncio.Event()
        self._started = threading.Event()
        self._thread = threading.Thread(target=asyncio.run, args=[self._run()])
        self._thread.start()
        self._started.wait()

    def address(self, member):
        return f"127.0.0.1:{self._listeners[member].getsockname()[1]}"

    def inject(self, action, pattern="", **options):
        """Inject a fault, which affects a single request by default."""
        fault = Fault(action, pattern, **options)
        self._faults.append(fault)
        return fault

    def outage(self, action, pattern="", **options):
        """Inject a fault that affects every matching request until its `end` is
        called.
        """
        return self.inject(action, pattern, times=float("inf"), **options)

    def matching(self, pattern, since=0):
        return [each for each in self.requests[since:] if re.search(pattern, each.line)]

    def pending(self, pattern):
        """Return the matching requests that are still waiting for a response."""
        return [r for r in self.matching(pattern) if r.is_open and r.status is None]

    def await_success(self, pattern, since=0):
        """Wait for a matching request to get a 200, and return the latest one that
        did.
        """
        return eventually(
            lambda: [r for r in self.matching(pattern, since) if r.status == 200],
            f"a successful request like {pattern!r}",
        )[-1]

    def session_member(self):
        """Return the member that's streaming the client's session events."""
        return self.await_success(SESSION_STREAM).member

    def disconnect(self):
        self._for_each_connection(_Connection.close)

    def sever(self):
        """Close the member's side of every connection without the clients noticing."""
        self._for_each_connection(_Connection.sever)

    def garble(self):
        """Add a line that isn't JSON to every session stream."""
        self._for_each_connection(_Connection.garble)

    @contextmanager
    def isolated_member(self):
        """Simulate a load balancer moving the client to a partitioned member.

        The quorum sees the client's connections close. The client still gets heartbeats
        on its session stream, but no responses to its requests.
        """
        outage = self.outage(Action.HANG)
        self._for_each_connection(_Connection.isolate)
        try:
            yield
        finally:
            outage.end()
            self.disconnect()

    def close(self):
        self._loop.call_soon_threadsafe(self._closed.set)
        self._thread.join()

    def _for_each_connection(self, change):
        async def apply():
            for connection in self._connections:
                change(connection)

        asyncio.run_coroutine_threadsafe(apply(), self._loop).result()

    async def _run(self):
        self._loop = asyncio.get_running_loop()
        servers = [
            await asyncio.start_server(partial(self._serve, member), sock=listener)
            for member, listener in self._listeners.items()
        ]
        self._started.set()
        await self._closed.wait()
        for server in servers:
            server.close()

    async def _serve(self, member, reader, writer):
        connection = _Connection(member, reader, writer)
        self.accepted.append(member)
        self._connections.add(connection)
        self.peak_connections = max(self.peak_connections, len(self._connections))
        with suppress(OSError, EOFError, asyncio.CancelledError):
            while True:
                await self._handle(connection, await connection.read_request())
        connection.close()
        self._connections.remove(connection)

    async def _handle(self, connection, request):
        if self._foreign.search(request.line):
            connection.close()
            return
        self.requests.append(request)
        fault = next((each for each in self._faults if each.takes(request)), None)
        action = fault and fault.action
        print(f"proxy {request.member.name}: {request.line}", action or "")
        request.line = request.line.replace(self._prefix, "", 1)
        for name in self.stripped_headers:
            request.headers.pop(name, None)
        if action in (Action.FAIL, Action.DELAY):
            connection.respond(fault.response())
        elif action is Action.DROP_REQUEST:
            connection.close()
        elif action is not Action.HANG:
            if action is Action.SLOW:
                await asyncio.sleep(fault.seconds)
            connection.drops_response = action is Action.DROP_RESPONSE
            connection.held_by = fault if action is Action.HOLD_RESPONSE else None
            await connection.forward(request)


class _Connection:
    """A client's connection and the upstream connection that's paired with it."""

    def __init__(self, member, reader, writer):
        self.drops_response = False
        self.held_by = None  # The fault that's withholding the response, if any.
        self._member = member
        self._reader = reader
        self._writer = writer
        self._upstream = None
        self._request = None
        self._is_severed = False

    async def read_request(self):
        head = await self._reader.readuntil(b"\r\n\r\n")
        line, *lines = head.decode().strip().split("\r\n")
        fields = (each.split(":", 1) for each in lines)
        headers = {name.lower(): value.strip() for name, value in fields}
        if "transfer-encoding" in headers:
            body = await self._reader.readuntil(b"0\r\n\r\n")
        else:
            body = await self._reader.readexactly(int(headers.get("content-length", 0)))
        request = Request(self._member, line.rsplit(" ", 1)[0], headers, body)
        if self._request:
            self._request.is_open = False
            request.is_on_reused_connection = True
        self._request = request
        return request

    async def forward(self, request):
        if self._is_severed:
            return
        request.forwarded = time.monotonic()
        if not self._upstream:
            port = self._member.port
            responses, self._upstream = await asyncio.open_connection("127.0.0.1", port)
            self._copying = asyncio.create_task(self._copy(responses))
        self._upstream.write(request.encode())

    def respond(self, data):
        if status := re.match(rb"HTTP/1.1 (\d+)", data):
            self._request.finished = time.monotonic()
            self._request.status = int(status[1])
        self._writer.write(data)

    def sever(self):
        self._is_severed = True
        if self._upstream:
            self._upstream.close()

    def isolate(self):
        self.sever()
        if self._is_session_stream():
            self._heartbeats = asyncio.create_task(self._send_heartbeats())

    def garble(self):
        if self._is_session_stream():
            self._writer.write(_MALFORMED_CHUNK)

    def close(self):
        self.sever()
        self._writer.close()
        if self._request:
            self._request.is_open = False
            self._request.finished = self._request.finished or time.monotonic()

    def _is_session_stream(self):
        request = self._request
        is_accepted = request and request.status == 200
        return is_accepted and re.search(SESSION_STREAM, request.line)

    async def _send_heartbeats(self):
        await self._copying
        while not self._writer.is_closing():
            self._writer.write(_HEARTBEAT_CHUNK)
            await asyncio.sleep(_HEARTBEAT_SECONDS)

    async def _copy(self, responses):
        with suppress(OSError):
            while (data := await responses.read(65536)) and not self.drops_response:
                while self.held_by and self.held_by.times:
                    await asyncio.sleep(_HOLD_POLL_SECONDS)
                if not self._writer.is_closing():
                    self.respond(data)
        if not self._is_severed:
            self.close()
