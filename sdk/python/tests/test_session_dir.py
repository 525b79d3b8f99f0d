"""Tests how session sockets interact with Python's process and object lifetimes.

The shared scenarios cover the other cases.
"""

import asyncio
import gc
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest
from waiting import TIMEOUT

from quorate_client import AsyncQuorate, Quorate
from quorate_client._core.sessions.directory import is_refused
from quorate_client.testing import Member

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs Linux")


@pytest.fixture
def directory(
    quorate_member: Member, monkeypatch: pytest.MonkeyPatch
) -> Iterator[Path]:
    """Set the variable to a directory whose path, unlike `tmp_path`, is short."""
    with tempfile.TemporaryDirectory(dir="/tmp") as path:
        monkeypatch.setenv("QUORATE_SESSION_DIR", path)
        yield Path(path)


def start(program: str) -> subprocess.Popen[bytes]:
    command = [sys.executable, str(Path(__file__).with_name(program))]
    return subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)


def assert_lock_is_held_until_stdin_closes(process: subprocess.Popen[bytes]) -> None:
    assert process.stdin
    with Quorate(ttl=600) as q:
        assert q.try_lock("job") is None
        process.stdin.close()
        q.lock("job", wait=TIMEOUT).acquire().release()


def test_forked_child_keeps_its_parents_session_open(directory: Path) -> None:
    with start("forking_holder.py") as parent:
        assert parent.stdout and parent.stdout.readline() == b"closed\n"
        assert parent.wait(TIMEOUT) == 0
        assert_lock_is_held_until_stdin_closes(parent)
    assert not list(directory.iterdir())


def test_socket_stays_open_during_interpreter_shutdown(directory: Path) -> None:
    with start("exiting_holder.py") as holder:
        assert holder.stdout and holder.stdout.readline() == b"exiting\n"
        assert_lock_is_held_until_stdin_closes(holder)


@pytest.mark.filterwarnings("ignore::ResourceWarning")
def test_socket_outlives_client_and_event_loop_while_lock_is_held(
    directory: Path,
) -> None:
    async def main() -> None:
        async with AsyncQuorate(ttl=600) as q:
            await q.lock("job")
            await q.close(drain=0)

    asyncio.run(main())
    gc.collect()
    [socket] = directory.iterdir()
    assert not is_refused(socket)


def test_empty_option_and_test_helper_ignore_the_variable(
    directory: Path, quorate_member: Member
) -> None:
    for client in (Quorate(session_dir=""), quorate_member.client()):
        with client, client.lock("job"):
            assert not list(directory.iterdir())


def test_directory_is_ignored_with_a_warning_outside_linux(
    directory: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    with monkeypatch.context() as patch:
        patch.setattr(sys, "platform", "freebsd14")
        client = Quorate(ttl=600)
    assert f"ignoring session directory {directory}" in caplog.text
    with client, client.lock("job"):
        assert not list(directory.iterdir())
