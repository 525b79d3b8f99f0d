"""Checks that no two live processes hold the same lock, without asking the members.

A hold begins when we hear that a process has the lock. It ends just before we tell the
process to release it, or just before we kill the process. The process is therefore
alive and relying on the lock throughout, even if it's frozen, so any overlap that we
see is real.

An overlap could still be too brief for us to see. Its first holder would then find the
lock lost when releasing it, so that counts as a violation too.
"""

import math
import threading
import time
from collections import Counter
from dataclasses import dataclass, field


@dataclass(eq=False)
class Life:
    """A worker process."""

    kind: str
    pid: int
    is_dead: bool = False
    is_frozen: bool = False
    # The latest period in which the process was frozen and its session could expire.
    overdue: tuple[float, float] = (math.inf, math.inf)


@dataclass(eq=False)
class Hold:
    """An attempt to acquire a lock, and the hold that may follow."""

    life: Life
    lock: str
    asked: float
    token: int = 0

    def has_outlasted_ttl(self):
        since, until = self.life.overdue
        return since <= time.monotonic() and self.asked < until

    def __str__(self):
        return f"{self.life.kind} (process {self.life.pid}, token {self.token})"


@dataclass
class Referee:
    overlaps: list[str] = field(default_factory=list)
    other_violations: list[str] = field(default_factory=list)
    # Maps (worker kind, what happened) to a count.
    counts: Counter = field(default_factory=Counter)
    # The seconds from each holder's death until the next grant.
    recoveries: list[float] = field(default_factory=list)
    _holders: dict[str, Hold] = field(default_factory=dict)
    _tokens: dict[str, int] = field(default_factory=dict)
    _orphaned: dict[str, float] = field(default_factory=dict)
    _mutex: threading.Lock = field(default_factory=threading.Lock)

    def holders(self):
        with self._mutex:
            return [hold.life for hold in self._holders.values()]

    def enter(self, hold):
        with self._mutex:
            if hold.life.is_dead or hold.has_outlasted_ttl():
                return  # The news is out of date.
            lock = hold.lock
            if other := self._holders.get(lock):
                if other.has_outlasted_ttl():
                    self.counts[other.life.kind, "expired"] += 1
                else:
                    self.overlaps.append(f"{hold} acquired {lock} under {other}")
            if hold.token <= self._tokens.get(lock, 0):
                self.other_violations.append(f"{hold} got an old token for {lock}")
            if died := self._orphaned.pop(lock, None):
                self.recoveries.append(time.monotonic() - died)
            self._holders[lock], self._tokens[lock] = hold, hold.token
            self.counts[hold.life.kind, "grants"] += 1

    def leave(self, hold):
        with self._mutex:
            if self._holders.get(hold.lock) is hold:
                del self._holders[hold.lock]

    def report_loss(self, hold):
        if not hold.has_outlasted_ttl():
            self.other_violations.append(f"{hold} lost {hold.lock}")

    def condemn(self, life):
        """End the holds of a process that's about to be killed."""
        with self._mutex:
            life.is_dead = True
            for hold in [each for each in self._holders.values() if each.life is life]:
                del self._holders[hold.lock]
                self._orphaned[hold.lock] = time.monotonic()
                self.counts[life.kind, "died holding"] += 1
