"""Runs the copy-and-paste client in docs/clients/http.md, exactly as it's printed."""

import re
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import ModuleType

from .waiting import eventually

PAGE = Path(__file__).resolve().parents[3] / "docs/clients/http.md"


def load():
    source = re.search(r"```python\n(.*?)\nwith hold", PAGE.read_text(), re.DOTALL)[1]
    client = ModuleType("client")
    exec(source, vars(client))  # noqa: S102
    return client


class Holder:
    """Holds a claim in a thread, as a long job would, for the length of a with block.

    Leaving the block raises an error if the claim was lost.
    """

    def __init__(self, client, collection, **fields):
        self.token = None
        self._claim = client.hold(collection, **fields)
        self._is_done = threading.Event()
        self._threads = ThreadPoolExecutor(1)

    def __enter__(self):
        self._work = self._threads.submit(self._hold)
        eventually(lambda: self.token or self.raise_if_lost(), "the claim")
        return self

    def __exit__(self, *_):
        self._is_done.set()
        self._threads.shutdown()
        self._work.result()

    def raise_if_lost(self):
        if self._work.done():
            self._work.result()

    def _hold(self):
        with self._claim as tokens:
            for token in tokens:
                self.token = token
                if self._is_done.wait(0.05):
                    return
