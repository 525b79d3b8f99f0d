"""What the protocol needs from threads or from asyncio.

The protocol is written once, as coroutines that await only a `Runtime`. In both
runtimes, one of them runs at a time, and others get to run only at an `await`. So
the protocol needs no locks of its own.
"""

import ssl
import sys
import time
from collections.abc import Callable, Coroutine, Mapping
from contextvars import ContextVar
from math import inf
from typing import Any, Protocol, TypeVar

from .endpoints import Endpoint

T = TypeVar("T")

OnConnected = Callable[[float], None]
"""Gets the seconds that a new connection took for TCP and TLS."""

IDLE_CONNECTION_SECONDS = 50.0
"""Members and proxies may close connections that are idle for longer."""

is_background = ContextVar("is_background", default=False)
"""Whether the running code is the client's own work, and not a call of the program."""


def clock() -> float:
    """Monotonic seconds, which include the time in which the machine sleeps."""
    if sys.platform == "linux":
        return time.clock_gettime(time.CLOCK_BOOTTIME)
    if sys.platform == "darwin":
        # Unlike time.monotonic, this clock of macOS continues during sleep.
        return time.clock_gettime(time.CLOCK_MONOTONIC)
    return time.monotonic()


class Waiter(Protocol):
    """One wait of one task."""

    def wake(self) -> None: ...

    async def wait(self, timeout: float | None) -> None: ...


class Task(Protocol):
    """A coroutine in the background."""

    done: "Event"

    def cancel(self) -> None:
        """Raises `asyncio.CancelledError` where the coroutine waits."""


class Broken(Exception):
    """An exchange failed.

    It has a type of its own, because the program's signal handler may raise an
    `OSError` too, usually `TimeoutError`. That one must reach the program.
    """

    def __init__(self, error: OSError) -> None:
        self.error = error


class HandshakeClosed(ConnectionError):
    """The peer accepted the connection, and closed it during the TLS handshake."""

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
    """One HTTP request. Its methods raise `Broken`.

    A proxy may close an idle connection just when a request reuses it. That says
    nothing about the member, so `send` repeats the request on a new connection.

    A request that must not be repeated has `respond_by`. Its `timeout` then covers only
    the connection's setup, because giving up on a slow response would fail the call.
    """

    respond_by: float | None
    may_be_sent: bool
    was_repeated: bool
    timeout: float

    async def send(
        self, method: str, path: str, headers: Mapping[str, str], body: bytes | None
    ) -> tuple[int, dict[str, str]]:
        """Returns the status, and the headers with names in lower case."""

    async def read(self) -> bytes:
        """Returns the whole body."""

    async def read_chunk(self) -> bytes:
        """Returns the next part of the body, or nothing at its end."""

    def abort(self) -> None:
        """Makes the other methods fail. Any task may call it."""

    def close(self) -> None:
        """Frees the connection."""


class Runtime(Protocol):
    """Tasks, waits and HTTP."""

    on_connected: OnConnected
    # Whether `call` runs the program in an asyncio task. Nothing can stop a thread.
    can_cancel_calls: bool

    def waiter(self) -> Waiter: ...

    def spawn(self, coroutine: Coroutine[Any, Any, object]) -> Task: ...

    def exchange(
        self, endpoint: Endpoint, timeout: float, *, is_long: bool
    ) -> Exchange:
        """`timeout` limits each silence. Only a long exchange must support `abort`.

        Long exchanges have their own pool, so they take no connection of keepalives.
        """

    def disconnect(self, endpoint: Endpoint) -> None:
        """Closes the connections of an endpoint that has no open exchange."""

    def follow_fork(self) -> None:
        """Starts afresh if this process is the child of a fork. It needs no lock."""

    def check_may_block(self) -> None:
        """Raises `RuntimeError` if a wait for other clients would stop a loop."""

    def check_callable(self, function: object) -> None:
        """Raises `TypeError` if `call` cannot run this function."""

    async def call(self, function: Callable[..., Any], *arguments: object) -> Any:
        """Runs a function of the program."""

    async def offload(self, function: Callable[..., T], *arguments: object) -> T:
        """Runs a function that blocks on the disk or on DNS, so keepalives continue."""

    async def close(self) -> None:
        """Closes idle connections."""


class Event:
    """A flag for which tasks can wait."""

    def __init__(self, runtime: Runtime) -> None:
        self.is_set = False
        self._runtime = runtime
        self._waiters: dict[Waiter, None] = {}

    def set(self) -> None:
        self.is_set = True
        self.notify()

    def notify(self) -> None:
        """Lets each `wait_for` check its condition again."""
        for waiter in self._waiters:
            waiter.wake()

    async def wait(self, deadline: float = inf) -> bool:
        return await self.wait_for(lambda: self.is_set, deadline)

    async def wait_for(
        self, condition: Callable[[], object], deadline: float = inf
    ) -> bool:
        """Returns false if the deadline comes before the condition is true."""
        while not condition():
            remaining = deadline - clock()
            if remaining <= 0:
                return False
            waiter = self._runtime.waiter()
            self._waiters[waiter] = None
            try:
                await waiter.wait(None if remaining == inf else remaining)
            finally:
                del self._waiters[waiter]
        return True


async def sleep(runtime: Runtime, seconds: float) -> None:
    await Event(runtime).wait(clock() + seconds)
