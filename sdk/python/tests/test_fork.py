"""Tests servers that fork after loading the app, while the master keeps its locks."""

import json
import os
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from urllib.request import urlopen

import pytest
from waiting import TIMEOUT, eventually

from quorate_client import Quorate
from quorate_client.testing import Member

REQUESTS = 16
UWSGI = (
    "uwsgi",
    "--master",
    "--processes=2",
    "--enable-threads",
    "--die-on-term",
    "--need-app",
    "--http-socket=fd://SOCKET",
)


@pytest.mark.parametrize("worker_class", ["gthread", "gevent"])
def test_preloaded_gunicorn_workers_do_not_inherit_locks(
    q: Quorate, worker_class: str, tmp_path: Path
) -> None:
    q.publish("shop/prod", {"size": 1})
    config = tmp_path / "gunicorn.conf.py"
    patch = "from gevent import monkey; monkey.patch_all()"
    config.write_text(patch if worker_class == "gevent" else "")
    with serving(
        sys.executable,
        "-m",
        "gunicorn",
        "--preload",
        "--workers=2",
        "--timeout=0",
        "--no-control-socket",
        f"--config={config}",
        f"--worker-class={worker_class}",
        "--bind=fd://SOCKET",
        "preloaded_app:app",
    ) as url:
        responses = check_locks(q, url)
        assert all(response["lost"] for response in responses)
        assert q.election("master").leader()
        check_settings(q, url, processes=3)


def test_uwsgi_workers_with_fork_hooks_do_not_inherit_locks(q: Quorate) -> None:
    q.publish("shop/prod", {"size": 1})
    with serving(
        *UWSGI, "--py-call-uwsgi-fork-hooks", "--module=preloaded_app:app"
    ) as url:
        responses = check_locks(q, url)
        assert all(response["lost"] for response in responses)
        assert q.election("master").leader()
        check_settings(q, url, processes=3)


def test_uwsgi_needs_no_fork_hooks_when_master_has_no_threads(q: Quorate) -> None:
    with serving(*UWSGI, "--module=uwsgi_app:app") as url:
        check_locks(q, url)


def test_forked_child_can_reuse_lock_object_from_inherited_block(q: Quorate) -> None:
    program = Path(__file__).with_name("forked_block.py")
    subprocess.run([sys.executable, program], check=True, timeout=TIMEOUT)


def test_dead_asyncio_waiter_leaves_the_queue_while_its_forked_child_runs(
    q: Quorate, quorate_member: Member
) -> None:
    def waiters() -> object:
        return q.request("GET", "locks/job").json()["waiting"]

    command = [sys.executable, str(Path(__file__).with_name("forking_waiter.py"))]
    pipe = subprocess.PIPE
    with q.lock("job"), subprocess.Popen(command, stdin=pipe, stdout=pipe) as parent:
        try:
            eventually(waiters)
            quorate_member.lose_lock(q, "signal")
            assert parent.stdout and parent.stdout.readline() == b"forked\n"
        finally:
            parent.kill()
        eventually(lambda: not waiters())


@contextmanager
def serving(*command: str) -> Iterator[str]:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        descriptor = listener.fileno()
        with subprocess.Popen(
            [part.replace("SOCKET", str(descriptor)) for part in command],
            cwd=Path(__file__).parent,
            pass_fds=[descriptor],
            start_new_session=True,
        ) as server:
            try:
                port = listener.getsockname()[1]
                listener.close()  # Fail fast if the server exits.
                yield f"http://127.0.0.1:{port}"
            finally:
                os.killpg(server.pid, signal.SIGKILL)


def check_locks(q: Quorate, url: str) -> list[Any]:
    """Check that the workers exclude each other, and return their responses."""
    with ThreadPoolExecutor(4) as pool:
        responses = list(pool.map(get, [url] * REQUESTS))
    assert len({response["token"] for response in responses}) == REQUESTS
    assert q.counter("requests").get() == REQUESTS
    return responses


def check_settings(q: Quorate, url: str, processes: int) -> None:
    def reported_versions() -> list[int]:
        clients = q.request("GET", "configs/shop/prod/clients").json()["items"]
        return [client["version"] for client in clients]

    q.publish("shop/prod", {"size": 2})
    eventually(lambda: reported_versions() == [2] * processes)
    eventually(lambda: get(url)["version"] == 2)


def get(url: str) -> Any:
    with urlopen(url, timeout=TIMEOUT) as response:
        return json.load(response)
