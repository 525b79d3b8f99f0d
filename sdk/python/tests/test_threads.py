"""Tests behavior specific to the threaded client. See sdk/tests for the rest."""

import pickle
from logging import LogRecord
from queue import SimpleQueue
from typing import Any
from unittest.mock import create_autospec

import pytest
from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

from quorate_client import Held, LockHeld, LockLost, Message, Quorate, Settings
from quorate_client.testing import Member


def test_sync_worker_rejects_coroutine_handler(q: Quorate) -> None:
    async def handle(message: Message) -> None:
        pass

    def disguised(message: Message) -> Any:
        return handle(message)

    with pytest.raises(TypeError, match="AsyncQuorate"):
        q.queue("jobs").work(handle)  # type: ignore[arg-type]
    errors = SimpleQueue[Exception]()
    q.queue("jobs").send("one")
    worker = q.queue("jobs").work(disguised, on_error=errors.put)
    assert isinstance(errors.get(timeout=60), TypeError)
    assert worker.stop()
    assert q.request("GET", "queues/jobs").json()["messages"] == 1


def test_exiting_block_raises_error_if_lock_was_lost(
    q: Quorate, quorate_member: Member
) -> None:
    with pytest.raises(LockLost), q.lock("x") as held:
        quorate_member.lose_lock(q, "x")
        assert held.lost.wait(60)


def test_entering_released_handle_raises_lock_lost(q: Quorate) -> None:
    held = q.lock("x").acquire()
    held.release()
    with pytest.raises(LockLost), held:
        pytest.fail("the block ran without the lock")


def test_raw_requests_preserve_binary_bodies(q: Quorate) -> None:
    q.request("PUT", "/v1/kv/binary", body=b"\xff\x00\x01")
    assert q.request("GET", "/v1/kv/binary").body == b"\xff\x00\x01"


def test_group_observer_sees_joins_and_leaves(q: Quorate) -> None:
    states = q.group("api").observe()
    assert next(states) == []
    membership = q.group("api").join("a")
    assert [member.value for member in next(states)] == ["a"]
    membership.leave()
    assert next(states) == []
    states.close()


def test_watch_starts_with_multipart_snapshot(q: Quorate) -> None:
    for number in range(3):
        q.kv.put(f"/large/{number}", b"x" * 700_000)
    changes = q.kv.watch("/large/")
    assert [next(changes).key for _ in range(3)] == [
        entry.key for entry in q.kv.list("/large/")
    ]
    changes.close()


def test_only_foreground_requests_create_spans(q: Quorate) -> None:
    exporter = InMemorySpanExporter()
    provider = TracerProvider()
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    trace.set_tracer_provider(provider)
    with provider.get_tracer("test").start_as_current_span("job"), q.lock("x"):
        pass
    spans = exporter.get_finished_spans()
    assert [span.name for span in spans] == ["quorate PUT", "quorate DELETE", "job"]
    assert spans[0].parent == spans[2].context


def test_public_types_can_be_constructed_and_mocked() -> None:
    assert pickle.loads(pickle.dumps(LockHeld("taken", "b"))).holder == "b"
    assert Message(b"[1]").json() == [1]
    assert Settings({"pool.size": 5})["pool.size"] == 5
    assert {"token", "lost", "release"} <= set(dir(create_autospec(Held)))


def test_all_loss_signals_fire_before_first_log_message(
    q: Quorate, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    handles = [q.lock(name).acquire() for name in "abc"]
    seen = []

    def emit(record: LogRecord) -> None:
        if record.getMessage().startswith("lost "):
            seen.append(all(held.lost.is_set() for held in handles))

    monkeypatch.setattr(caplog.handler, "emit", emit)
    q.close(drain=0)
    assert seen == [True] * len(handles)
