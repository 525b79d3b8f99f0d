"""Acquires the write locks in $LOCKS, which maps names to TTLs, and then forks.

The child prints a line once it has used the clients it inherited and dropped them. Both
processes then wait to be killed.
"""

import gc
import json
import os
import signal

from quorate_client import Quorate

clients = {
    name: Quorate(ttl=ttl) for name, ttl in json.loads(os.environ["LOCKS"]).items()
}
handles = [q.rw_lock(name).write().acquire() for name, q in clients.items()]
if os.fork() == 0:
    while clients:
        with clients.popitem()[1] as q:
            q.counter("calls").add(1)
    del q, handles
    gc.collect()
    print("forked", flush=True)
signal.pause()
