"""gunicorn with `--preload`: the master keeps its locks, and the workers work."""

import json
import socket
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any
from urllib.request import urlopen

import pytest

from quorate_client import Quorate


@pytest.mark.parametrize("worker_class", ["gthread", "gevent"])
def test_gunicorn_with_preload(q: Quorate, worker_class: str, tmp_path: Path) -> None:
    q.publish("shop/prod", {"size": 1})
    config = tmp_path / "gunicorn.conf.py"
    patch = "from gevent import monkey; monkey.patch_all()"
    config.write_text(patch if worker_class == "gevent" else "")
    with socket.create_server(("127.0.0.1", 0)) as listener:
        command = [
            sys.executable,
            "-m",
            "gunicorn",
            "--preload",
            "--workers=2",
            "--timeout=0",
            "--no-control-socket",
            f"--config={config}",
            f"--worker-class={worker_class}",
            f"--bind=fd://{listener.fileno()}",
            "preloaded_app:app",
        ]
        with subprocess.Popen(
            command, cwd=Path(__file__).parent, pass_fds=[listener.fileno()]
        ) as server:
            try:
                check_service(q, f"http://127.0.0.1:{listener.getsockname()[1]}")
            finally:
                server.terminate()


def check_service(q: Quorate, url: str) -> None:
    with ThreadPoolExecutor(6) as pool:
        responses = list(pool.map(get, [url] * 30))
    assert len({response["token"] for response in responses}) == 30
    assert all(response["lost"] for response in responses)

    q.publish("shop/prod", {"size": 2})
    deadline = time.monotonic() + 180
    while reported_versions(q) != [2, 2, 2]:
        assert time.monotonic() < deadline, reported_versions(q)
        time.sleep(0.1)
    assert get(url)["version"] == 2
    assert q.request("GET", "locks/master").json()["state"] == "held"


def reported_versions(q: Quorate) -> list[int]:
    clients = q.request("GET", "configs/shop/prod/clients").json()["items"]
    return [client["version"] for client in clients]


def get(url: str) -> Any:
    with urlopen(url, timeout=180) as response:
        return json.load(response)
