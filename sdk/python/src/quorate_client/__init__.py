"""Locks, elections, configurations, queues and schedules of Quorate, in a line each."""

import asyncio
import secrets
from collections.abc import Awaitable, Callable
from concurrent.futures import wait
from contextlib import AbstractAsyncContextManager, AbstractContextManager
from typing import Any, Generic, TypeVar

from .config import Apply, Labels, Settings, StrPath
from .errors import LockHeld, LockLost, Problem, QuorateError, Unavailable
from .http import Answer, Headers
from .lock import Held, Leader
from .session import Client, T, Use, background
from .work import Handler, Message, Worker

__all__ = ["Quorate", "AsyncQuorate", "Held", "Leader", "Settings", "Message", "Worker", "Answer"]
__all__ += ["QuorateError", "Problem", "LockHeld", "LockLost", "Unavailable"]

Block = TypeVar("Block")


class AnyQuorate(Client, Generic[Block]):
    """The methods that differ only in the type of a `with` block."""

    _hold: Callable[[Client, str, str, float | None, dict[str, Any]], Block]

    def lock(self, name: str, *, wait: float | None = None, meta: dict[str, Any] | None = None) -> Block:
        """Waits for a lock, and holds it for a `with` block. Raises LockHeld if the lock is not free after `wait`
        seconds; 0 tries once. If the lock is lost during the block, the block ends in LockLost. Others see `meta`."""
        return self._hold(self, "locks", name, wait, {"hold": secrets.token_hex(8), "keep_position": wait != 0, "meta": meta})

    def elect(self, name: str, value: str = "", *, wait: float | None = None) -> Block:
        """Waits to lead an election, and leads it for a `with` block. Others see `value`, such as an address."""
        return self._hold(self, "elections", name, wait, {"value": value})

    def work(self, queue: str, handler: Handler, *, workers: int = 1) -> Worker:
        """Handles the messages of a queue, `workers` at a time. If the handler fails, the message comes again later."""
        return Worker(self, queue, handler, self._callable(handler), workers)

    def every(self, name: str, cron: str, *, time_zone: str = "UTC") -> Callable[[Handler], Worker]:
        """Calls a function when it is due, once for all clients that have a schedule of this name. `cron` has five
        fields, as in crontab(5)."""
        self._set(self.path(f"schedules/{name}"), {"cron": cron, "time_zone": time_zone})
        return lambda handler: self.work(name, handler)

    def _callable(self, function: Callable[[Any], object]) -> Callable[[Any], object]:
        return function

    def _set(self, path: str, body: object) -> None:
        self.http.request("PUT", path, body)


class Quorate(AnyQuorate[AbstractContextManager[Held]], AbstractContextManager["Quorate"]):
    """The client for threads."""

    _hold = Held

    def leader(self, name: str) -> Leader | None:
        """Returns the leader of an election, or None."""
        found = self.http.request("GET", self.path(f"elections/{name}")).body["leader"]
        return Leader(*[found.get(field) for field in Leader._fields]) if found else None

    def config(self, set: str, apply: Apply | None = None, *, labels: Labels | None = None, cache: StrPath | None = None) -> Settings:
        """Reads the configuration `set`, such as "shop/prod", and follows its releases. `apply` gets the values of each
        release. If it fails, the values stay as they were. `cache` is the path of a file with the last values: with it,
        this also works while no member answers."""
        return Settings(self, set, apply, labels, cache)

    def request(self, method: str, path: str, body: object = None, headers: Headers | None = None) -> Answer:
        """Sends any other request, such as `q.request("POST", "/v1/counters/hits/increments", {"by": 1})`, until a
        member answers. It takes effect once. But a conditional `PUT` can get 412 because of its own first attempt:
        compare the value then."""
        return self.http.request(method, path, body, headers)

    def close(self) -> None:
        """Releases all locks, and ends workers and configurations."""
        with self.guard:
            self.is_closed = True
        if self.session:
            self.session.end()
            wait([self.session.ended], 1.0)

    def __exit__(self, *error: object) -> None:
        self.close()


async def in_thread(act: Callable[..., T], *arguments: object) -> T:
    return await asyncio.wrap_future(background(act, *arguments))


class AsyncHeld(Held, AbstractAsyncContextManager[Held]):
    """A lock in asyncio. Its block is cancelled if the lock is lost."""

    __enter__ = Held.acquire

    async def __aenter__(self) -> Held:
        task, self._loss = asyncio.current_task(), asyncio.wrap_future(self.loss)
        # Python 3.10 does not count the cancellations of a task.
        self._before, self._uncancel = getattr(task, "cancelling", int)(), getattr(task, "uncancel", int)
        try:
            await in_thread(super().__enter__)
        except asyncio.CancelledError as error:
            await in_thread(self.__exit__, None, error)
            raise
        self._loss.add_done_callback(lambda _: task and not self.left and task.cancel())
        return self

    async def __aexit__(self, kind: object, error: BaseException | None, trace: object) -> None:
        # Like asyncio.timeout, this turns only its own cancellation into another error.
        is_own = self._loss.done() and not self.left and self._uncancel() <= self._before and isinstance(error, asyncio.CancelledError)
        await in_thread(self.__exit__, None, None if is_own else error)


class AsyncQuorate(AnyQuorate[AbstractAsyncContextManager[Held]], AbstractAsyncContextManager["AsyncQuorate"]):
    """The client for asyncio, with the methods of Quorate. Handlers can be coroutine functions. If a lock is lost, its
    block is cancelled, and ends in LockLost."""

    _hold = AsyncHeld

    def _callable(self, function: Callable[[Any], object]) -> Callable[[Any], object]:
        """Lets a thread call a function in the event loop. If the function's message is lost, it is cancelled."""
        loop = asyncio.get_running_loop()

        async def call(argument: object) -> object:
            result = function(argument)
            return await result if isinstance(result, Awaitable) else result

        def call_from_thread(argument: object) -> object:
            future = asyncio.run_coroutine_threadsafe(call(argument), loop)
            if isinstance(argument, Use):
                argument.when_lost(future.cancel)
            return future.result()

        return call_from_thread

    def _set(self, path: str, body: object) -> None:
        """Does not wait for the answer: the event loop has to go on."""
        background(self.repeat, Use(path), self.http.request, "PUT", path, body)

    async def leader(self, name: str) -> Leader | None:
        return await in_thread(Quorate.leader, self, name)

    async def config(self, set: str, apply: Apply | None = None, *, labels: Labels | None = None, cache: StrPath | None = None) -> Settings:
        return await in_thread(Settings, self, set, apply and self._callable(apply), labels, cache)

    async def request(self, method: str, path: str, body: object = None, headers: Headers | None = None) -> Answer:
        return await in_thread(self.http.request, method, path, body, headers)

    async def close(self) -> None:
        await in_thread(Quorate.close, self)

    async def __aexit__(self, *error: object) -> None:
        await self.close()
