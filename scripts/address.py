#!/usr/bin/env python3
"""Set the repository's address in every tracked file.

This changes the Go module path, the Maven group, the container image, and links to the
repository. You can run it again if the repository moves.
"""

import argparse
import re
import shutil
import subprocess
import sys
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).resolve().parents[1]


class Names(NamedTuple):
    url: str
    go_module: str
    image: str
    maven_group: str


def main():
    new = requested_names()
    if not shutil.which("go"):
        sys.exit("Go must be installed, because the renamed imports have to be sorted")
    old = current_names()
    changed = [file for file in tracked_files() if rewrite(file, old, new)]
    for file in changed:
        if file.suffix == ".go":
            subprocess.run(["gofmt", "-w", file], check=True)
        elif file.name == "go.mod":
            subprocess.run(["go", "mod", "edit", "-fmt", file], check=True)
    for label, name in zip(["Repository", "Go module", "Image", "Maven group"], new):
        print(f"{label + ':':13}{name}")
    print(f"Changed {len(changed)} files.")


def requested_names():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("repository", help="github.com/OWNER/NAME")
    parser.add_argument("maven_group", nargs="?", help="defaults to io.github.OWNER")
    arguments = parser.parse_args()
    match = re.fullmatch(
        r"(?:https://)?github\.com/([a-zA-Z0-9-]+)/([\w.-]+?)(?:\.git)?/?",
        arguments.repository,
        re.ASCII,
    )
    if not match:
        parser.error(f"expected github.com/OWNER/NAME, got {arguments.repository!r}")
    owner, name = match.groups()
    group = arguments.maven_group or f"io.github.{owner.lower()}"
    if not re.fullmatch(r"[a-z0-9_-]+(\.[a-z0-9_-]+)+", group):
        parser.error(f"expected a Maven group such as com.example, got {group!r}")
    return Names(
        url=f"https://github.com/{owner}/{name}",
        go_module=f"github.com/{owner}/{name}/sdk/go",
        image=f"ghcr.io/{owner}/{name}".lower(),
        maven_group=group,
    )


def current_names():
    def find(file, pattern):
        match = re.search(pattern, (ROOT / file).read_text("utf-8"), re.MULTILINE)
        return match[1] if match else sys.exit(f"nothing in {file} matches {pattern}")

    return Names(
        url=find("Cargo.toml", r'^repository = "(.+)"'),
        go_module=find("sdk/go/go.mod", r"^module (\S+)"),
        image=find("deploy/chart/values.yaml", r"^  repository: (\S+)"),
        maven_group=find("sdk/java/pom.xml", r"<groupId>(.+)</groupId>"),
    )


def tracked_files():
    names = subprocess.check_output(["git", "ls-files", "-z"], cwd=ROOT, text=True)
    files = (ROOT / name for name in names.split("\0"))
    return [file for file in files if file.is_file() and not file.is_symlink()]


def rewrite(file, old, new):
    """Replace the old names in a file, and return whether it changed."""
    try:
        before = text = file.read_bytes().decode()
    except UnicodeDecodeError:
        return False
    for old_name, new_name in zip(spellings(old), spellings(new)):
        # Only whole names count. For example, the path of a clone's Go SDK can end in
        # the module's name.
        start = r"(?<![\w./-])" if old_name[0].isalnum() else ""
        end = r"(?![\w-])" if old_name[-1].isalnum() else ""
        text = re.sub(start + re.escape(old_name) + end, new_name, text)
    if text != before:
        file.write_bytes(text.encode())
    return text != before


def spellings(names):
    """Return the names as they appear in files. The Maven group needs some context,
    because it can be as short as the project's name.
    """
    return [
        names.url,
        names.go_module,
        names.image,
        f"<groupId>{names.maven_group}</groupId>",
        f"{names.maven_group}:quorate-",
    ]


if __name__ == "__main__":
    main()
