"""Proves that a process has died, using a Unix socket for each of its sessions.

The kernel closes a listening socket once the process and its forked children are gone,
and only then refuses connections to it. The tag in the socket's name rules out the
other reasons for a refusal, such as a copied file or another host's socket.
"""

import errno
import hashlib
import os
import re
import socket
import stat
import sys
from contextlib import suppress
from pathlib import Path

from ..base.diagnostics import log

LONGEST_PATH_BYTES = 70
"""A socket's address has room for 107 bytes, including the socket's own name."""

BOOT_ID = Path("/proc/sys/kernel/random/boot_id")
SOCKET_NAME = re.compile(r"[0-9a-f]{1,16}\.[0-9a-f]{16}")


def clean_session_dir(directory: str | os.PathLike[str]) -> Path | None:
    """Return the directory's absolute path, or None if there isn't one we can use."""
    if not directory:
        return None
    if sys.platform != "linux":
        # BSD kernels also refuse connections when a live process's backlog is full.
        log.warning(
            "ignoring session directory %s because it's only supported on Linux",
            directory,
        )
        return None
    path = os.path.abspath(directory)
    if "\0" in path:
        raise ValueError(f"session directory {path!r} contains a null character")
    if len(os.fsencode(path)) > LONGEST_PATH_BYTES:
        raise ValueError(
            f"session directory {path} is too long: its absolute path must be at most "
            f"{LONGEST_PATH_BYTES} bytes"
        )
    return Path(path)


class Unsupported(Exception):
    """A socket can't prove a process's death on this host or file system."""


class SessionSocket:
    """A session's listening socket.

    We keep a bare file descriptor, because Python closes a socket object when it's
    garbage collected or the interpreter shuts down. Holders may still be running at
    either point.
    """

    def __init__(self, directory: Path, session_id: str, scope: str) -> None:
        self._pid = os.getpid()
        # Scans ignore this name, so nobody can find the socket before it's listening.
        unready = directory / f"{session_id}.new"
        boot = boot_id()
        try:
            directory.mkdir(mode=0o700, parents=True, exist_ok=True)
            with socket.socket(socket.AF_UNIX) as listener:
                listener.bind(str(unready))
                listener.listen(0)
                if is_refused(unready):
                    unlink(unready)
                    raise Unsupported("its file system refuses live sockets")
                tag = tag_of(unready.lstat(), boot, scope)
                self._path = unready.rename(directory / f"{session_id}.{tag}")
                self._descriptor = listener.detach()
        except OSError as error:
            unlink(unready)
            reason = f"failed to use session directory {directory}: {error.strerror}"
            raise OSError(error.errno, reason) from error

    def close(self) -> None:
        """Remove the socket, unless it belongs to the process we were forked from."""
        if self._pid == os.getpid():
            unlink(self._path)
            os.close(self._descriptor)


def scan(directory: Path, scope: str) -> tuple[list[Path], set[Path]]:
    """Return the sockets that prove a death, and the ones that have the wrong tag."""
    dead, foreign = [], set()
    boot = boot_id()
    for path, file in own_sockets(directory).items():
        if path.suffix != f".{tag_of(file, boot, scope)}":
            foreign.add(path)
        elif is_refused(path):
            dead.append(path)
    return dead, foreign


def any_refuses(directory: Path, ignored: set[Path]) -> bool:
    """Return whether a scan might find a dead process."""
    try:
        return any(map(is_refused, own_sockets(directory).keys() - ignored))
    except OSError:
        return False  # Usually, no session has created the directory yet.


def own_sockets(directory: Path) -> dict[Path, os.stat_result]:
    """Return the session sockets that belong to this process's user."""
    sockets = {}
    for path in directory.iterdir():
        if SOCKET_NAME.fullmatch(path.name):
            with suppress(OSError):
                file = path.lstat()
                if stat.S_ISSOCK(file.st_mode) and file.st_uid == os.geteuid():
                    sockets[path] = file
    return sockets


def is_refused(path: Path) -> bool:
    """Try to connect. A live process's full backlog gives `EAGAIN` instead."""
    with socket.socket(socket.AF_UNIX) as probe:
        probe.setblocking(False)
        return probe.connect_ex(str(path)) == errno.ECONNREFUSED


def tag_of(file: os.stat_result, boot: str, scope: str) -> str:
    identity = f"{boot} {file.st_dev} {file.st_ino} {scope}"
    return hashlib.sha256(identity.encode()).hexdigest()[:16]


def boot_id() -> str:
    try:
        boot = BOOT_ID.read_text().strip()
    except OSError as error:
        raise Unsupported(f"the boot ID can't be read ({error})") from error
    if not boot:
        raise Unsupported(f"the boot ID in {BOOT_ID} is empty")
    return boot


def unlink(path: Path) -> None:
    """Remove a socket if possible. If it's left behind, a later scan will try again."""
    with suppress(OSError):
        path.unlink()
