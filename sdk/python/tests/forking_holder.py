"""Acquires a lock and exits, leaving a forked child that runs until stdin closes."""

import gc
import os
import sys

from quorate_client import Quorate

q = Quorate(ttl=600)
held = q.lock("job").acquire()
if not os.fork():
    # Nothing that the child does with its own session may affect its parent's socket.
    q.lock("other").acquire().release()
    q.close()
    del q, held
    gc.collect()
    print("closed", flush=True)
    sys.stdin.read()
