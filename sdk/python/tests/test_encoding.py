"""Values that need encoding before they're sent."""

import pytest

from quorate_client import Problem, Quorate


def test_empty_idempotency_key_is_rejected(q: Quorate) -> None:
    with pytest.raises(Problem, match="Idempotency-Key"):
        q.queue("jobs").send("one", idempotency_key="")


def test_lock_with_any_name_can_be_a_fence(q: Quorate) -> None:
    with q.lock('Müller, "a";b\\ 100%') as held:
        q.kv.put("fenced", "yes", fence=held)
