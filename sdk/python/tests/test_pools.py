"""Tests that failing over doesn't leak connections."""

import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
from waiting import eventually

from quorate_client import Quorate
from quorate_client._core.base import thread_runtime


@contextmanager
def serving(handler: type[BaseHTTPRequestHandler]) -> Iterator[str]:
    with ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        threading.Thread(target=server.serve_forever, args=[0.01]).start()
        try:
            yield f"127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


def test_idle_connection_to_former_endpoint_expires(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    handlers: list[BaseHTTPRequestHandler] = []

    class FailsOnce(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_GET(self) -> None:
            handlers.append(self)
            self.send_response(502 if len(handlers) == 1 else 204)
            self.send_header("revision", "1")
            self.send_header("content-length", "0")
            self.end_headers()

    with serving(FailsOnce) as a, serving(FailsOnce) as b, Quorate([a, b]) as q:
        assert q.request("GET", "x").status == 204
        monkeypatch.setattr(thread_runtime, "IDLE_CONNECTION_SECONDS", 0)
        assert q.request("GET", "x").status == 204
        eventually(lambda: handlers[0].rfile.closed)
