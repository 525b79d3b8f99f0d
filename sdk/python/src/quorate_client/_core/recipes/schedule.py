"""Runs schedules. The server sends each tick to a queue with the same name."""

from ...errors import Unavailable
from ..base.endpoints import segment
from ..base.retry import BRIEF_CALL_SECONDS
from ..base.runtime import clock
from ..transport.request import Request, new_idempotency_key
from .consumer import Consumer, Work
from .context import Context


class Schedule(Consumer):
    """A consumer that stores its schedule before it starts handling ticks."""

    def __init__(
        self, context: Context, name: str, cron: str, time_zone: str, work: Work
    ) -> None:
        super().__init__(context, name, work)
        path = f"schedules/{segment(name)}"
        body = {"cron": cron, "time_zone": time_zone}
        # Background retries reuse this idempotency key, so they can't overwrite a newer
        # schedule.
        self._request = Request("PUT", path, body, new_idempotency_key())
        self._is_stored = False

    async def store_and_start(self) -> None:
        """Store the schedule and start consuming, or raise if the member rejects it.

        If the cluster is unavailable, we start anyway and let `step` retry.
        """
        try:
            await self._store(clock() + BRIEF_CALL_SECONDS)
        except Unavailable as error:
            self.channel.hooks.report(self._request.path, error, self.on_error)
        self.start()

    async def step(self) -> None:
        if not self._is_stored:
            await self._store(self.channel.deadline())
        await super().step()

    async def _store(self, deadline: float) -> None:
        await self.channel.send(self._request, deadline)
        self._is_stored = True
