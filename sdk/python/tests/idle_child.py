"""Creates a client and exits, leaving a forked child that idles until stdin closes."""

import os
import sys

from quorate_client import Quorate

q = Quorate(ttl=600)
if not os.fork():
    sys.stdin.read()
    q.close()
