"""Keeps a stream's connection open after the client has stopped listening to it.

A member treats a closed session stream as a crash, and withdraws the session's queued
claims. A client that only wants to reconnect therefore *parks* the old stream.
"""

from collections import deque
from collections.abc import Callable, Mapping

from ..base.runtime import Broken, Event, Exchange, Runtime, Task, clock
from .classification import Failure, classify_line

MOST_PARKED = 3
TAIL_BYTES = 4096
"""How much of a stream's end we keep, which is plenty for a `goaway` event."""


class Parking:
    """A session's parked streams. A stream is only parked while `is_needed` is true.

    `on_cut` is called when a stream ends without a `goaway`, whether or not it's
    parked, and when one goes silent. The member may have seen either as a crash.
    """

    def __init__(
        self, is_needed: Callable[[], bool], on_cut: Callable[[], None]
    ) -> None:
        self.is_needed = is_needed
        self.on_cut = on_cut
        self.readers: set[Task] = set()
        # The readers of all the open connections, including the one that isn't parked.
        self.connected: set[Task] = set()

    @property
    def has_room(self) -> bool:
        return len(self.readers) < MOST_PARKED

    def close_all(self) -> None:
        while self.readers:
            self.readers.pop().cancel()

    async def wait_until_closed(self, deadline: float) -> None:
        for reader in list(self.connected):
            await reader.done.wait(deadline)


class ParkableExchange:
    """An `Exchange` that can time out, abort, or close without closing its connection.

    Interrupting a read breaks the connection, so a separate task does the reading, and
    the caller only ever interrupts its wait for that task.

    `on_closed` is called once the connection has really been closed.
    """

    def __init__(
        self,
        runtime: Runtime,
        inner: Exchange,
        parking: Parking,
        on_closed: Callable[[], None],
    ) -> None:
        inner.waits_forever = True
        self.waits_forever = False
        self.respond_by: float | None = None
        self.timeout = inner.timeout
        self._runtime = runtime
        self._inner = inner
        self._parking = parking
        self._on_closed = on_closed
        self._reader: Task | None = None
        self._head: tuple[int, dict[str, str]] | None = None
        self._chunks = deque[bytes]()
        self._tail = b""
        self._error: Exception = Broken(ConnectionAbortedError())
        self._has_ended = False
        self._is_aborted = False
        self._changed = Event(runtime)

    @property
    def may_be_sent(self) -> bool:
        return self._inner.may_be_sent

    @property
    def was_repeated(self) -> bool:
        return self._inner.was_repeated

    async def send(
        self, method: str, path: str, headers: Mapping[str, str], body: bytes | None
    ) -> tuple[int, dict[str, str]]:
        if not self._is_aborted:
            # The caller changes its headers for the next connection.
            reading = self._read_all(method, path, dict(headers), body)
            self._reader = self._runtime.spawn(reading)
            self._parking.connected.add(self._reader)
        await self._wait_for(lambda: self._head)
        assert self._head
        return self._head

    async def read(self) -> bytes:
        body = bytearray()
        while chunk := await self.read_chunk():
            body += chunk
        return bytes(body)

    async def read_chunk(self) -> bytes:
        await self._wait_for(lambda: self._chunks)
        return self._chunks.popleft()

    def abort(self) -> None:
        self._is_aborted = True
        self._changed.notify()

    def close(self) -> None:
        self.abort()
        if not self._reader:
            self._disconnect()
        elif not self._has_ended:
            if self._may_be_stream() and self._parking.is_needed():
                self._parking.readers.add(self._reader)
            else:
                self._reader.cancel()

    def _may_be_stream(self) -> bool:
        # A frozen member may not have responded yet, but it will once it resumes.
        return self._head[0] == 200 if self._head else self.may_be_sent

    def _report_if_cut(self) -> None:
        last = classify_line(self._tail.rstrip().rpartition(b"\n")[2])
        is_goaway = isinstance(last, Failure) and last.result == "unavailable"
        if self._may_be_stream() and not is_goaway:
            self._parking.on_cut()

    async def _wait_for(self, is_ready: Callable[[], object]) -> None:
        if not await self._changed.wait_for(
            lambda: is_ready() or self._has_ended or self._is_aborted,
            clock() + self.timeout,
        ):
            self._report_if_cut()
            raise Broken(TimeoutError("timed out"))
        if self._is_aborted:
            raise Broken(ConnectionAbortedError())
        if not is_ready():
            raise self._error

    async def _read_all(
        self, method: str, path: str, headers: Mapping[str, str], body: bytes | None
    ) -> None:
        try:
            self._head = await self._inner.send(method, path, headers, body)
            self._changed.notify()
            if self._head[0] == 200:
                while chunk := await self._inner.read_chunk():
                    self._tail = (self._tail + chunk)[-TAIL_BYTES:]
                    self._deliver(chunk)
            else:
                self._deliver(await self._inner.read())
            self._deliver(b"")
            self._report_if_cut()
        except Exception as error:
            self._error = error
            self._report_if_cut()
        finally:
            self._has_ended = True
            self._changed.notify()
            self._parking.readers -= {self._reader}
            self._parking.connected -= {self._reader}
            self._disconnect()

    def _deliver(self, chunk: bytes) -> None:
        if not self._is_aborted:
            self._chunks.append(chunk)
            self._changed.notify()

    def _disconnect(self) -> None:
        self._inner.close()
        self._on_closed()
