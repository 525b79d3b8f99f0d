"""Tests non-repeatable writes under faults that the shared scenarios can't inject."""

import asyncio
import socket
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer
from queue import SimpleQueue

import pytest
from waiting import TIMEOUT

from quorate_client import AsyncQuorate, Quorate, Unavailable

connections = SimpleQueue[socket.socket]()


class Deletes(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_DELETE(self) -> None:
        connections.put(self.connection)
        self.send_response(204)
        self.send_header("revision", "1")
        self.end_headers()


@pytest.fixture
def endpoint() -> Iterator[str]:
    with HTTPServer(("127.0.0.1", 0), Deletes) as proxy:
        threading.Thread(target=proxy.serve_forever, args=[0.01]).start()
        yield f"127.0.0.1:{proxy.server_port}"
        proxy.shutdown()


def test_write_succeeds_when_event_loop_has_not_noticed_closed_connection(
    endpoint: str,
) -> None:
    async def main() -> None:
        async with AsyncQuorate(endpoint, timeout=TIMEOUT) as q:
            for _ in range(3):
                await q.kv.delete("x")
                connections.get().shutdown(socket.SHUT_RDWR)

    asyncio.run(main())


def test_handshake_timeout_does_not_report_unknown_outcome() -> None:
    async def put(url: str) -> None:
        async with AsyncQuorate(url, timeout=0.3) as q:
            await q.kv.put("x", "a")

    with socket.create_server(("127.0.0.1", 0)) as silent:
        url = f"https://127.0.0.1:{silent.getsockname()[1]}"
        with pytest.raises(Unavailable) as with_threads, Quorate(url, timeout=0.3) as q:
            q.kv.put("x", "a")
        with pytest.raises(Unavailable) as with_asyncio:
            asyncio.run(put(url))
    assert not with_threads.value.outcome_unknown
    assert not with_asyncio.value.outcome_unknown
