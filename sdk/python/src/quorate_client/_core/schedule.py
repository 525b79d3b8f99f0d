"""Schedules. The server sends each tick to the queue of the same name."""

from ..errors import Unavailable
from .consumer import Consumer, Work
from .context import Context
from .endpoints import segment
from .retry import SHORTEST_CALL_SECONDS
from .runtime import clock


class Schedule(Consumer):
    """A consumer that stores its schedule first."""

    def __init__(
        self, context: Context, name: str, cron: str, time_zone: str, work: Work
    ) -> None:
        super().__init__(context, name, work)
        self._schedule = f"schedules/{segment(name)}"
        self._body = {"cron": cron, "time_zone": time_zone}
        self._is_stored = False

    async def store_and_start(self) -> None:
        """Raises if a member rejects the schedule. An outage does not stop a start."""
        try:
            await self._store(clock() + SHORTEST_CALL_SECONDS)
        except Unavailable as error:
            self.context.hooks.report(self._schedule, error, self.on_error)
        self.start()

    async def step(self) -> None:
        if not self._is_stored:
            await self._store(self.context.deadline())
        await super().step()

    async def _store(self, deadline: float) -> None:
        await self.context.call("PUT", self._schedule, self._body, deadline=deadline)
        self._is_stored = True
