"""How long a client may trust its session.

Only a confirmed keepalive moves the deadline, since only that is a promise of the
quorum. A stream's heartbeats prove nothing: a member that is cut off sends them too.
"""

from ..base.runtime import clock


class Deadline:
    """The times of a session that was opened at `sent_at`, in seconds of `clock`.

    A keepalive is due after `interval`, and the session is lost after `span`.
    """

    def __init__(
        self, sent_at: float, interval: float, span: float, ttl: float
    ) -> None:
        self.interval = interval
        self.time_to_stop = ttl - span
        self._sent_at = sent_at
        self._span = span

    @property
    def keepalive_at(self) -> float:
        return self._sent_at + self.interval

    @property
    def lost_at(self) -> float:
        return self._sent_at + self._span

    def is_keepalive_due(self) -> bool:
        return clock() >= self.keepalive_at

    def has_passed(self) -> bool:
        return clock() >= self.lost_at

    def confirm(self, sent_at: float) -> None:
        """Counts from the sending of a keepalive, unless its response is too late."""
        if not self.has_passed():
            self._sent_at = max(self._sent_at, sent_at)
