"""Limits how many of a client's tasks can do something at the same time."""

from collections import OrderedDict
from collections.abc import Awaitable, Callable

from ..base.runtime import Event, Runtime
from .request import AttemptFailed


class Permits:
    """A FIFO semaphore that doesn't leak permits if a signal handler interrupts a
    caller.
    """

    def __init__(self, runtime: Runtime, count: int) -> None:
        self._runtime = runtime
        self._count = count
        self._holders: set[object] = set()
        self._queue = OrderedDict[object, Event]()

    async def run[T](self, step: Callable[[], Awaitable[T]], deadline: float) -> T:
        caller = object()
        try:
            if len(self._holders) < self._count:
                self._holders.add(caller)
            else:
                granted = self._queue[caller] = Event(self._runtime)
                if not await granted.wait(deadline):
                    raise AttemptFailed(
                        "timed out waiting for this client's earlier requests to finish"
                    )
            result = await step()
            self._release(caller)
            return result
        except BaseException:
            self._release(caller)
            raise

    def _release(self, caller: object) -> None:
        self._queue.pop(caller, None)
        self._holders.discard(caller)
        while self._queue and len(self._holders) < self._count:
            first, granted = next(iter(self._queue.items()))
            granted.set()
            del self._queue[first]
            self._holders.add(first)
