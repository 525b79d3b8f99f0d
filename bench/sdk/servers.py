"""Provide shared benchmark helpers, and run a Redis server that syncs every write."""

import json
import socket
from contextlib import contextmanager
from pathlib import Path

from quorate_harness import Failure, Process, eventually, reserve_port

HERE = Path(__file__).parent
TIMEOUT = 60


def java(*arguments):
    target = HERE / "java/target"
    classpath = f"{target / 'classes'}:{(target / 'classpath').read_text()}"
    quiet = "-Dorg.slf4j.simpleLogger.defaultLogLevel=error"
    return ["java", quiet, "-cp", classpath, *arguments]


def post(member, path, body):
    return call(member, "POST", path, body)


def call(member, method, path, body=None):
    """Send a request to a member, and return its JSON response, if any."""
    status, response = member.fetch(method, path, body, timeout=TIMEOUT)
    if status not in range(200, 300):
        raise Failure(f"{method} {path}: {status} {response}")
    return json.loads(response or "null")


def redis(folder):
    port = reserve_port()
    (folder / "redis.conf").write_text(
        f'bind 127.0.0.1\nport {port}\nappendonly yes\nappendfsync always\nsave ""\n'
    )
    return serve(["redis-server", "redis.conf"], port, folder)


@contextmanager
def serve(command, port, folder):
    """Run a server, and yield its address once it's listening."""

    def is_listening():
        server.assert_running()
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    with Process(command, folder / f"{port}.log", cwd=folder) as server:
        eventually(is_listening, command[0])
        yield f"127.0.0.1:{port}"
