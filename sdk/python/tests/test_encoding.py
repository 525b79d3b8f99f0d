"""Tests values that have to be encoded before they're sent."""

from dataclasses import dataclass
from datetime import timedelta

import pytest

from quorate_client import Problem, Quorate


def test_empty_idempotency_key_is_rejected(q: Quorate) -> None:
    with pytest.raises(Problem, match="Idempotency-Key"):
        q.queue("jobs").send("one", idempotency_key="")


def test_lock_with_any_name_can_fence_writes(q: Quorate) -> None:
    with q.lock('Müller, "a";b\\ 100%') as held:
        q.kv.put("fenced", "yes", fence=held)


def test_published_durations_round_trip(q: Quorate) -> None:
    @dataclass
    class Timeouts:
        total: timedelta
        retries: dict[str, list[timedelta]]

    delays = [timedelta(seconds=seconds) for seconds in (0, 1e-6, 1.5, 864000)]
    timeouts = Timeouts(timedelta(seconds=45), {"db": delays})
    q.publish("shop/prod", vars(timeouts))
    assert q.config("shop/prod", model=Timeouts).current == timeouts
    assert q.config("shop/prod").current == {
        "total": "45s",
        "retries": {"db": ["0s", "0.000001s", "1.5s", "864000s"]},
    }


def test_negative_duration_is_not_published(q: Quorate) -> None:
    with pytest.raises(ValueError, match="negative"):
        q.publish("shop/prod", {"total": timedelta(seconds=-1)})


@pytest.mark.parametrize("value", [float("nan"), [{"a": float("inf")}], {1}, b"a"])
def test_publish_names_item_that_json_cannot_hold(q: Quorate, value: object) -> None:
    with pytest.raises((TypeError, ValueError), match=r"^limit: "):
        q.publish("shop/prod", {"limit": value})
