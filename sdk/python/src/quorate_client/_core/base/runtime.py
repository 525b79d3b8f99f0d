"""Defines what the protocol needs from threads or asyncio.

The protocol is written once, as coroutines that only ever await a `Runtime`. Both
runtimes run one coroutine at a time and only switch at an `await`, so the protocol code
doesn't need any locks.
"""

import os
import socket
import ssl
import sys
import time
from collections.abc import Callable, Coroutine, Mapping
from contextlib import suppress
from contextvars import ContextVar
from math import inf
from typing import Any, Protocol

from .endpoints import Endpoint

OnConnected = Callable[[float], None]
"""A callback that receives a new connection's TCP and TLS setup time in seconds."""

IDLE_CONNECTION_SECONDS = 50.0
"""Members and proxies may close connections that are idle for longer than this."""

LONGEST_TIMER_SECONDS = 24 * 24 * 60 * 60.0
"""Sockets and some platforms' locks reject timeouts of 2**31 milliseconds or more."""

is_background = ContextVar("is_background", default=False)
"""True during the client's own background work, and False in application calls."""


def clock() -> float:
    """Return monotonic time in seconds, including any time the machine was asleep."""
    if sys.platform == "linux":
        return time.clock_gettime(time.CLOCK_BOOTTIME)
    if sys.platform == "darwin":
        # On macOS, this clock keeps running during sleep, unlike `time.monotonic`.
        return time.clock_gettime(time.CLOCK_MONOTONIC)
    return time.monotonic()


def disown_socket(descriptor: int) -> None:
    """Replace an inherited socket with a dead one so that a forked child can't read it.

    This also ensures that the connection really closes when the parent closes it or
    dies.
    """
    with suppress(OSError), socket.socket() as dead:
        os.dup2(dead.fileno(), descriptor, inheritable=False)


class Waiter(Protocol):
    """A single wait by a single task."""

    def wake(self) -> None: ...

    async def wait(self, timeout: float | None) -> None: ...


class Task(Protocol):
    """A coroutine running in the background."""

    done: Event

    def cancel(self) -> None:
        """Raise `asyncio.CancelledError` at the point where the coroutine is
        waiting.
        """


class Broken(Exception):
    """An exchange failed.

    This is a separate type because the application's signal handlers can raise
    `OSError` too (usually `TimeoutError`), and those errors must propagate to the
    application.
    """

    def __init__(self, error: OSError) -> None:
        self.error = error


class HandshakeClosed(ConnectionError):
    """The peer accepted the connection but closed it during the TLS handshake."""

    CAUSES = (
        ConnectionResetError,
        BrokenPipeError,
        ssl.SSLEOFError,
        ssl.SSLZeroReturnError,
    )

    def __init__(self, seconds: float) -> None:
        super().__init__("the connection was closed during the TLS handshake")
        self.seconds = seconds


class Exchange(Protocol):
    """A single HTTP request and its response. Its methods raise `Broken` on failure.

    A proxy may close an idle connection just as we reuse it. That isn't the member's
    fault, so `send` retries on a new connection.

    A request that isn't safe to repeat sets `respond_by`. In that case `timeout` only
    covers connection setup, since giving up on a slow response would fail the whole
    call. The same goes for a long exchange that sets `waits_forever`.
    """

    respond_by: float | None
    waits_forever: bool
    timeout: float

    @property
    def may_be_sent(self) -> bool: ...

    @property
    def was_repeated(self) -> bool: ...

    async def send(
        self, method: str, path: str, headers: Mapping[str, str], body: bytes | None
    ) -> tuple[int, dict[str, str]]:
        """Send the request and return the status and headers, with lowercase names."""

    async def read(self) -> bytes:
        """Read the entire response body."""

    async def read_chunk(self) -> bytes:
        """Read the next chunk of the body, which is empty at the end of the
        response.
        """

    def abort(self) -> None:
        """Make the other methods fail. This can be called from any task."""

    def close(self) -> None:
        """Release the connection."""


class Runtime(Protocol):
    """Provides the tasks, waits, and HTTP requests that the protocol runs on."""

    on_connected: OnConnected
    # Whether `call` runs application code in an asyncio task, which can be canceled.
    # Threads can't be stopped.
    can_cancel_calls: bool

    def waiter(self) -> Waiter: ...

    def spawn(self, coroutine: Coroutine[Any, Any, object]) -> Task: ...

    def exchange(
        self, endpoint: Endpoint, timeout: float, *, is_long: bool
    ) -> Exchange:
        """Create an exchange that times out after `timeout` seconds of inactivity.

        Only long exchanges have to support `abort`. They use a separate pool so that
        they don't take connections away from keepalives.
        """

    def disconnect(self, endpoint: Endpoint) -> None:
        """Close the connections to an endpoint that has no open exchanges."""

    def follow_fork(self) -> None:
        """Reset the state if we're in a forked child. The caller doesn't need the
        lock.
        """

    def check_may_block(self) -> None:
        """Raise `RuntimeError` if waiting for other clients would block an event
        loop.
        """

    def check_callable(self, function: object) -> None:
        """Raise `TypeError` if `call` can't run the function."""

    async def call(self, function: Callable[..., Any], *arguments: object) -> Any:
        """Run one of the application's functions."""

    async def offload[T](self, function: Callable[..., T], *arguments: object) -> T:
        """Run a function that blocks on the disk or DNS without stalling keepalives."""

    async def close(self) -> None:
        """Close all idle connections."""


class Event:
    """A flag that coroutines can wait for."""

    def __init__(self, runtime: Runtime) -> None:
        self.is_set = False
        self._runtime = runtime
        self._waiters: dict[Waiter, None] = {}

    def set(self) -> None:
        self.is_set = True
        self.notify()

    def clear(self) -> None:
        self.is_set = False

    def notify(self) -> None:
        """Make every pending `wait_for` check its condition again."""
        for waiter in self._waiters:
            waiter.wake()

    async def wait(self, deadline: float = inf) -> bool:
        return await self.wait_for(lambda: self.is_set, deadline)

    async def wait_for(
        self, condition: Callable[[], object], deadline: float = inf
    ) -> bool:
        """Wait until `condition` is true, or return False if the deadline passes
        first.
        """
        while not condition():
            remaining = deadline - clock()
            if remaining <= 0:
                return False
            waiter = self._runtime.waiter()
            self._waiters[waiter] = None
            try:
                timeout = min(remaining, LONGEST_TIMER_SECONDS)
                await waiter.wait(None if remaining == inf else timeout)
            finally:
                del self._waiters[waiter]
        return True


async def sleep(runtime: Runtime, seconds: float) -> None:
    await Event(runtime).wait(clock() + seconds)
