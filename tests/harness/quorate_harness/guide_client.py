"""Runs the copy-and-paste client in docs/clients/http.md, exactly as it's printed."""

import re
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import ModuleType

from .waiting import eventually

PAGE = Path(__file__).resolve().parents[3] / "docs/clients/http.md"
# A third of the client's default TTL.
RENEWAL_SECONDS = 10


def load():
    """Return the client as a module, with two additions.

    `skipped` is a number of seconds to add to its clock, and `confirmed` is when it
    sent the last request that succeeded.
    """
    source = re.search(r"```python\n(.*?)\nwith hold", PAGE.read_text(), re.DOTALL)[1]
    client = ModuleType("client")
    exec(source, vars(client))  # noqa: S102
    now, send = client.now, client.send

    def send_and_record(*arguments):
        sent = client.now()
        if response := send(*arguments):
            client.confirmed = sent
        return response

    client.skipped = 0
    client.now = lambda: now() + client.skipped
    client.send = send_and_record
    return client


class Holder:
    """Holds a claim in a thread, as a long job would, for the length of a with block.

    Leaving the block raises an error if the claim was lost.
    """

    def __init__(self, client, collection):
        self.token = None
        self._client = client
        self._claim = client.hold(collection)
        self._is_done = threading.Event()
        self._threads = ThreadPoolExecutor(1)

    def __enter__(self):
        self._work = self._threads.submit(self._hold)
        eventually(lambda: self.token or self._raise_if_lost(), "the claim")
        return self

    def __exit__(self, *_):
        self._is_done.set()
        self._threads.shutdown()
        self._work.result()

    def hasten_renewal(self):
        """Make the next renewal due now, and return a function that waits for it."""
        client = self._client
        due = max(client.confirmed + RENEWAL_SECONDS, client.now())
        client.skipped += max(0, due - client.now())
        return lambda: eventually(
            lambda: self._raise_if_lost() or client.confirmed >= due, "a renewal"
        )

    def _raise_if_lost(self):
        if self._work.done():
            self._work.result()

    def _hold(self):
        with self._claim as tokens:
            for token in tokens:
                self.token = token
                if self._is_done.wait(0.05):
                    return
