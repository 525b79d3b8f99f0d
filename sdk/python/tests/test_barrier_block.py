"""The block of a double barrier, which only Python has."""

import asyncio

import pytest
from waiting import TIMEOUT

from quorate_client import AsyncQuorate, Quorate


def current_round(q: Quorate) -> object:
    return q.request("GET", "cyclic-barriers/step").json()["round"]


def test_a_failed_block_can_be_repeated(q: Quorate) -> None:
    step = q.double_barrier("step", count=1, party="a")
    with pytest.raises(KeyError), step.inside(TIMEOUT):
        raise KeyError
    assert current_round(q) == 2
    with step.inside(TIMEOUT):
        pass
    assert current_round(q) == 3


def test_a_failed_async_block_can_be_repeated(q: Quorate) -> None:
    async def read(values: dict[str, int]) -> int:
        async with (
            AsyncQuorate(timeout=TIMEOUT) as client,
            client.double_barrier("step", count=1, party="a").inside(TIMEOUT),
        ):
            return values["size"]

    with pytest.raises(KeyError):
        asyncio.run(read({}))
    assert current_round(q) == 2
    asyncio.run(read({"size": 1}))
    assert current_round(q) == 3
