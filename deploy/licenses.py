#!/usr/bin/env python3
"""Print the licenses and notices of the crates in the binary.

Usage: licenses.py TARGET...
"""

import json
import re
import subprocess
import sys
from collections import defaultdict
from pathlib import Path

NOTICE = re.compile(r"(licen[sc]e|unlicense|copying|copyright|notice)(?!.*\.(rs|jsx?)$)", re.I)


def cargo(*arguments):
    return subprocess.check_output(["cargo", *arguments, "--locked"], text=True)


def dependencies(targets):
    """Yield the name and metadata of each third-party crate in the binary."""
    options = ["--package=quorate", "--no-default-features", "--edges=normal", "--prefix=none"]
    tree = cargo("tree", *options, *(f"--target={target}" for target in targets))
    linked = {" ".join(line.split()[:2]) for line in tree.splitlines()}
    for crate in json.loads(cargo("metadata", "--format-version=1"))["packages"]:
        name = f"{crate['name']} v{crate['version']}"
        if crate["source"] and name in linked:
            yield name, crate


def notices(crate):
    """Yield the crate's license texts, including those of any code it bundles."""
    for path in sorted(Path(crate["manifest_path"]).parent.rglob("*")):
        if path.is_file() and NOTICE.match(path.name):
            yield path.read_text(errors="replace").strip()


def main():
    print("Quorate includes the following third-party crates. Their licenses and notices appear below.")
    print("Crates marked with * don't ship a license file, so the standard text of their license applies.\n")
    users = defaultdict(set)
    for name, crate in dependencies(sys.argv[1:]):
        texts = list(notices(crate))
        origin = ", ".join(filter(None, [*crate["authors"], crate["repository"]]))
        print(f"{name}{'' if texts else ' *'}: {crate['license']}; {origin}")
        for text in texts:
            users[text].add(name)
    for text, names in users.items():
        print("", "=" * 80, *sorted(names), "", text, sep="\n")


if __name__ == "__main__":
    main()
