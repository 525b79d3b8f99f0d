#!/usr/bin/env python3
"""Runs a command while holding a lock, with its fencing token in LOCK_TOKEN: mutex.py NAME COMMAND..."""

import os
import subprocess
import sys

from client import call
from session import Session

name, *command = sys.argv[1:]
with Session("mutex.py") as session:
    # When a wait ends, the place in the line is kept, so asking again loses nothing.
    wish = {"wait": "30s", "keep_position": True}
    while (claim := call("PUT", f"/v1/locks/{name}/claims/{session.id}", wish))["state"] != "held":
        print(f"waiting in place {claim['position']}", file=sys.stderr)
    job = subprocess.Popen(command, env={**os.environ, "LOCK_TOKEN": str(claim["token"])})
    session.when_lost(job.kill)
    try:
        sys.exit(job.wait())
    finally:
        job.kill()  # Nothing of it goes on when the lock is given back.
        job.wait()
