"""The patterns of FastAPI."""

import asyncio
import re
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextvars import Context
from pathlib import Path
from typing import Any

import pytest
from fastapi import Depends, FastAPI
from fastapi.testclient import TestClient

from quorate_client import LockHeld, Quorate
from quorate_client.testing import Member


@pytest.fixture(scope="module")
def readme() -> dict[str, Any]:
    """The README's program. Like a module, it runs once, before each test's member."""
    text = (Path(__file__).parents[1] / "README.md").read_text()
    section = text.split("\n## FastAPI\n")[1].split("\n## ")[0]
    names: dict[str, Any] = {}
    exec("".join(re.findall(r"```python\n(.*?)```", section, re.DOTALL)), names)
    return names


@pytest.mark.parametrize("run", ["first", "second"])
def test_the_program_of_the_readme_uses_the_fixture(
    readme: dict[str, Any], quorate_member: Member, q: Quorate, run: str
) -> None:
    readme["test_restock"](quorate_member)
    assert q.counter("stock").get() == 1


@pytest.mark.parametrize("reentrant", [False, True])
def test_a_dependency_admits_one_request_at_a_time(
    q: Quorate, *, reentrant: bool
) -> None:
    def stock_lock() -> Iterator[None]:
        with q.lock("stock", wait=120, reentrant=reentrant):
            yield

    app = FastAPI()

    @app.post("/restock", dependencies=[Depends(stock_lock)])
    async def restock() -> None:
        stock = await asyncio.to_thread(q.counter("stock").get)
        await asyncio.to_thread(q.counter("stock").set, stock + 1)

    with TestClient(app) as http, ThreadPoolExecutor(4) as users:
        list(users.map(http.post, ["/restock"] * 24))
    assert q.counter("stock").get() == 24


@pytest.mark.parametrize("reentrant", [False, True])
def test_another_request_on_the_thread_of_the_holder_waits(
    q: Quorate, *, reentrant: bool
) -> None:
    with Context().run(q.lock, "stock"), pytest.raises(LockHeld):
        Context().run(q.lock, "stock", wait=0.01, reentrant=reentrant)
