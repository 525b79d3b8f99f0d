"""A service that uses one kind of client, through all its deployments."""

import itertools
import re
from contextlib import suppress

from quorate_harness import TIMEOUT, Failure, eventually

from . import history
from .lock import Lock

_serial_numbers = itertools.count(1)


class Client:
    """With a lock, it has two replicas: a rival waits, so a second grant would show."""

    def __init__(self, kind, store, directory):
        self.kind = kind
        self.lock = Lock(kind.resource, store) if kind.resource else None
        self.replicas = []
        self._store = store
        self._directory = directory
        # The replicas that have ended since the last verdict.
        self._retired = []

    def deploy(self, access):
        """Starts new replicas. The old ones hand the lock over, and then end."""
        if self.lock and self.lock.is_broken():
            self.catch_up()
            self.reset()
        old = list(self.replicas)
        for _ in range(2 if self.lock else 1):
            self.add_replica(access)
        if self.lock:
            self.lock.drain(old)
        self.catch_up()
        for replica in old:
            replica.stop()
            self.replicas.remove(replica)
        self._retired += old

    def add_replica(self, access):
        name = re.sub(r"\W+", "-", f"{self.kind.name} {next(_serial_numbers)}").lower()
        log = self._directory / f"{name}.log"
        replica = self.kind.start(log, access.for_kind(self.kind))
        self.replicas.append(replica)
        if self.lock:
            self.lock.join(replica)

    def exercise_lock(self):
        if self.lock:
            self.lock.await_keepalive()
            self.lock.hand_over()

    def catch_up(self, within=TIMEOUT):
        """Gives the replicas time to get the newest write and release."""
        watches, followers = _streams(self.replicas)
        for watch in watches:
            watch.due = self._store.confirmed[-1]
        for follower in followers:
            follower.due = self._store.release

        def are_settled():
            return all(s.failure or s.is_current() for s in watches + followers)

        # The verdict names a stream that stays behind.
        with suppress(Failure):
            eventually(are_settled, "the streams", within)

    def verdict(self):
        """Returns the violation, or None, for each promise that applies."""
        verdict = {}
        if self.lock:
            claims = self.lock.history
            verdict[history.ONE_HOLDER] = history.two_holders(claims)
            verdict[history.TOKENS_RISE] = history.falling_token(claims)
            verdict[history.NO_LOSS] = history.lost_lock(claims)
        watches, followers = _streams(self._retired + self.replicas)
        if watches:
            confirmed = self._store.confirmed
            verdict[history.COMPLETE_WATCH] = history.broken_watch(watches, confirmed)
        if followers:
            verdict[history.CURRENT_FOLLOWER] = history.stale_stream(followers)
        return verdict

    def forget_past(self):
        self._retired = []
        if self.lock:
            self.lock.forget_past()

    def reset(self):
        """Ends replicas that may be unable to hand their lock over."""
        self.kill()
        if self.lock:
            self.lock.clear()

    def kill(self):
        for replica in self.replicas:
            replica.kill()
        self._retired += self.replicas
        self.replicas = []


def _streams(replicas):
    watches = [replica.watch for replica in replicas if replica.watch]
    return watches, [replica.follower for replica in replicas if replica.follower]
