"""Record the SDKs' configuration caches, using the SDKs in this checkout.

The check needs every SDK's toolchain, so it's a scenario in sdk/tests instead. See
test_stored_caches.py.
"""

import os
import subprocess
import sys

from fixtures import ROOT

FILES = ["sdk-caches"]


def record(program, folder):
    subprocess.run([ROOT / "tests/clients/run.sh", "--install", "sdk"], check=True)
    command = [sys.executable, ROOT / "sdk/tests/record_caches.py", folder / FILES[0]]
    env = os.environ | {"QUORATE_PROGRAM": program}
    subprocess.run(command, env=env, check=True)
