"""Tests a proxy that closes an idle connection just as the next request arrives."""

import asyncio
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from quorate_client import AsyncQuorate, Quorate


class ClosesAtTheSecondRequest(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def handle(self) -> None:
        self.handle_one_request()
        self.rfile.readline()

    def do_GET(self) -> None:
        self.send_response(204)
        self.send_header("revision", "1")
        self.end_headers()


@pytest.fixture
def endpoint() -> Iterator[str]:
    with ThreadingHTTPServer(("127.0.0.1", 0), ClosesAtTheSecondRequest) as proxy:
        threading.Thread(target=proxy.serve_forever, args=[0.01]).start()
        yield f"127.0.0.1:{proxy.server_port}"
        proxy.shutdown()


def test_sync_client_replaces_closed_connection_without_failing_over(
    endpoint: str, caplog: pytest.LogCaptureFixture
) -> None:
    with Quorate(endpoint) as q:
        for _ in range(3):
            assert q.request("GET", "x").status == 204
    assert "failing over" not in caplog.text


def test_async_client_replaces_closed_connection_without_failing_over(
    endpoint: str, caplog: pytest.LogCaptureFixture
) -> None:
    async def main() -> None:
        async with AsyncQuorate(endpoint) as q:
            for _ in range(3):
                assert (await q.request("GET", "x")).status == 204

    asyncio.run(main())
    assert "failing over" not in caplog.text
