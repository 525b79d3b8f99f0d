"""Start the contender programs and send them commands. README.md has the protocol."""

import select
import sys
import time
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from subprocess import PIPE
from typing import Any

from quorate_harness import TIMEOUT, Process
from servers import HERE, java

SDK = HERE.resolve().parents[1] / "sdk"
LANGUAGES = ("go", "rust", "java", "typescript", "python")


@dataclass(frozen=True)
class Load:
    recipe: str
    name: str
    callers: int = 1
    size: int = 0
    backlog: int = 0


@dataclass(frozen=True)
class Program:
    # The contender takes the server's address after this.
    command: list[str | Path]
    server: str = "quorate"
    python_sdk: Path = SDK / "python/src"
    # How many seconds of load its JIT compiler needs, at first and for each new load.
    warm_up: tuple[float, float] = (0, 0.1)


def programs(rust: Path, baseline: Path) -> dict[str, Program]:
    """Return every contender. `baseline` is another commit's sdk directory."""
    go = HERE / "fleet/contender/contender"
    python: list[str | Path] = [sys.executable, HERE / "contender.py"]
    node: list[str | Path] = ["node", HERE / "contender.mjs"]
    return {
        "go": Program([go, "sdk"]),
        "rust": Program([rust, "sdk"]),
        "java": Program(java("bench.Contender", "sdk"), warm_up=(8, 1)),
        "typescript": Program([*node, SDK / "typescript"], warm_up=(2, 0.4)),
        "python": Program([*python, "sdk"]),
        "asyncio": Program([*python, "asyncio"]),
        "etcd": Program([go, "etcd"], "etcd"),
        "redis": Program([*python, "redis"], "redis"),
        "old-typescript": Program([*node, baseline / "typescript"], warm_up=(2, 0.4)),
        "old-python": Program([*python, "sdk"], python_sdk=baseline / "python/src"),
    }


class Contender(ExitStack):
    """A subprocess that uses one library."""

    def __init__(self, command: list[str | Path], **options: Any) -> None:
        super().__init__()
        process = Process(command, stdin=PIPE, stdout=PIPE, text=True, **options)
        self._process: Process = self.enter_context(process)
        self.pid = process.pid

    def run(self, load: Load, seconds: float) -> int:
        """Repeat an operation, and return how many times it completed."""
        process = self._process
        assert process.stdout
        words = (load.recipe, load.name, load.callers, load.size, load.backlog)
        print(*words, round(seconds * 1000), file=process.stdin, flush=True)
        if not select.select([process.stdout], [], [], seconds + TIMEOUT)[0]:
            raise TimeoutError(f"{process.args!r} didn't finish {load}")
        if not (line := process.stdout.readline()):
            process.wait()
            raise process.failure()
        return int(line)

    def rate(self, load: Load, seconds: float) -> float:
        began = time.monotonic()
        return self.run(load, seconds) / (time.monotonic() - began)
