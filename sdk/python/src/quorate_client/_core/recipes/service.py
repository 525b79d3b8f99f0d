"""Background work that runs until it is stopped."""

from abc import ABC, abstractmethod
from collections.abc import Callable
from typing import Any

from ...errors import Closed
from ..base.diagnostics import OnError
from ..base.retry import SHORTEST_CALL_SECONDS
from ..base.runtime import clock
from ..base.values import check_seconds
from ..sessions.lease import retry
from ..transport.channel import Channel, handler_owner


class Service(ABC):
    """Repeats `step`, with a backoff after errors.

    From its start to its end, it is in the set `running`, which a close drains.
    """

    def __init__(
        self,
        channel: Channel,
        running: set["Service"],
        subject: str,
        on_error: OnError | None = None,
    ) -> None:
        if on_error:
            channel.runtime.check_callable(on_error)
        self.channel = channel
        self.subject = subject
        self.on_error = on_error
        self.is_stopping = False
        self._running = running

    @abstractmethod
    async def step(self) -> None: ...

    async def finish(self) -> None:
        """Runs after the last step. A drain waits for it."""
        return

    async def report_failure(self, error: BaseException) -> None:
        """Runs before a close that an exception of the program causes."""
        return

    def abandon_handlers(self) -> None:
        """Gives up the handlers that outlast the drain of `stop`."""
        return

    def resume_after_fork(self) -> None:
        """Runs in the child of a fork. By default, only the parent keeps working."""
        return

    def start(self) -> None:
        if self.channel.is_draining:
            raise Closed("the client is closed")
        self._running.add(self)
        self._task = self.channel.runtime.spawn(self._run())

    async def stop(self, drain: float) -> bool:
        check_seconds(drain=drain)
        if self not in self._running:
            return True
        self.stop_intake()
        deadline = clock() + drain
        if await self.drain(deadline):
            return True
        if handler_owner.get() is not self:
            self.abandon_handlers()
            await self._task.done.wait(deadline + SHORTEST_CALL_SECONDS)
        return False

    def stop_intake(self) -> None:
        if not self.is_stopping:
            self.is_stopping = True
            self._task.cancel()

    async def drain(self, deadline: float) -> bool:
        """Returns whether the work has ended in time."""
        # A handler cannot wait for its own end.
        return handler_owner.get() is not self and await self._task.done.wait(deadline)

    async def call_handler(
        self, handler: Callable[[Any], object], argument: object
    ) -> None:
        handler_owner.set(self)
        await self.channel.runtime.call(handler, argument)

    async def _run(self) -> None:
        try:
            while True:
                await retry(self.channel, self.subject, self.step, self.on_error)
        finally:
            self.is_stopping = True
            await self.finish()
            self._running.discard(self)
