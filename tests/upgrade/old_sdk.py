#!/usr/bin/env python3
"""Run the previous release's Python SDK against a binary.

Usage: old_sdk.py SOURCE PROGRAM

This runs that release's shared scenarios and the code in its guides' "With an SDK"
sections. pytest also loads this file as a plugin, to tell us which tests failed.
"""

import os
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

import breaks

# The exit statuses with which pytest reports that it ran all of the tests.
FINISHED = (0, 1)


def main(source: Path, program: Path) -> None:
    names = (name for entry in breaks.read(source) for name in entry.fails)
    listed = set(filter(breaks.is_sdk_test, names))
    here = Path(__file__).resolve()
    command = [str(source / "sdk/tests/run.sh"), "scenarios", "guides"]
    command += ["--sdk=python", "--guide=python", "--quiet", "-p", here.stem]
    with tempfile.NamedTemporaryFile("r") as failed:
        variables = {
            "QUORATE_PROGRAM": str(program),
            "PYTHONPATH": str(here.parent),
            "FAILED_TESTS": failed.name,
        }
        result = subprocess.run(command, env=os.environ | variables, check=False)
        failures = dict.fromkeys(failed.read().splitlines(), "See the output above.")
    if result.returncode not in FINISHED or bool(result.returncode) != bool(failures):
        sys.exit(f"pytest didn't finish the tests (exit status {result.returncode})")
    breaks.check(listed, failures)


def pytest_runtest_logreport(report: Any) -> None:
    if report.failed:
        with open(os.environ["FAILED_TESTS"], "a") as failed:
            print(report.nodeid, file=failed)


if __name__ == "__main__":
    main(*map(Path, sys.argv[1:]))
