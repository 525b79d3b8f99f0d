"""Tests that each address of a name is its own endpoint, with threads and asyncio."""

import asyncio
import socket
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from socketserver import BaseRequestHandler
from typing import Any

import pytest

from quorate_client import AsyncQuorate, Quorate
from quorate_client._core.transport import pacing, rotation


class Echo(BaseHTTPRequestHandler):
    """Responds with the server's own address and the request's `Host` header."""

    protocol_version = "HTTP/1.1"

    def do_GET(self) -> None:
        body = f"{self.connection.getsockname()[0]} {self.headers['host']}".encode()
        self.send_response(200)
        self.send_header("revision", "1")
        self.send_header("content-length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


class ShedsHandshakes(BaseRequestHandler):
    def handle(self) -> None:
        self.request.recv(1)
        time.sleep(0.1)  # The delay the client should measure.


@contextmanager
def serving(
    ip: str, port: int = 0, handler: type[BaseRequestHandler] = Echo
) -> Iterator[int]:
    class Server(ThreadingHTTPServer):
        address_family = socket.AF_INET6 if ":" in ip else socket.AF_INET

    with Server((ip, port), handler) as server:
        threading.Thread(target=server.serve_forever, args=[0.01]).start()
        try:
            yield server.server_port
        finally:
            server.shutdown()


class Caller:
    """Hides the differences between the threaded and asyncio clients."""

    def __init__(self, runtime: str, stack: ExitStack) -> None:
        self._class = Quorate if runtime == "threads" else AsyncQuorate
        self._stack = stack
        self._loop = asyncio.new_event_loop()
        stack.callback(self._loop.close)

    def connect(self, endpoints: str, **options: Any) -> None:
        self.client = self._class(endpoints, endpoints_in_order=True, **options)
        self._stack.callback(lambda: self._finish(self.client.close()))

    def get(self) -> str:
        return str(self._finish(self.client.request("GET", "x")).body.decode())

    def _finish(self, result: Any) -> Any:
        is_pending = asyncio.iscoroutine(result)
        return self._loop.run_until_complete(result) if is_pending else result


@pytest.fixture(params=["threads", "asyncio"])
def caller(request: pytest.FixtureRequest) -> Iterator[Caller]:
    with ExitStack() as stack:
        yield Caller(request.param, stack)


@pytest.fixture
def dns(monkeypatch: pytest.MonkeyPatch) -> Iterator[dict[str, list[str]]]:
    """Provide a fake DNS table that maps names to addresses.

    The client starts with a name's last address. Looking up the name `hangs` blocks
    without ever resolving.
    """
    names: dict[str, list[str]] = {}
    is_over = threading.Event()

    def look_up(host: str) -> list[str]:
        if host == "hangs":
            is_over.wait()
        if host not in names:
            raise socket.gaierror("no such name")
        return names[host]

    monkeypatch.setattr(rotation, "look_up", look_up)
    monkeypatch.setattr("random.shuffle", lambda _: None)
    yield names
    is_over.set()


@pytest.fixture
def short_attempts(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pacing, "ATTEMPT_SECONDS", 0.2)


@pytest.mark.usefixtures("short_attempts")
def test_unresponsive_address_fails_over_to_next_address(
    caller: Caller, dns: dict[str, list[str]], caplog: pytest.LogCaptureFixture
) -> None:
    dns["members"] = ["127.0.0.2", "127.0.0.3"]
    with serving("127.0.0.2") as port, socket.create_server(("127.0.0.3", port)):
        caller.connect(f"members:{port}")
        assert caller.get() == f"127.0.0.2 members:{port}"
    assert f"failing over to members:{port} (127.0.0.2)" in caplog.text


def test_failure_triggers_new_dns_lookup(
    caller: Caller, dns: dict[str, list[str]], monkeypatch: pytest.MonkeyPatch
) -> None:
    def look_up_and_change(host: str) -> list[str]:
        found, dns[host] = dns[host], ["127.0.0.4"]
        return found

    dns["members"] = ["127.0.0.2", "127.0.0.3"]
    monkeypatch.setattr(rotation, "look_up", look_up_and_change)
    with serving("127.0.0.4") as port:
        caller.connect(f"members:{port}")
        assert caller.get() == f"127.0.0.4 members:{port}"
    endpoints = caller.client._channel.transport.endpoints.listed()
    assert [endpoint.ip for endpoint in endpoints] == ["127.0.0.4"]


def test_failed_lookup_keeps_known_addresses(
    caller: Caller, dns: dict[str, list[str]], monkeypatch: pytest.MonkeyPatch
) -> None:
    def look_up_once(host: str) -> list[str]:
        if host not in dns:
            raise socket.gaierror("the resolver is down")
        return dns.pop(host)

    dns["members"] = ["127.0.0.2", "127.0.0.3", "127.0.0.4"]
    monkeypatch.setattr(rotation, "look_up", look_up_once)
    monkeypatch.setattr(rotation, "LOOKUP_INTERVAL_SECONDS", 0)
    with serving("127.0.0.3") as port:
        caller.connect(f"members:{port}")
        assert caller.get() == f"127.0.0.3 members:{port}"


@pytest.mark.usefixtures("short_attempts")
def test_unresolvable_hosts_do_not_block_other_endpoints(
    caller: Caller, dns: dict[str, list[str]]
) -> None:
    dns["members"] = ["127.0.0.2"]
    with serving("127.0.0.2") as port:
        caller.connect(f"hangs:{port},unknown:{port},members:{port}")
        assert caller.get() == f"127.0.0.2 members:{port}"


@pytest.mark.parametrize("ip", ["127.0.0.1", "::1"])
def test_localhost_connects_over_ipv4_or_ipv6(
    ip: str, caller: Caller, dns: dict[str, list[str]], caplog: pytest.LogCaptureFixture
) -> None:
    dns["localhost"] = ["::1", "127.0.0.1"]
    with ExitStack() as stack:
        try:
            port = stack.enter_context(serving(ip))
        except OSError:
            pytest.skip(f"this machine lacks the address {ip}")
        caller.connect(f"localhost:{port}")
        assert caller.get() == f"{ip} localhost:{port}"
    assert not caplog.text


def test_reconnect_window_widens_when_handshake_is_slow_to_fail(
    caller: Caller, monkeypatch: pytest.MonkeyPatch
) -> None:
    class Retried(Exception):
        pass

    def retry_delay() -> float:
        raise Retried

    with serving("127.0.0.1", handler=ShedsHandshakes) as port:
        caller.connect(f"https://127.0.0.1:{port}")
        measured = caller.client._channel.transport.pacing
        monkeypatch.setattr(measured, "retry_delay", retry_delay)
        with pytest.raises(Retried):
            caller.get()
    assert measured.window >= 2
