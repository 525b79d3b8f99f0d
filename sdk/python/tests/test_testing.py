"""Tests the parts of the test helper that are specific to Python."""

import os
import re
import subprocess
import sys
from datetime import datetime
from pathlib import Path

import pytest

from quorate_client import Quorate
from quorate_client.testing import Member

GUIDE = Path(__file__).parents[3] / "docs/clients/sdks.md"


def run_pytest(directory: Path, source: str) -> None:
    (directory / "test_service.py").write_text(source)
    subprocess.run([sys.executable, "-m", "pytest"], cwd=directory, check=True)


def write_binary(directory: Path, message: str) -> Path:
    """Write a `quorate` that fails with `message`, so we can tell which one was run."""
    binary = directory / "quorate"
    directory.mkdir()
    binary.write_text(f"#!/bin/sh\necho {message} >&2\n")
    binary.chmod(0o755)
    return binary


def test_example_in_the_guide_passes(tmp_path: Path) -> None:
    example = re.search(r"```python\n(.*?)```", GUIDE.read_text(), re.DOTALL)
    assert example
    run_pytest(tmp_path, example[1])


def test_outage_ends_with_its_test(tmp_path: Path) -> None:
    source = """
def test_first(quorate_member):
    quorate_member.start_outage()

def test_second(quorate):
    quorate.kv.put("key", "value")
"""
    run_pytest(tmp_path, source)


def test_binary_comes_from_argument_then_variable_then_wheel_then_path(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    record = tmp_path / "lib/quorate_server-0.1.0.dist-info/RECORD"
    record.parent.mkdir(parents=True)
    record.write_text("../bin/quorate,,\n")
    (record.parent / "METADATA").write_text("Name: quorate-server\n")
    monkeypatch.syspath_prepend(tmp_path / "lib")
    in_wheel = write_binary(tmp_path / "bin", "wheel")
    monkeypatch.setenv("PATH", str(write_binary(tmp_path / "a", "path").parent))
    monkeypatch.setenv("QUORATE_PROGRAM", str(write_binary(tmp_path / "b", "variable")))

    with pytest.raises(RuntimeError, match="exited: argument"):
        Member(write_binary(tmp_path / "c", "argument"))
    with pytest.raises(RuntimeError, match="exited: variable"):
        Member()
    monkeypatch.delenv("QUORATE_PROGRAM")
    with pytest.raises(RuntimeError, match="exited: wheel"):
        Member()
    in_wheel.unlink()
    in_target = write_binary(tmp_path / "lib/bin", "target")
    with pytest.raises(RuntimeError, match="exited: target"):
        Member()
    in_target.unlink()
    with pytest.raises(RuntimeError, match="exited: path"):
        Member()


def test_close_returns_while_another_process_holds_the_pipe() -> None:
    member = Member()
    assert member._process.stdin
    inherited = os.dup(member._process.stdin.fileno())
    member.close()
    os.close(inherited)


def test_due_time_without_time_zone_is_rejected(
    quorate: Quorate, quorate_member: Member
) -> None:
    with pytest.raises(ValueError, match="time zone"):
        quorate_member.fire_tick(quorate, "nightly", datetime(2030, 1, 1))
