"""Runs scenarios whose result only counts if the machine didn't stall.

A stall can make a correct SDK time out, but simply retrying would also hide a bug that
only strikes some of the time. A trial is therefore repeated only when there's evidence
that its precondition didn't hold. Any other failure is final.
"""

import threading
import time
from concurrent.futures import ThreadPoolExecutor

from quorate_harness import Failure

TRIALS_MAX = 5
_PING_SECONDS = 0.1
# A call has several steps, so a few shorter stalls can add up to a timeout.
_STALLS_PER_CALL = 4


class Disturbed(Exception):
    """Raised by a trial that has seen its precondition fail."""


def run_trial(trial, *clients):
    """Call `trial(number)` until it isn't disturbed, reopening the clients in between."""
    reasons = []
    for number in range(TRIALS_MAX):
        try:
            return trial(number)
        except Disturbed as reason:
            print(f"discarding trial {number}: {reason}")
            reasons.append(str(reason))
        for client in clients:
            client.reopen()
    raise Failure(f"every trial was disturbed: {reasons}")


def assert_unless_stalled(check, client, proxy, slack):
    """Assert `check(name)`, unless stalls could have cost the client `slack` seconds.

    Each trial gets a new name for the resources that it uses.
    """

    def trial(number):
        with StallWatch(client, proxy) as stalls:
            is_met = check(f"{client.driver.sdk}-{number}")
        if not is_met:
            stalls.excuse(slack)
        assert is_met, f"{check.__name__} failed after {proxy.requests[-5:]}"

    run_trial(trial, client)


class StallWatch:
    """Measures the longest stall during a `with` block.

    It covers this process, the client's process, and any member that the client was
    waiting for. The client must not use long polls, which would look like stalls.
    """

    def __init__(self, client, proxy):
        self._client = client
        self._proxy = proxy
        self._stopped = threading.Event()

    def __enter__(self):
        self._began = time.monotonic()
        self._thread = ThreadPoolExecutor(1)
        self._pings = self._thread.submit(self._ping)
        return self

    def __exit__(self, *_):
        self._stopped.set()
        self._thread.shutdown()
        now = time.monotonic()
        self._waits = [
            ((each.finished or now) - max(each.forwarded, self._began), each)
            for each in self._proxy.requests
            if each.forwarded and (each.finished or now) >= self._began
        ]

    def excuse(self, slack):
        """Raise `Disturbed` if stalls could have delayed the client by `slack` seconds.

        Call this after the block, before asserting a result that depends on timing.
        """
        limit = slack / _STALLS_PER_CALL
        if (seconds := self._pings.result()) >= limit:
            raise Disturbed(f"the client or the test stalled for {seconds:.1f} s")
        for seconds, request in self._waits:
            if seconds >= limit:
                raise Disturbed(f"a member took {seconds:.1f} s for {request.line}")
            if request.status == 503:
                raise Disturbed(f"a member was unavailable for {request.line}")

    def _ping(self):
        longest, previous, is_last = 0, self._began, False
        while not is_last:
            is_last = self._stopped.wait(_PING_SECONDS)
            # Every SDK rejects an empty name without sending a request.
            self._client.do("lock", name="").expect("error")
            now = time.monotonic()
            longest = max(longest, now - previous - _PING_SECONDS)
            previous = now
        return longest
