"""Handles of work in the background: queues, schedules and elections."""

from ._core.base.thread_runtime import Blocking
from ._core.recipes.service import Service


class Worker(Blocking["AsyncWorker"]):
    """Runs a function in the background, until `stop` or the client's `close`."""

    def stop(self, drain: float = 30) -> bool:
        """Takes no new work, and waits up to `drain` seconds for running functions.

        Returns false if they took longer. Their messages then go to other workers.
        """
        return self._runtime.run(self._inner.stop(drain))


class AsyncWorker:
    """`Worker` for asyncio."""

    def __init__(self, service: Service) -> None:
        self._service = service

    async def stop(self, drain: float = 30) -> bool:
        """Takes no new work, and waits up to `drain` seconds for running handlers.

        If they take longer, it cancels them and returns false. Their messages then go
        to other workers.
        """
        return await self._service.stop(drain)
