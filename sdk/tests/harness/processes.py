"""Child processes, their ports, and the commands of catalogs such as drivers.json."""

import json
import os
import socket
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
_reservations = []


def reserve_port():
    """Returns a loopback port that stays free while its server restarts."""
    reservation = socket.socket()
    reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    reservation.bind(("127.0.0.1", 0))
    port = reservation.getsockname()[1]
    if sys.platform == "linux":
        # Linux lets a server listen beside this socket, but selects the port no more.
        _reservations.append(reservation)
    else:
        reservation.close()
    return port


class Process(subprocess.Popen):
    """A child in its own process group. It appends its output to the file `log`."""

    def __init__(self, command, log, **options):
        self.log = log
        with open(log, "ab") as output:
            options.setdefault("stdout", output)
            super().__init__(command, stderr=output, process_group=0, **options)
        # The guard acts when its input closes, so also if the runner is killed.
        self._guard = subprocess.Popen(
            ["sh", "-c", f"read -r _; kill -s KILL -- -{self.pid} 2>/dev/null"],
            stdin=subprocess.PIPE,
            process_group=0,
        )

    def assert_running(self):
        assert self.poll() is None, (
            f"{self.args} ended with {self.returncode}: {self.log.read_text()[-3000:]}"
        )

    def end(self):
        """Kills the process and its children, also if they are stopped."""
        self._guard.stdin.close()
        self._guard.wait()
        self.wait()


class Program:
    """An entry of `catalog`, which is "drivers", "services" or "guides"."""

    def __init__(self, catalog, name):
        entries = json.loads((ROOT / f"sdk/tests/{catalog}.json").read_text())
        self._entry = entries[name]
        self._variables = {
            "root": ROOT,
            "sdk": ROOT / "sdk",
            "tools": os.environ["QUORATE_TOOLS"],
            "target": ROOT / os.environ.get("CARGO_TARGET_DIR", "target"),
            "work": os.environ["QUORATE_SDK_WORK"],
        }
        self.name = name
        self.without = self._entry.get("without", [])

    def build(self):
        for step in self._entry.get("build", []):
            subprocess.run([self._expand(word) for word in step], check=True, cwd=ROOT)

    def start(self, log, env=None, port=None, **options):
        command = [self._expand(word, port) for word in self._entry["run"]]
        environment = os.environ | (env or {})
        for name, value in self._entry.get("env", {}).items():
            environment[name] = self._expand(value, port)
        return Process(command, log, env=environment, cwd=ROOT, **options)

    def _expand(self, word, port=None):
        for name, value in (self._variables | {"port": port}).items():
            word = word.replace("{" + name + "}", str(value))
        return word
