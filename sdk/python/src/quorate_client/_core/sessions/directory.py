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
SOCKET_NAME = re.compile(r"([0-9a-f]{1,16})\.([0-9a-f]{16})")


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
        try:
            directory.mkdir(mode=0o700, parents=True, exist_ok=True)
            with socket.socket(socket.AF_UNIX) as listener:
                listener.bind(str(unready))
                listener.listen(0)
                tag = tag_of(unready.lstat(), boot_id(), scope)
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


def dead_sockets(directory: Path, scope: str) -> dict[str, Path]:
    """Return the sockets of processes that are provably dead, keyed by session ID."""
    dead = {}
    boot = boot_id()
    for path in directory.iterdir():
        if name := SOCKET_NAME.fullmatch(path.name):
            with suppress(OSError):
                file = path.lstat()
                is_own = stat.S_ISSOCK(file.st_mode) and file.st_uid == os.geteuid()
                if is_own and name[2] == tag_of(file, boot, scope) and is_refused(path):
                    dead[name[1]] = path
    return dead


def is_refused(path: Path) -> bool:
    """Try to connect. A live process's full backlog gives `EAGAIN` instead."""
    with socket.socket(socket.AF_UNIX) as probe:
        probe.setblocking(False)
        return probe.connect_ex(str(path)) == errno.ECONNREFUSED


def tag_of(file: os.stat_result, boot: str, scope: str) -> str:
    identity = f"{boot} {file.st_dev} {file.st_ino} {scope}"
    return hashlib.sha256(identity.encode()).hexdigest()[:16]


def boot_id() -> str:
    return BOOT_ID.read_text().strip()


def unlink(path: Path) -> None:
    """Remove a socket if possible. If it's left behind, a later scan will try again."""
    with suppress(OSError):
        path.unlink()
