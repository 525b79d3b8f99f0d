"""Builds and runs the commands listed in catalogs such as drivers.json."""

import json
import os
import subprocess
from pathlib import Path

from quorate_harness import Process

ROOT = Path(__file__).resolve().parents[3]


class Program:
    """An entry in `catalog`, such as "drivers", "services", or "guides"."""

    def __init__(self, catalog, name):
        entries = json.loads((ROOT / f"sdk/tests/{catalog}.json").read_text())
        self._entry = entries[name]
        self._variables = {
            "root": ROOT,
            "sdk": ROOT / "sdk",
            "tools": os.environ["QUORATE_TOOLS"],
            "target": ROOT / os.environ.get("CARGO_TARGET_DIR", "target"),
            "work": os.environ["QUORATE_SDK_WORK"],
        }
        self.name = name
        self.without = self._entry.get("without", [])

    def build(self):
        for step in self._entry.get("build", []):
            subprocess.run([self._expand(word) for word in step], check=True, cwd=ROOT)

    def start(self, log, env=None, port=None, arguments=(), **options):
        command = [self._expand(word, port) for word in self._entry["run"]]
        command += arguments
        environment = os.environ | (env or {})
        for name, value in self._entry.get("env", {}).items():
            environment[name] = self._expand(value, port)
        return Process(command, log, env=environment, cwd=ROOT, **options)

    def _expand(self, word, port=None):
        for name, value in (self._variables | {"port": port}).items():
            word = word.replace("{" + name + "}", str(value))
        return word


def driver_names(options):
    """Return every driver that pytest's `--sdk` options name."""
    return sorted({name for mix in options.sdk for name in mix.split("+")})
