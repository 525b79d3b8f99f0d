"""A service that follows its configuration."""

import os
import signal
import sys
import time
from dataclasses import dataclass

from quorate_client import Quorate


@dataclass
class Shop:
    """The settings."""

    pool_size: int


# By default, SIGTERM ends Python without leaving the `with` block.
signal.signal(signal.SIGTERM, lambda *_: sys.exit())

with Quorate(name=os.environ["INSTANCE"]) as q:
    settings = q.config("shop/prod", model=Shop)
    while True:
        time.sleep(1)
        jobs = 1000 // settings.current.pool_size
        print(f"release {settings.version}: {jobs} jobs for each worker", flush=True)
