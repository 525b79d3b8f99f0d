"""Hold a lock using the client from docs/clients/http.md.

Usage: plain.py locks/NAME

The script prints the fencing token, and releases the lock when its standard input is
closed.
"""

import json
import select
import sys

from quorate_harness import guide_client

with guide_client.load().hold(f"/v1/{sys.argv[1]}/claims") as tokens:
    print(json.dumps({"token": next(tokens)}), flush=True)
    while not select.select([sys.stdin], [], [], 0.2)[0]:
        next(tokens)
