#!/usr/bin/env python3
"""Run the previous release's doc examples against a binary.

Usage: old_docs.py SOURCE PROGRAM

We import that release's runner (tests/clients/docs/run.py), which knows how to set up
and check its pages. The runner's own loop skips the rest of a block after a failure, so
we use a loop that keeps going. That way, a deliberate break only hides one example.
"""

import sys
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import breaks
import run as runner

# An example runs when it's called. The argument rewrites the example's text first.
Rewrite = Callable[[str], str]
Example = Callable[[Rewrite], None]


def main(source: Path, program: Path) -> None:
    listed = [
        (name, entry)
        for entry in breaks.read(source)
        for name in entry.fails
        if not breaks.is_sdk_test(name)
    ]
    scenes = [scene for page in runner.PAGES for scene in runner.scenes(page)]
    readers = [Reader(scene, program, listed) for scene in scenes]
    # Scenes spend most of their time waiting, so we run them in parallel.
    with ThreadPoolExecutor(6) as pool:
        list(pool.map(Reader.read, readers))

    print(f"{sum(reader.passed for reader in readers)} doc examples passed")
    if errors := [error for reader in readers for error in reader.errors]:
        print("\n\n".join(f"FAILED {error}" for error in errors), end="\n\n")
    failures = {name: text for each in readers for name, text in each.failures.items()}
    breaks.check({name for name, _ in listed}, failures)
    sys.exit(bool(errors))


class Reader:
    """Runs a scene, which is a group of a page's examples that share a shell."""

    def __init__(
        self,
        scene: runner.Scene,
        program: Path,
        listed: list[tuple[str, breaks.Break]],
    ) -> None:
        self.scene = scene
        self.program = program
        self.listed = listed
        self.shell: runner.Shell = None
        self.passed = 0
        # The output of each example that failed as written.
        self.failures: dict[str, str] = {}
        # The problems that no entry in breaks.toml can excuse.
        self.errors: list[str] = []

    def read(self) -> None:
        setup = f"{self.scene.page}:{self.scene.blocks[0][0]} (setup)"
        try:
            can_go_on = self.attempt(setup, self.set_up)
            for name, example in self.examples():
                if not can_go_on or self.shell.process.returncode is not None:
                    self.errors.append(f"{name} and the examples after it couldn't run")
                    return
                self.passed += self.attempt(name, example)
        finally:
            if self.shell:
                self.shell.close()

    def examples(self) -> Iterator[tuple[str, Example]]:
        page = self.scene.page
        for first, language, lines in self.scene.blocks:
            if language in runner.PROGRAMS:
                text = "\n".join(lines)
                yield f"{page}:{first}", partial(self.run_program, language, text)
                continue
            for offset, command, shown in runner.commands(lines, language):
                if not runner.is_left_out(command):
                    example = partial(self.run_command, command, shown)
                    yield f"{page}:{first + offset}", example

    def attempt(self, name: str, example: Example) -> bool:
        """Return whether the example passes, either as written or once it's upgraded."""
        try:
            example(lambda text: text)
            return True
        except runner.Failure as failure:
            self.failures[name] = str(failure)

        steps = [
            entry.replace
            for listed, entry in self.listed
            if listed == name and entry.replace
        ]
        if not steps or self.shell.process.returncode is not None:
            return False

        def upgrade(text: str) -> str:
            for old, new in steps:
                text = text.replace(old, new)
            return text

        try:
            example(upgrade)
            return True
        except runner.Failure as failure:
            self.errors.append(f"{name}, even with the replacement {steps}\n{failure}")
            return False

    def set_up(self, rewrite: Rewrite) -> None:
        # A failed setup may have left files and members behind.
        if self.shell:
            self.shell.close()
        self.shell = runner.Shell(self.program, self.scene.page)
        command, shown = self.scene.setting
        self.run_command(command, shown, rewrite)

    def run_command(self, command: str, shown: str | None, rewrite: Rewrite) -> None:
        self.scene.expect(self.shell, rewrite(command), shown and rewrite(shown))

    def run_program(self, language: str, text: str, rewrite: Rewrite) -> None:
        # Each program starts with the earlier ones, so a failed one must be left out.
        earlier = dict(self.scene.programs)
        try:
            self.scene.run_program(self.shell, language, rewrite(text))
        except runner.Failure:
            self.scene.programs = earlier
            raise


if __name__ == "__main__":
    main(*map(Path, sys.argv[1:]))
