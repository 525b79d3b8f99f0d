"""Tests that retrying a barrier's long poll doesn't extend the wait."""

import json
from http.server import BaseHTTPRequestHandler, HTTPServer
from threading import Thread
from urllib.parse import parse_qs, urlsplit

from quorate_client import Quorate


def test_retried_poll_only_waits_for_the_remaining_time() -> None:
    polls_ms: list[int] = []

    class FailsFirstPoll(BaseHTTPRequestHandler):
        def do_PUT(self) -> None:
            self.rfile.read(int(self.headers["content-length"]))
            self.respond(200)

        def do_GET(self) -> None:
            [wait] = parse_qs(urlsplit(self.path).query)["wait"]
            polls_ms.append(int(wait.removesuffix("ms")))
            self.respond(502 if len(polls_ms) == 1 else 200)

        def respond(self, status: int) -> None:
            self.send_response(status)
            self.send_header("revision", "1")
            self.end_headers()
            self.wfile.write(json.dumps({"open": False, "create_revision": 1}).encode())

    with HTTPServer(("127.0.0.1", 0), FailsFirstPoll) as server:
        Thread(target=server.serve_forever, args=[0.01], daemon=True).start()
        with Quorate(f"127.0.0.1:{server.server_port}") as q:
            q.barrier("x").arrive_and_wait("a", 2, round=1, wait=5)
        server.shutdown()
    assert polls_ms[1] < polls_ms[0] or polls_ms[0] == 0
