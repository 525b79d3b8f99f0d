"""Save fixtures so that they can't be overwritten, and pack directories into them."""

import hashlib
import tarfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
# scripts/lint-fixtures.sh checks these hashes.
SUMS = ROOT / "tests/compatibility/SHA256SUMS"


def freeze(file, content):
    """Create a fixture and list its hash. Raise `FileExistsError` if it exists."""
    file.parent.mkdir(parents=True, exist_ok=True)
    with file.open("xb") as output:
        output.write(content)
    with SUMS.open("a") as sums:
        sums.write(f"{hashlib.sha256(content).hexdigest()}  {file.relative_to(ROOT)}\n")


def is_frozen(path):
    """Return whether a fixture was ever recorded, even if it has since been deleted."""
    listed = [ROOT / line[66:] for line in SUMS.read_text().splitlines()]
    return path.exists() or any(file.is_relative_to(path) for file in listed)


def pack(folder, file):
    """Archive a directory. Unlike Git, an archive keeps the file modes."""

    def anonymous(entry):
        entry.uid = entry.gid = entry.mtime = 0
        entry.uname = entry.gname = ""
        return entry

    with tarfile.open(file, "w:xz") as archive:
        archive.add(folder, folder.name, filter=anonymous)


def extract(file, folder):
    with tarfile.open(file) as archive:
        # Python warns if there's no filter, but filters have only existed since 3.11.4.
        archive.extraction_filter = getattr(tarfile, "data_filter", None)
        archive.extractall(folder)
