"""The lock of one client, which its replicas hand to each other."""

import time

from quorate_harness import Failure, eventually

from .history import lost_lock, two_holders
from .replicas import TTL


class Lock:
    """A step that fails records that in `history`. All later steps then do nothing."""

    def __init__(self, resource, store):
        self.history = []
        self._resource = resource
        self._store = store
        # The claim of each replica that holds or waits.
        self._claims = {}

    def is_broken(self):
        claims = list(self._claims.values())
        return bool(lost_lock(claims) or two_holders(claims))

    def holder(self):
        claims = self._claims.items()
        return next((replica for replica, claim in claims if claim.token), None)

    def join(self, replica):
        """Lets the replica claim the lock, and waits until it holds or waits."""
        if self.is_broken():
            return
        claim = self._claims[replica] = replica.acquire()
        self.history.append(claim)

        def is_queued():
            time.sleep(0.25)  # These requests share a rate limit with the clients.
            return len(self._store.claims(self._resource)) >= len(self._claims)

        self._expect(claim, lambda: self.holder() and is_queued(), "its claim")

    def hand_over(self, leaving=()):
        """Passes the lock on. The holder claims it again, unless it is `leaving`."""
        if self.is_broken():
            return
        replica = self.holder()
        claim = self._claims[replica]
        if not self._lease_of(claim):
            return
        claim.end()
        replica.release()
        if not self._expect(claim, lambda: claim.is_released, "its release"):
            return
        del self._claims[replica]
        self._expect(next(iter(self._claims.values())), self.holder, "the free lock")
        if replica not in leaving:
            self.join(replica)

    def drain(self, leaving):
        """Passes the lock on until none of these replicas holds or waits."""
        while self._claims.keys() & leaving and not self.is_broken():
            self.hand_over(leaving)

    def await_keepalive(self):
        """Waits until the holder has renewed its session.

        A lock outlasts refused keepalives for a while, so a handover right after an
        operation would hide that the operation has doomed it.
        """
        if self.is_broken():
            return
        claim = self._claims[self.holder()]
        lease = self._lease_of(claim)
        if not lease:
            return
        left = self._store.time_to_live(lease)
        # The margin covers the rounding. A keepalive adds a third of the TTL.
        expiry = time.monotonic() + left + 2

        def is_renewed():
            nonlocal left
            # The first look is when the keepalive is due.
            time.sleep(1 + max(0, left - TTL * 2 / 3))
            asked = time.monotonic()
            left = self._store.time_to_live(lease)
            if left < 0:
                claim.fail("its session has ended")
            return asked + left > expiry

        self._expect(claim, is_renewed, "a keepalive")

    def forget_past(self):
        self.history = list(self._claims.values())

    def clear(self):
        """Frees the lock after its replicas were killed."""
        for claim in self._claims.values():
            claim.end()
        self._claims = {}
        self._store.end_claims(self._resource)

    def _lease_of(self, claim):
        """Asks the cluster, because etcd's clients do not notice a deleted key."""
        lease = self._store.claims(self._resource).get(claim.token)
        if not lease:
            claim.fail(f"the cluster has no claim with its token {claim.token}")
        return lease

    def _expect(self, claim, condition, what):
        """Returns whether the lock is intact. A timeout is a failure of `claim`."""
        try:
            eventually(lambda: self.is_broken() or condition(), what)
        except Failure as failure:
            claim.fail(failure)
        return not self.is_broken()
