#!/usr/bin/env python3
"""Run the previous release's doc examples against a binary.

Usage: old_docs.py SOURCE PROGRAM

We import that release's runner (tests/clients/docs/run.py), which knows how to set up
and check its pages. The runner's own loop skips the rest of a block after a failure, so
we use a loop that keeps going. That way, a deliberate break only hides one example.
"""

import copy
import sys
from collections.abc import Callable, Generator, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import breaks
import run as runner

# Pairs of old and new text.
Replacements = list[list[str]]
# Maps the name of each example that's listed in breaks.toml to its replacements.
Listed = dict[str, Replacements]


@dataclass
class Result:
    """The outcome of an example or a setup."""

    name: str
    # The output, if it failed as written.
    failure: str | None = None
    # A problem that no entry in breaks.toml can excuse.
    error: str | None = None


def main(source: Path, program: Path) -> None:
    listed: Listed = {}
    for entry in breaks.read(source):
        for name in entry.fails:
            if not breaks.is_sdk_test(name):
                replacements = listed.setdefault(name, [])
                replacements += [entry.replace] if entry.replace else []

    scenes = [scene for page in runner.PAGES for scene in runner.scenes(page)]
    # Scenes spend most of their time waiting, so we run them in parallel.
    with ThreadPoolExecutor(6) as pool:
        done = pool.map(partial(run_scene, program, listed), scenes)
        results = [result for scene in done for result in scene]

    print(f"ran {len(results)} doc examples")
    errors = [f"FAILED {each.name}: {each.error}\n" for each in results if each.error]
    for error in errors:
        print(error)
    failures = {each.name: each.failure for each in results if each.failure}
    breaks.check(set(listed), failures)
    sys.exit(bool(errors))


def run_scene(program: Path, listed: Listed, scene: runner.Scene) -> list[Result]:
    """Run a scene, which is a group of a page's examples that share a setup."""
    reader = Reader(program, listed, scene)
    if not listed.get(reader.setup):
        return list(reader.read([]))

    # A broken setup often exits with 0, and only shows in the examples that follow it.
    with closing(Reader(program, listed, scene).read([])) as as_written:
        problems = (
            each.failure or each.error
            for each in as_written
            if each.error or (each.failure and each.name not in listed)
        )
        problem = next(problems, None)
    return [Result(reader.setup, problem), *reader.read(listed[reader.setup])]


class Reader:
    """Runs a scene's examples in a shell of its own."""

    def __init__(self, program: Path, listed: Listed, scene: runner.Scene) -> None:
        self.program = program
        self.listed = listed
        # A scene remembers the IDs and the programs that it has seen.
        self.scene = copy.deepcopy(scene)
        self.setup = f"{scene.page}:{scene.blocks[0][0]} (setup)"

    def read(self, for_setup: Replacements) -> Generator[Result]:
        with closing(runner.Shell(self.program, self.scene.page)) as self.shell:
            try:
                self.run_command(*self.scene.setting, for_setup)
            except runner.Failure as failure:
                yield Result(self.setup, error=str(failure))
                return
            for name, example in self.examples():
                if self.shell.process.returncode is not None:
                    yield Result(name, error="an earlier example ended the shell")
                    return
                yield self.attempt(name, example)

    def examples(self) -> Iterator[tuple[str, Callable[[Replacements], None]]]:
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

    def attempt(self, name: str, example: Callable[[Replacements], None]) -> Result:
        """Run an example as written and, if that fails, with its replacements."""
        result = Result(name)
        try:
            example([])
        except runner.Failure as failure:
            result.failure = f"{failure}\n--- after {self.setup}"
        replacements = self.listed.get(name)
        if result.failure and replacements and self.shell.process.returncode is None:
            try:
                example(replacements)
            except runner.Failure as failure:
                result.error = f"it still fails with {replacements}\n{failure}"
        return result

    def run_command(self, command: str, shown: str | None, pairs: Replacements) -> None:
        shown = shown and replace(shown, pairs)
        self.scene.expect(self.shell, replace(command, pairs), shown)

    def run_program(self, language: str, text: str, pairs: Replacements) -> None:
        # Each program starts with the earlier ones, so a failed one must be left out.
        earlier = dict(self.scene.programs)
        try:
            self.scene.run_program(self.shell, language, replace(text, pairs))
        except runner.Failure:
            self.scene.programs = earlier
            raise


def replace(text: str, pairs: Replacements) -> str:
    for old, new in pairs:
        text = text.replace(old, new)
    return text


if __name__ == "__main__":
    main(*map(Path, sys.argv[1:]))
