"""Read the deliberate breaks in breaks.toml, and compare a run's failures with them."""

import re
import sys
import tomllib
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

LIST = Path(__file__).resolve().with_name("breaks.toml")
CHANGELOG = LIST.parents[2] / "CHANGELOG.md"


@dataclass
class Break:
    """An entry in breaks.toml, which describes the fields."""

    changelog: str
    fails: list[str]
    replace: list[str] | None = None


def read(source: Path) -> list[Break]:
    """Return the breaks since the release in `source`, or exit if one is invalid."""
    manifest = tomllib.loads((source / "Cargo.toml").read_text())
    major, minor, _ = manifest["workspace"]["package"]["version"].split(".", 2)
    heading = f"### Upgrading from {major}.{minor}"
    steps = changelog_items(heading)

    tables = tomllib.loads(LIST.read_text())
    breaks = [Break(**entry) for entry in tables.pop("break", [])]
    if tables:
        sys.exit(f"{LIST}: expected only [[break]] tables, but found {list(tables)}")
    for entry in breaks:
        words = " ".join(entry.changelog.split())
        count = sum(words in step for step in steps) if words else 0
        if count != 1:
            sys.exit(
                f"{LIST}: {words!r} must be in exactly one item under {heading!r} in "
                f"CHANGELOG.md, but it's in {count}"
            )
        if not entry.fails:
            sys.exit(f"{LIST}: {words!r} lists nothing that fails")
        if not entry.replace and any(name.endswith("(setup)") for name in entry.fails):
            sys.exit(f"{LIST}: {words!r} lists a setup, so it needs `replace`")
    return breaks


def is_sdk_test(name: str) -> bool:
    """Return whether an entry of `fails` is an SDK test rather than a doc example."""
    return "::" in name


def check(listed: set[str], failures: Mapping[str, str]) -> None:
    """Exit unless exactly the listed names failed. `failures` maps names to output."""
    unlisted = sorted(failures.keys() - listed)
    stale = sorted(listed - failures.keys())
    for name in unlisted:
        print(f"FAILED {name}\n{failures[name]}\n")
    for name in stale:
        print(f"FAILED {name} didn't fail or doesn't exist. Remove it from {LIST}.")
    if unlisted:
        print(
            "Programs that follow the previous release's docs must keep working. If a "
            f"break is deliberate, add it to {LIST} and its upgrade step to "
            "CHANGELOG.md."
        )
    if unlisted or stale:
        sys.exit(1)
    print(f"ok, with {len(listed)} expected failures")


def changelog_items(heading: str) -> list[str]:
    """Return the list items under the heading, each joined into one line."""
    section = CHANGELOG.read_text().partition(f"\n{heading}\n")[2]
    section = re.split(r"^#{1,3} ", section, flags=re.MULTILINE)[0]
    items = re.split(r"^(?:-|\d+\.) ", section, flags=re.MULTILINE)[1:]
    return [" ".join(item.split()) for item in items]
