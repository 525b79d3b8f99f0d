"""Handles of work in the background: queues, schedules and elections."""

from ._core.base.thread_runtime import Blocking
from ._core.recipes.service import Service


class Worker(Blocking["AsyncWorker"]):
    """Runs a function in the background, until `stop` or the client's `close`."""

    def stop(self, drain: float = 15) -> bool:
        """Takes no new work, and waits up to `drain` seconds for running functions.

        It sets a leader's `lost` at once, and a handler's when the drain is over. If a
        function outlasts the drain, it waits one more second, and returns false. The
        function keeps its leadership or its message until it returns.
        """
        return self._runtime.run(self._inner.stop(drain))


class AsyncWorker:
    """`Worker` for asyncio."""

    def __init__(self, service: Service) -> None:
        self._service = service

    async def stop(self, drain: float = 15) -> bool:
        """Takes no new work, and waits up to `drain` seconds for running handlers.

        If they take longer, it cancels them and returns false. Their messages and
        leaderships are then released a third of the TTL later. See `Worker.stop`.
        """
        return await self._service.stop(drain)
