"""Calls the application's health check, and decides when it has failed for too long."""

from abc import ABC, abstractmethod
from collections.abc import Callable

from ..base.runtime import Event, Runtime, Task, clock, sleep

INTERVAL_SECONDS = 1.0

TOLERANCE_SECONDS = 10.0
"""How long the check may keep failing.

A single lost request must not trigger a rollback or depose a leader.
"""

RESTORED_SECONDS = 0.1
"""How much tolerance each passing check restores.

Restoring all of it would hide a service that fails most of the time.
"""


class HealthMonitor(ABC):
    """Calls a health check repeatedly, and tracks how much tolerance is left.

    A call can hang, so the calls and the timer run in separate tasks.
    """

    def __init__(
        self, runtime: Runtime, health: Callable[[], object], tolerance: float
    ) -> None:
        self._runtime = runtime
        self._health = health
        self._tolerance = tolerance
        self._call_began = 0.0
        self._is_calling = False
        self._error: Exception | None = None
        self._is_stopped = False
        self._changed = Event(runtime)
        self._calls: Task | None = None

    def start(self, first_pass_by: float | None = None) -> None:
        """Start checking.

        If the first pass has its own deadline, failures before it use no tolerance.
        """
        self._timer = self._runtime.spawn(self._run(first_pass_by))

    def stop(self) -> None:
        """Stop checking. A thread can't be canceled mid-call, so we ignore its
        result.
        """
        self._is_stopped = True
        self._timer.cancel()
        if self._calls:
            self._calls.cancel()

    @abstractmethod
    def _on_healthy(self) -> None:
        """Handle a call that passed."""

    @abstractmethod
    def _on_unhealthy(self, cause: Exception | None) -> None:
        """Handle time running out. `cause` is None if a call hung without failing."""

    def _on_failed_call(self) -> None:
        """Handle a call that failed, whether or not there's tolerance left."""
        return

    def _is_active(self) -> bool:
        return not self._is_stopped

    def _is_paused(self) -> bool:
        """Return whether to hold off calling after a pass, until `_changed` fires."""
        return False

    async def _run(self, first_pass_by: float | None) -> None:
        deadline = first_pass_by or clock() + self._tolerance
        is_spending = first_pass_by is None
        while self._is_active():
            passed = Event(self._runtime)
            self._error = None
            self._calls = self._runtime.spawn(self._call_until(passed))
            if not await passed.wait(deadline):
                is_spending = False
                if self._is_active():
                    self._on_unhealthy(self._error)
                await passed.wait()
            left = self._tolerance
            if is_spending:
                left = min(left, deadline - self._call_began + RESTORED_SECONDS)
            self._on_healthy()
            await sleep(self._runtime, INTERVAL_SECONDS)
            await self._changed.wait_for(lambda: not self._is_paused())
            deadline, is_spending = clock() + left, True

    async def _call_until(self, passed: Event) -> None:
        while self._is_active():
            self._call_began = clock()
            self._is_calling = True
            try:
                if await self._runtime.call(self._health) is not False:
                    return passed.set()
                self._error = RuntimeError("the callback returned False")
            except Exception as error:
                self._error = error
            finally:
                self._is_calling = False
                self._changed.notify()
            self._on_failed_call()
            await sleep(self._runtime, INTERVAL_SECONDS)
