"""How long a client may trust its session.

Only a confirmed keepalive moves the deadline, since only that is a promise of the
quorum. A member without peers still sends heartbeats. And the stream may have closed
unnoticed just after the keepalive, so a disconnect grace counts from there too.
"""

from .runtime import clock

TTL_FRACTION = 2 / 3
GRACE_FRACTION = 5 / 6
SHORTEST_GRACE_SECONDS = 1.0


class Deadline:
    """The times of a session that was opened at `sent_at`, in seconds of `clock`."""

    def __init__(self, sent_at: float, ttl: float, grace: float | None) -> None:
        self.ttl = ttl
        self._sent_at = sent_at
        self._span = TTL_FRACTION * ttl
        if grace is not None:
            by_grace = GRACE_FRACTION * max(grace, SHORTEST_GRACE_SECONDS)
            self._span = min(self._span, by_grace)

    @property
    def keepalive_at(self) -> float:
        return self._sent_at + self._span / 2

    @property
    def lost_at(self) -> float:
        return self._sent_at + self._span

    @property
    def expires_at(self) -> float:
        return self._sent_at + self.ttl

    def is_keepalive_due(self) -> bool:
        return clock() >= self.keepalive_at

    def has_passed(self) -> bool:
        return clock() >= self.lost_at

    def confirm(self, sent_at: float) -> None:
        """Counts from the sending of a keepalive, unless its response is too late."""
        if not self.has_passed():
            self._sent_at = max(self._sent_at, sent_at)
