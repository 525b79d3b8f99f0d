"""Spreads new connections over a time that follows the members' load.

An overloaded member lacks the CPU for TLS handshakes, so their duration shows its load.
The duration of a request would mislead, because it also grows during an election.

A timeout closes a connection, so its retry costs a handshake too. That is why the
timeout of a request grows while the members respond slowly.
"""

import random
from collections.abc import Callable
from math import inf

from ..base.runtime import Event, clock

SHORTEST_WINDOW_SECONDS = 1.0
LONGEST_WINDOW_SECONDS = 20.0
WINDOW_PER_EXCESS = 20
ATTEMPT_SECONDS = 3.0
LONGEST_FIRST_ATTEMPT_SECONDS = 20.0
TIMEOUT_PER_RESPONSE = 4
MEASUREMENT_SECONDS = 30.0
"""An older measurement says nothing about the present load."""


class Pacing:
    """Measures connection setups (TCP and TLS) and responses, and derives waits."""

    def __init__(self) -> None:
        self._fastest = inf
        self._latest = 0.0
        self._measured_at = -inf
        self._response = 0.0
        self._responded_at = -inf

    @property
    def window(self) -> float:
        """The seconds over which reconnections are spread.

        A distant member is slow without being overloaded. So only the time counts by
        which the latest setup has exceeded the fastest one.
        """
        if clock() - self._measured_at > MEASUREMENT_SECONDS:
            return SHORTEST_WINDOW_SECONDS
        excess = self._latest - (0 if self._fastest == inf else self._fastest)
        window = max(WINDOW_PER_EXCESS * excess, SHORTEST_WINDOW_SECONDS)
        return min(window, LONGEST_WINDOW_SECONDS)

    @property
    def first_timeout(self) -> float:
        """The seconds for the first attempt of a request, without its long poll."""
        if clock() - self._responded_at > MEASUREMENT_SECONDS:
            return ATTEMPT_SECONDS
        timeout = max(TIMEOUT_PER_RESPONSE * self._response, ATTEMPT_SECONDS)
        return min(timeout, LONGEST_FIRST_ATTEMPT_SECONDS)

    def on_response(self, seconds: float) -> None:
        self._response, self._responded_at = seconds, clock()

    def on_connected(self, seconds: float) -> None:
        self._fastest = min(self._fastest, seconds)
        self._latest, self._measured_at = seconds, clock()

    def on_handshake_closed(self, seconds: float) -> None:
        self._latest, self._measured_at = seconds, clock()

    def stream_delay(self) -> float:
        return random.uniform(0, self.window)

    def retry_delay(self) -> float:
        """Without overload, a request has only its backoff."""
        return self.stream_delay() if self.window > SHORTEST_WINDOW_SECONDS else 0

    async def wait_to_reconnect(
        self, changed: Event, is_urgent: Callable[[], object], backoff: float = 0
    ) -> None:
        """Delays a stream. It returns early if `is_urgent()` after a notification."""
        window = self.window
        await changed.wait_for(is_urgent, clock() + max(backoff, self.stream_delay()))
        if self.window >= 2 * window:
            # Another connection of this client was slow meanwhile.
            await changed.wait_for(is_urgent, clock() + self.stream_delay())
