"""Tests that tokens and passwords are trimmed and never leak into errors or logs."""

import json
import logging
import traceback
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread

import pytest
from waiting import eventually

from quorate_client import Closed, Quorate

SECRET = "hunter2"

logins: list[str] = []


class Echo(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.respond(self.headers["authorization"])

    def do_POST(self) -> None:
        login = json.loads(self.rfile.read(int(self.headers["content-length"])))
        logins.append(login["name"])
        if login["name"] == "behind-proxy":
            self.respond({"status": "maintenance"})
        else:
            self.respond({"token": login["password"].encode().hex()})

    def respond(self, document: object) -> None:
        self.send_response(200)
        self.send_header("revision", "1")
        self.end_headers()
        self.wfile.write(json.dumps(document).encode())


@pytest.fixture(scope="module")
def url() -> Iterator[str]:
    with ThreadingHTTPServer(("127.0.0.1", 0), Echo) as server:
        Thread(target=server.serve_forever, args=[0.01]).start()
        yield f"127.0.0.1:{server.server_port}"
        server.shutdown()


@pytest.fixture(params=["option", "variable", "function"])
def with_token(
    request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch, url: str
) -> Callable[[str], Quorate]:
    def create(token: str) -> Quorate:
        if request.param == "variable":
            monkeypatch.setenv("QUORATE_TOKEN", token)
            return Quorate(url)
        return Quorate(url, token=token if request.param == "option" else lambda: token)

    return create


def test_token_is_trimmed(with_token: Callable[[str], Quorate]) -> None:
    with with_token(f" \t{SECRET} \r\n") as q:
        assert q.request("GET", "me").json() == f"Bearer {SECRET}"
        assert SECRET not in repr([q, vars(q), q._channel.options])


@pytest.mark.parametrize("character", ["\n", "\r\n ", "\x7f", "é", "€"])
def test_malformed_token_is_rejected_without_appearing_in_error(
    with_token: Callable[[str], Quorate],
    character: str,
    caplog: pytest.LogCaptureFixture,
) -> None:
    caplog.set_level(logging.DEBUG)
    with (
        pytest.raises(ValueError, match="HTTP header") as caught,
        with_token(SECRET + character + SECRET) as q,
    ):
        q.request("GET", "me")
    trace = "".join(traceback.format_exception(caught.value))
    assert SECRET not in trace + repr(caught.value) + caplog.text


def test_login_without_a_token_is_retried(url: str) -> None:
    states: list[str] = []
    q = Quorate(url, user="behind-proxy", password=SECRET, on_state=states.append)
    with ThreadPoolExecutor() as pool, q:
        call = pool.submit(q.request, "GET", "me")
        eventually(lambda: logins.count("behind-proxy") > 1)
    assert isinstance(call.exception(), Closed)
    assert "connected" not in states


def test_password_loses_only_trailing_line_breaks(url: str) -> None:
    password = f"\n {SECRET}é\t "
    with Quorate(url, user="ann", password=password + "\r\n\n") as q:
        assert q.request("GET", "me").json() == f"Bearer {password.encode().hex()}"
        assert SECRET not in repr([q, vars(q), q._channel.options])
