"""Counters."""

from ._core.base.endpoints import segment
from ._core.base.thread_runtime import Blocking
from ._core.recipes.context import Context
from ._core.transport.transport import new_idempotency_key


class Counter(Blocking["AsyncCounter"]):
    """A signed integer of 64 bits that many clients change. It starts at 0.

    For example:

        number = q.counter("invoices").add(1)
    """

    def add(self, by: int = 1) -> int:
        """Adds `by`, once in spite of retries, and returns the new value."""
        return self._runtime.run(self._inner.add(by))

    def get(self) -> int:
        """Returns the value."""
        return self._runtime.run(self._inner.get())

    def set(self, value: int) -> None:
        """Replaces the value, once in spite of retries."""
        self._runtime.run(self._inner.set(value))


class AsyncCounter:
    """`Counter` for asyncio."""

    def __init__(self, context: Context, name: str) -> None:
        self._channel = context.channel
        self._path = f"counters/{segment(name)}"

    async def add(self, by: int = 1) -> int:
        """Adds `by`, once in spite of retries, and returns the new value."""
        counter = await self._channel.call(
            "POST", f"{self._path}/increments", {"by": by}
        )
        return int(counter["value"])

    async def get(self) -> int:
        """Returns the value."""
        return int((await self._channel.call("GET", self._path))["value"])

    async def set(self, value: int) -> None:
        """Replaces the value, once in spite of retries."""
        body = {"value": value}
        await self._channel.call("PUT", self._path, body, new_idempotency_key())
