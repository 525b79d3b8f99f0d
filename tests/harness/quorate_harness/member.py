"""One process of Quorate or etcd, which keeps its ports and data over restarts."""

import signal
from collections.abc import Sequence
from contextlib import contextmanager
from dataclasses import dataclass

from .network import fetch
from .process import Process
from .waiting import eventually


@dataclass
class Address:
    """Where a member runs. Clients use `port` and peers the next one, as in `init`."""

    host: str
    port: int
    # Where it listens for peers, and the name that they dial, if these are not `host`.
    peer_host: str | None = None
    peer_name: str | None = None
    # The words before the program, for example to enter a network namespace.
    prefix: Sequence[str] = ()


class Member:
    """A member of a `Cluster`. A test may add to `flags` before a start."""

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
        self.is_running = False
        self._is_ending = False

    def start(self, *flags):
        """Starts the member, with more flags for this start, or thaws it.

        It does not wait, because a member is not ready before a quorum runs.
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
        """Stops the member with SIGTERM. Raises `Failure` unless it ends cleanly."""
        process = self.process
        if not process:
            return
        status = process.stop()
        self.kill()
        # After its shutdown, etcd raises the signal again.
        if status != 0 and not (status == -signal.SIGTERM and self._cluster.is_etcd()):
            raise process.failure()

    def kill(self):
        if self.process:
            self.process.end()
        self.process = None
        self.is_running = False
        self._is_ending = False

    def restart(self):
        """Stops the member, starts it, and waits until it is ready."""
        self.stop()
        self.start()
        self.wait_until_ready()

    def freeze(self):
        """Suspends the process. It still accepts connections, but never responds."""
        self.signal(signal.SIGSTOP)

    def thaw(self):
        self.signal(signal.SIGCONT)

    def signal(self, number):
        """Sends SIGTERM, SIGKILL, SIGSTOP or SIGCONT. `start` undoes the first three.

        It does not wait for an exit, so that a benchmark can measure meanwhile.
        """
        self.process.signal_group(number)
        self.is_running = number == signal.SIGCONT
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
        """Whether the member has a quorum. Raises `Failure` if it has ended."""
        self.process.assert_running()
        status, _ = self.fetch("GET", "/readyz")
        if status == 404:  # An old release of etcd.
            status, _ = self.fetch("GET", "/health")
        return status == 200

    def is_leader(self):
        # Unlike the status, the metrics need no credentials.
        status, metrics = self.fetch("GET", "/metrics")
        return status == 200 and b"\netcd_server_is_leader 1" in metrics

    def fetch(self, method, path, body=None, headers=None, timeout=10):
        """Sends one request to this member, as the function `fetch` does."""
        return fetch(method, self.url + path, body, headers, self._cluster.tls, timeout)
