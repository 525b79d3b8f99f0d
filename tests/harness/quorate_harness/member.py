"""Manage one Quorate or etcd process, which keeps its ports and data on restart."""

import signal
import time
from collections.abc import Sequence
from contextlib import contextmanager
from dataclasses import dataclass

from .network import fetch
from .process import Process
from .waiting import eventually


@dataclass
class Address:
    """A member's address. As with `init`, clients use `port` and peers use `port` +
    1.
    """

    host: str
    port: int
    # The host that the peer listener binds to and the name that peers dial, if they
    # differ from `host`.
    peer_host: str | None = None
    peer_name: str | None = None
    # A command to put in front of the binary, for example to enter a network namespace.
    prefix: Sequence[str] = ()


class Member:
    """A member of a `Cluster`. A test can add to `flags` before starting the member."""

    def __init__(self, cluster, name, address):
        self._cluster = cluster
        self.name = name
        self.address = address
        self.port = address.port
        self.url = f"{'https' if cluster.tls else 'http'}://{address.host}:{self.port}"
        self.data_dir = cluster.directory / name / "data"
        self.log = cluster.logs / f"{name}.log"
        self.flags = []
        self.process = None
        self.thawed_at = None
        self.is_running = False
        self._is_ending = False

    def start(self, *flags):
        """Start or thaw the member. Any extra flags apply to this start only.

        This doesn't wait, because the member won't be ready until a quorum is up.
        """
        if self._is_ending:
            self.kill()
        if self.process:
            self.thaw()
            return
        cluster = self._cluster
        command = [*self.address.prefix, cluster.program, *self.flags, *flags]
        options = {"cwd": cluster.directory, "env": cluster.env}
        self.process = Process(command, self.log, **options)
        self.is_running = True

    def stop(self):
        """Stop the member with SIGTERM, and raise `Failure` unless it exits cleanly."""
        process = self.process
        if not process:
            return
        status = process.stop()
        self.kill()
        # etcd raises the signal again after it shuts down.
        if status != 0 and not (status == -signal.SIGTERM and self._cluster.is_etcd()):
            raise process.failure()

    def kill(self):
        if self.process:
            self.process.end()
        self.process = None
        self.is_running = False
        self._is_ending = False

    def restart(self):
        """Restart the member and wait until it's ready."""
        self.stop()
        self.start()
        self.wait_until_ready()

    def freeze(self):
        """Suspend the process, so that connections are still accepted but never
        answered.
        """
        self.signal(signal.SIGSTOP)

    def thaw(self):
        self.signal(signal.SIGCONT)

    def signal(self, number):
        """Send SIGTERM, SIGKILL, SIGSTOP, or SIGCONT. `start` undoes the first three.

        This doesn't wait for the process to exit, so a benchmark can take measurements
        in the meantime.
        """
        self.process.signal_group(number)
        self.is_running = number == signal.SIGCONT
        if self.is_running:
            self.thawed_at = time.monotonic()
        self._is_ending = number in (signal.SIGTERM, signal.SIGKILL)

    @contextmanager
    def frozen(self):
        self.freeze()
        try:
            yield
        finally:
            self.thaw()

    def wait_until_ready(self):
        eventually(self.is_ready, f"{self.name} to be ready; its log is {self.log}")

    def is_ready(self):
        """Return whether the member has a quorum, or raise `Failure` if it has
        exited.
        """
        self.process.assert_running()
        status, _ = self.fetch("GET", "/readyz")
        if status == 404:  # Older versions of etcd.
            status, _ = self.fetch("GET", "/health")
        return status == 200

    def is_leader(self):
        # We read the metrics because, unlike the status, they don't require
        # credentials.
        status, metrics = self.fetch("GET", "/metrics")
        return status == 200 and b"\netcd_server_is_leader 1" in metrics

    def fetch(self, method, path, body=None, headers=None, timeout=10):
        """Send one request to this member. See the `fetch` function for details."""
        return fetch(method, self.url + path, body, headers, self._cluster.tls, timeout)
