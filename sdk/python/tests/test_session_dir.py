"""Tests how session sockets interact with Python's process and object lifetimes.

The shared scenarios cover the other cases.
"""

import asyncio
import gc
import socket
import subprocess
import sys
import tempfile
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest
from waiting import TIMEOUT, eventually

from quorate_client import AsyncQuorate, Quorate
from quorate_client._core.sessions import directory as sockets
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
    [path] = directory.iterdir()
    assert not is_refused(path)


@pytest.mark.parametrize("cause", ["boot ID", "refuses live sockets"])
def test_unsupported_directory_falls_back_to_the_ttl(
    cause: str,
    directory: Path,
    monkeypatch: pytest.MonkeyPatch,
    caplog: pytest.LogCaptureFixture,
) -> None:
    if cause == "boot ID":
        monkeypatch.setattr(sockets, "BOOT_ID", directory / "missing")
    else:
        monkeypatch.setattr(socket.socket, "listen", lambda *_: None)
    with Quorate(ttl=600) as q, q.lock("job"):
        q.group("workers").join("a")  # This opens a second session.
        assert not list(directory.iterdir())
    [warning] = [each for each in caplog.messages if str(directory) in each]
    assert cause in warning


def leave_dead_holder(member: Member, directory: Path) -> Path:
    """Hold the lock `job` for a dead process, and return its socket."""
    with member.client() as q:
        session = q.request("PUT", "sessions/dead", {"ttl": "1h"}).json()
        q.request("PUT", f"locks/job/claims/dead.{'a' * 16}", {})
    path = directory / "dead.new"
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(str(path))
    tag = sockets.tag_of(path.lstat(), sockets.boot_id(), session["scope"])
    return path.rename(path.with_suffix(f".{tag}"))


@pytest.mark.parametrize("first_use", ["block", "call"])
def test_client_created_outside_event_loop_frees_dead_holders_lock(
    first_use: str, quorate_member: Member, directory: Path
) -> None:
    path = leave_dead_holder(quorate_member, directory)
    client = AsyncQuorate(ttl=600)

    async def main() -> None:
        await (client.__aenter__() if first_use == "block" else client.kv.get("x"))
        await asyncio.to_thread(eventually, lambda: not path.exists())
        await client.close()

    asyncio.run(main())
    with quorate_member.client() as q:
        assert q.request("GET", "locks/job").json()["holder"] is None


def test_idle_forked_child_frees_dead_holders_lock(
    quorate_member: Member, directory: Path
) -> None:
    with start("idle_child.py") as parent:
        assert parent.wait(TIMEOUT) == 0
        path = leave_dead_holder(quorate_member, directory)
        eventually(lambda: not path.exists())


@pytest.mark.parametrize("end", ["closed", "dropped"])
def test_idle_thread_ends_with_its_client(end: str, directory: Path) -> None:
    before = set(threading.enumerate())
    client = Quorate()
    [thread] = set(threading.enumerate()) - before
    if end == "closed":
        client.close()
    else:
        del client

    def has_ended() -> bool:
        gc.collect()
        return not thread.is_alive()

    eventually(has_ended)


def test_idle_task_ends_when_its_client_is_dropped(directory: Path) -> None:
    async def main() -> None:
        AsyncQuorate()
        [task] = asyncio.all_tasks() - {asyncio.current_task()}
        async with asyncio.timeout(TIMEOUT):
            while not task.done():
                gc.collect()
                await asyncio.sleep(0.1)

    asyncio.run(main())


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
