"""The runtime for threads and gevent.

Its coroutines never suspend: they block. A call therefore runs on the thread of its
caller, without an event loop or a hand-over. One lock for each client gives the
protocol the rule of asyncio, since a thread releases it only while it blocks.
"""

import inspect
import os
import socket
import ssl
import threading
from asyncio import CancelledError
from collections import defaultdict, deque
from collections.abc import AsyncGenerator, Callable, Coroutine, Generator, Mapping
from contextlib import suppress
from contextvars import Context
from http.client import HTTPConnection, HTTPException, HTTPResponse, HTTPSConnection
from typing import Any, TypeVar, cast

from .endpoints import Endpoint
from .runtime import IDLE_CONNECTION_SECONDS, Event, clock, is_background

T = TypeVar("T")
Pool = deque[tuple[float, HTTPConnection]]

JUST_USED_SECONDS = 0.001
"""A connection that has just responded needs no probe. Each system call can pass the
GIL to another thread."""

NEEDS_ASYNC = (
    "Quorate cannot run a coroutine or a generator: use AsyncQuorate with `async def`"
)


class ThreadRuntime:
    """Implements `Runtime` with threads and `http.client`."""

    def __init__(self, tls: ssl.SSLContext | None) -> None:
        self.tls = tls
        # Reentrant, because a signal handler or a finalizer may call the client.
        self.lock = threading.RLock()
        self.idle = defaultdict[tuple[Endpoint, bool], Pool](deque)
        self.exchanges: set[ThreadExchange] = set()
        self._local = threading.local()

    def run(self, coroutine: Coroutine[Any, Any, T]) -> T:
        """Runs a coroutine of the protocol on this thread."""
        lock = self.lock
        with lock:
            self._halt_if_forked(lock)
            try:
                coroutine.send(None)
            except StopIteration as end:
                return cast(T, end.value)
        raise AssertionError("the protocol awaited something outside of its runtime")

    def iterate(self, items: AsyncGenerator[T, None]) -> Generator[T, None, None]:
        try:
            while True:
                yield self.run(anext(items))
        except StopAsyncIteration:
            return
        finally:
            self.run(items.aclose())

    def waiter(self) -> "ThreadWaiter":
        return ThreadWaiter(self)

    def spawn(self, coroutine: Coroutine[Any, Any, object]) -> "ThreadTask":
        task = ThreadTask(self)

        async def main() -> None:
            self._local.task = task
            is_background.set(True)
            try:
                with suppress(CancelledError):
                    await coroutine
            finally:
                task.done.set()

        threading.Thread(
            target=Context().run, args=(self.run, main()), name="quorate", daemon=True
        ).start()
        return task

    def exchange(
        self, endpoint: Endpoint, timeout: float, *, is_long: bool
    ) -> "ThreadExchange":
        return ThreadExchange(self, endpoint, timeout, self.idle[endpoint, is_long])

    def caller(self) -> "ThreadTask":
        if not hasattr(self._local, "task"):
            self._local.task = ThreadTask(self)
        return cast(ThreadTask, self._local.task)

    def check_callable(self, function: object) -> None:
        if not callable(function):
            raise TypeError(f"{function!r} is not a function")
        if inspect.iscoroutinefunction(function):
            raise TypeError(NEEDS_ASYNC)

    async def call(self, function: Callable[..., Any], *arguments: object) -> Any:
        # A task of its own keeps cancellations out of the program's code.
        task = self.caller()
        self._local.task = ThreadTask(self)
        previous = is_background.set(False)
        try:
            result = self.unlocked(lambda: function(*arguments))
        finally:
            is_background.reset(previous)
            self._local.task = task
        if inspect.iscoroutine(result):
            result.close()
        if inspect.isawaitable(result) or isinstance(
            result, Generator | AsyncGenerator
        ):
            raise TypeError(NEEDS_ASYNC)
        return result

    async def offload(self, function: Callable[..., T], *arguments: object) -> T:
        return self.unlocked(lambda: function(*arguments))

    async def close(self) -> None:
        for connections in self.idle.values():
            while connections:
                connections.pop()[1].close()

    def unlocked(self, function: Callable[[], T]) -> T:
        lock = self.lock
        lock.release()
        try:
            return function()
        finally:
            lock.acquire()
            self._halt_if_forked(lock)

    def block(self, function: Callable[[], T], interrupt: Callable[[], None]) -> T:
        """Runs a blocking function, which a cancellation ends through `interrupt`."""
        task = self.caller()
        lock = self.lock
        task.raise_if_cancelled()
        task.interrupt = interrupt
        try:
            return function()
        finally:
            task.interrupt = None
            self._halt_if_forked(lock)
            task.raise_if_cancelled()

    def reset_after_fork(self) -> None:
        """Leaves all tasks and connections to the parent."""
        self.lock = threading.RLock()
        self.run(self.close())
        while self.exchanges:
            self.exchanges.pop().disown()

    def _halt_if_forked(self, lock: object) -> None:
        """Unlike a thread, a greenlet survives a fork, and still has the old lock.

        It must not continue the work of the parent, nor clean up after it.
        """
        if lock is not self.lock:
            threading.Event().wait()


class ThreadTask:
    def __init__(self, runtime: ThreadRuntime) -> None:
        self.done = Event(runtime)
        self.interrupt: Callable[[], None] | None = None
        self._is_cancelled = False

    def cancel(self) -> None:
        self._is_cancelled = True
        if self.interrupt:
            self.interrupt()

    def raise_if_cancelled(self) -> None:
        if self._is_cancelled:
            self._is_cancelled = False
            raise CancelledError


class ThreadWaiter:
    def __init__(self, runtime: ThreadRuntime) -> None:
        self._runtime = runtime
        self._lock = runtime.lock
        self._condition = threading.Condition(self._lock)

    def wake(self) -> None:
        # After a fork, the lock differs, and the waiter belongs to the parent.
        if self._lock is self._runtime.lock:
            self._condition.notify()

    async def wait(self, timeout: float | None) -> None:
        self._runtime.block(lambda: self._condition.wait(timeout), self.wake)


class ThreadExchange:
    def __init__(
        self, runtime: ThreadRuntime, endpoint: Endpoint, timeout: float, idle: Pool
    ) -> None:
        self.may_be_sent = False
        self._runtime = runtime
        self._endpoint = endpoint
        self._timeout = timeout
        self._idle = idle
        self._connection = self._take_connection()
        # The connection forgets its socket if the response has `Connection: close`.
        self._socket: socket.socket | None = self._connection.sock
        self._response: HTTPResponse | None = None
        self._is_complete = False
        self._is_aborted = False
        runtime.exchanges.add(self)

    async def send(
        self, method: str, path: str, headers: Mapping[str, str], body: bytes | None
    ) -> tuple[int, dict[str, str]]:
        connection = self._connection

        def round_trip() -> HTTPResponse:
            connection.request(method, self._endpoint.prefix + path, body, headers)
            return connection.getresponse()

        if not self._socket:
            self._block(connection.connect)
            self._socket = connection.sock
        elif self._socket.gettimeout() != self._timeout:
            self._socket.settimeout(self._timeout)
        self.may_be_sent = True
        response = self._response = self._block(round_trip)
        return response.status, {
            name.lower(): value for name, value in response.headers.raw_items()
        }

    async def read(self) -> bytes:
        assert self._response
        body = self._block(self._response.read)
        self._is_complete = True
        return body

    async def read_chunk(self) -> bytes:
        assert self._response
        return self._block(self._response.read1)

    def abort(self) -> None:
        self._is_aborted = True
        if self._socket:
            # Through a duplicate, which leaves the state of TLS to the reading thread.
            with (
                suppress(OSError),
                socket.fromfd(
                    self._socket.fileno(), self._socket.family, socket.SOCK_STREAM
                ) as duplicate,
            ):
                duplicate.shutdown(socket.SHUT_RDWR)

    def close(self) -> None:
        self._runtime.exchanges.discard(self)
        if self._response:
            self._response.close()
        if self._is_complete and not self._is_aborted and self._connection.sock:
            self._idle.append((clock(), self._connection))
        else:
            self._connection.close()

    def disown(self) -> None:
        """Swaps the socket for a dead one, so the child of a fork cannot read from it.

        The member then also notices the parent's death while the child lives on.
        """
        inherited = self._socket or self._connection.sock
        if inherited:
            with suppress(OSError), socket.socket() as dead:
                os.dup2(dead.fileno(), inherited.fileno(), inheritable=False)

    def _block(self, function: Callable[[], T]) -> T:
        if self._is_aborted:
            raise ConnectionAbortedError
        try:
            return self._runtime.block(
                lambda: self._runtime.unlocked(function), self.abort
            )
        except HTTPException as error:
            raise ConnectionError(repr(error)) from error

    def _take_connection(self) -> HTTPConnection:
        idle = self._idle
        while idle and clock() - idle[0][0] > IDLE_CONNECTION_SECONDS:
            idle.popleft()[1].close()
        while idle:
            used_at, connection = idle.pop()
            if clock() - used_at < JUST_USED_SECONDS or is_open(connection.sock):
                return connection
            connection.close()
        if self._endpoint.scheme == "https":
            return HTTPSConnection(
                self._endpoint.address, timeout=self._timeout, context=self._runtime.tls
            )
        return HTTPConnection(self._endpoint.address, timeout=self._timeout)


def is_open(idle: socket.socket) -> bool:
    """Whether the peer has kept an idle connection: then there is nothing to read."""
    try:
        idle.settimeout(0)
        idle.recv(1)
    except OSError as error:
        return isinstance(error, BlockingIOError | ssl.SSLWantReadError)
    return False
