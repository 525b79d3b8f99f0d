"""Holds a lock on a daemon thread, and pauses late in the interpreter's shutdown.

By then, the client has been closed and its module has been torn down.
"""

import gc
import os
import sys
import threading
from collections.abc import Callable

from quorate_client import Quorate


class Pause:
    def __del__(
        self,
        write: Callable[[int, bytes], int] = os.write,
        read: Callable[[int, int], bytes] = os.read,
    ) -> None:
        write(1, b"exiting\n")
        read(0, 1)


def hold(q: Quorate, is_held: threading.Event) -> None:
    with q.lock("job"):
        is_held.set()
        threading.Event().wait()


def main() -> None:
    is_held = threading.Event()
    q = Quorate(ttl=600)
    threading.Thread(target=hold, args=(q, is_held), daemon=True).start()
    is_held.wait()
    q.close(drain=0)


main()
gc.collect()
# The interpreter clears `sys` after all other modules.
vars(sys)["pause"] = Pause()
