"""Runs a leader's health check for one term, and ends the term if it keeps failing."""

from collections.abc import Callable

from ..base.diagnostics import OnError
from ..base.runtime import clock
from ..sessions.holder import Holder
from .health import TOLERANCE_SECONDS, HealthMonitor


class LeaderHealth(HealthMonitor):
    def __init__(
        self, leader: Holder, health: Callable[[], object], on_error: OnError | None
    ) -> None:
        super().__init__(leader.channel.runtime, health, TOLERANCE_SECONDS)
        self._leader = leader
        self._on_error = on_error
        # When the tolerance ran out, or None if a later call has passed.
        self._failed_at: float | None = None

    async def wait_until_fit(self) -> None:
        """Wait until the client may campaign again.

        This includes waiting for any running call, which would otherwise overlap with
        the next term's.
        """
        await self._changed.wait_for(
            lambda: self._failed_at is None and not self._is_calling
        )

    def _on_healthy(self) -> None:
        if self._failed_at is not None and self._call_began >= self._failed_at:
            self._failed_at = None
            self._changed.notify()

    def _on_unhealthy(self, cause: Exception | None) -> None:
        leader = self._leader
        self._failed_at = clock()
        leader.reach_limit("its health check failed")
        error = cause or TimeoutError("the health check timed out")
        leader.channel.hooks.report(
            f"{leader.name} is unhealthy", error, self._on_error
        )
