"""Runs a real, disposable Quorate member for testing your service.

The `quorate_member` and `quorate` pytest fixtures are available without any setup:

    def test_job_stops_when_lock_is_lost(quorate_member, quorate):
        held = quorate.lock("job").acquire()
        quorate_member.lose_lock(quorate, "job")
        assert held.lost.wait(30)
"""

import os
import subprocess
import threading
from collections.abc import Mapping
from contextlib import suppress
from datetime import UTC, datetime
from importlib import metadata
from typing import Any

from ._core.base.endpoints import segment
from .async_client import AsyncQuorate
from .client import Quorate
from .errors import Problem

__all__ = ["Member"]

# This is generous so that a slow machine or a breakpoint doesn't fail a test.
_TIMEOUT_SECONDS = 120


class Member:
    """A member that starts with no data and listens on a free port on 127.0.0.1.

    It stops and deletes its data when you close it or your process exits. All of its
    methods are ordinary blocking calls, even if you pass them an `AsyncQuorate`.

    Attributes:
        url: The member's endpoint.
        namespace: The default namespace for `client` and `async_client`. The pytest
            fixture changes it for each test.
    """

    def __init__(self, program: str | os.PathLike[str] | None = None) -> None:
        """Start a member and wait until it's ready.

        The binary is `program` if you pass one, or else the one named by the
        `QUORATE_PROGRAM` environment variable. Without either, it comes from the
        server's wheel if that's installed, and from the `PATH` otherwise.

        Raises:
            RuntimeError: The binary wasn't found or failed to start.
        """
        program = program or os.environ.get("QUORATE_PROGRAM") or _default_program()
        try:
            self._process = subprocess.Popen(
                [program, "test-member"],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=subprocess.PIPE,
                bufsize=0,
            )
        except OSError as error:
            raise RuntimeError(
                f"failed to run {program}: {error.strerror}. Install the server's "
                "wheel from the release files (see the install guide, "
                "docs/install.md), add the quorate binary to PATH, or set "
                "QUORATE_PROGRAM to its location"
            ) from None
        self._sending = threading.Lock()
        self._is_in_outage = False
        self.namespace = "default"
        try:
            self.url = self._read_reply()
        except BaseException:
            self.close()
            raise

    def client(self, **options: Any) -> Quorate:
        """Return a new client for this member, which you're responsible for closing.

        It takes the same options as `Quorate`, but ignores the `QUORATE_*` environment
        variables, and its `ttl` and `timeout` default to two minutes.
        """
        return _Client(**self._defaults() | options)

    def async_client(self, **options: Any) -> AsyncQuorate:
        """Like `client`, but for asyncio."""
        return _AsyncClient(**self._defaults() | options)

    def lose_lock(self, client: Quorate | AsyncQuorate, name: str) -> None:
        """Take a lock in `client`'s namespace away from its holder.

        The holder finds out shortly afterward, so wait for its `lost` event.

        Raises:
            LookupError: The lock isn't held.
        """
        path = f"locks/{segment(name)}"
        with self._client_beside(client) as q:
            holder = q.request("GET", path).json().get("holder")
            if not holder:
                raise LookupError(f"lock {name!r} is not held in this namespace")
            q.request("DELETE", f"{path}/claims/{holder['id']}?force=true")

    def lose_leadership(self, client: Quorate | AsyncQuorate, name: str) -> None:
        """Depose the leader of an election in `client`'s namespace.

        Raises:
            LookupError: The election has no leader.
        """
        path = f"elections/{segment(name)}"
        with self._client_beside(client) as q:
            leader = q.request("GET", path).json().get("leader")
            if not leader:
                raise LookupError(f"election {name!r} has no leader in this namespace")
            q.request("DELETE", f"{path}/candidates/{leader['id']}")

    def fire_tick(
        self, client: Quorate | AsyncQuorate, name: str, due: datetime | None = None
    ) -> None:
        """Fire a schedule in `client`'s namespace, without waiting for its handler.

        The tick is delivered immediately. `due` is the time that the handler sees, and
        defaults to now.

        Raises:
            LookupError: The schedule doesn't exist.
            ValueError: `due` has no time zone.
        """
        due = due or datetime.now(UTC)
        if due.utcoffset() is None:
            raise ValueError(f"due must have a time zone, but got {due}")
        tick = due.astimezone(UTC).strftime("%Y-%m-%dT%H:%M:%S.000Z")
        with self._client_beside(client) as q:
            try:
                q.request("GET", f"schedules/{segment(name)}")
            except Problem as problem:
                if problem.status == 404:
                    raise LookupError(
                        f"schedule {name!r} does not exist in this namespace"
                    ) from None
                raise
            q.queue(name).send(tick)

    def start_outage(self) -> None:
        """Cut every client off from the member until you call `end_outage`.

        In the meantime, the methods that take a client raise `RuntimeError`.
        """
        self._send("start-outage")
        self._is_in_outage = True

    def end_outage(self) -> None:
        """Let clients reach the member again, at the same URL and with its data."""
        self._send("end-outage")
        self._is_in_outage = False

    def close(self) -> None:
        """Stop the member and delete its data."""
        if self._process.returncode is None:
            # Closing stdin isn't enough if a forked process has inherited the pipe.
            self._process.communicate(b"stop\n")

    def __enter__(self) -> Member:
        return self

    def __exit__(self, *error: object) -> None:
        self.close()

    def _defaults(self) -> dict[str, Any]:
        return {
            "endpoints": self.url,
            "namespace": self.namespace,
            "ttl": _TIMEOUT_SECONDS,
            "timeout": _TIMEOUT_SECONDS,
        }

    def _client_beside(self, client: Quorate | AsyncQuorate) -> Quorate:
        if self._is_in_outage:
            raise RuntimeError(
                "can't reach the member during an outage; call end_outage first"
            )
        # We can't send requests through `client` itself, since it may belong to an
        # event loop on another thread, as it does under FastAPI's test client.
        options = client._channel.options
        return self.client(namespace=options.namespace, timeout=options.timeout)

    def _send(self, command: str) -> None:
        assert self._process.stdin
        with self._sending:
            # If the member has exited, reading the reply will tell us why.
            with suppress(BrokenPipeError):
                self._process.stdin.write(f"{command}\n".encode())
            self._read_reply()

    def _read_reply(self) -> str:
        assert self._process.stdout and self._process.stderr
        if reply := self._process.stdout.readline():
            return reply.decode().strip()
        reason = self._process.stderr.read().decode(errors="replace").strip()
        raise RuntimeError(f"the test member exited: {reason}")


class _Client(Quorate):
    @property
    def _environment(self) -> Mapping[str, str]:
        return {}


class _AsyncClient(AsyncQuorate):
    @property
    def _environment(self) -> Mapping[str, str]:
        return {}


def _default_program() -> str:
    # The wheel's file list leads to the scripts directory, which isn't on the PATH
    # unless the virtual environment is activated. `pip install --target` moves the
    # scripts to bin/ without updating that list.
    with suppress(metadata.PackageNotFoundError):
        wheel = metadata.distribution("quorate-server")
        listed = [str(file) for file in wheel.files or [] if file.name == "quorate"]
        for name in [*listed, "bin/quorate"]:
            if os.path.isfile(path := str(wheel.locate_file(name))):
                return path
    return "quorate"
