"""Record the SDKs' configuration caches, using the SDKs in this checkout.

The check needs every SDK's toolchain, so it's a scenario in sdk/tests instead. See
test_stored_caches.py.
"""

import subprocess

from fixtures import ROOT

FILES = ["sdk-caches"]
SCRIPT = """
. scripts/tools.sh
tests/clients/run.sh --install sdk
QUORATE_TOOLS=$tools QUORATE_PROGRAM=$1 python3 sdk/tests/record_caches.py "$2"
"""


def record(program, folder):
    command = ["bash", "-ec", SCRIPT, "bash", program, folder / "sdk-caches"]
    subprocess.run(command, cwd=ROOT, check=True)
