"""Runs the application's health check for one release and reports each change."""

from collections.abc import Callable

from ..health import TOLERANCE_SECONDS, HealthMonitor
from .report import Reporter

UNHEALTHY = "health check failed: "


class HealthChecks(HealthMonitor):
    """Runs the check until it passes, and keeps running it until the rollout ends."""

    def __init__(
        self,
        reporter: Reporter,
        version: int,
        health: Callable[[], object],
        apply_timeout: float,
    ) -> None:
        tolerance = min(TOLERANCE_SECONDS, apply_timeout)
        super().__init__(reporter.channel.runtime, health, tolerance)
        self._channel = reporter.channel
        self._reporter = reporter
        self._version = version
        self._status: str | None = None
        self._in_rollout = False

    def set_in_rollout(self, in_rollout: bool) -> None:
        self._in_rollout = in_rollout
        self._changed.notify()

    def _is_active(self) -> bool:
        # Shutting down doesn't make a service unhealthy, but the rollout still needs
        # one health check result from it.
        return super()._is_active() and not (self._channel.is_draining and self._status)

    def _is_paused(self) -> bool:
        return not self._in_rollout

    def _on_healthy(self) -> None:
        self._report("applied")

    def _on_failed_call(self) -> None:
        if not self._status:
            self._report("applying")

    def _on_unhealthy(self, cause: Exception | None) -> None:
        self._status = "failed"
        reason = UNHEALTHY if cause else f"{UNHEALTHY}timed out"
        self._reporter.record_failure(self._version, reason, cause)
        self._reporter.log_failure(self._version, reason, cause)

    def _report(self, status: str) -> None:
        if self._is_active() and status != self._status:
            self._status = status
            self._reporter.record(self._version, status)
