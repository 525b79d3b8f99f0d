"""Provide counters that are shared between clients."""

from ._core.base.endpoints import segment
from ._core.base.thread_runtime import Blocking
from ._core.recipes.context import Context
from ._core.transport.request import new_idempotency_key


class Counter(Blocking["AsyncCounter"]):
    """A shared, signed 64-bit integer that starts at zero.

    number = q.counter("invoices").add(1)
    """

    def add(self, by: int = 1) -> int:
        """Add `by` to the counter and return the new value.

        The addition is applied only once, even if the client retries it.
        """
        return self._runtime.run(self._inner.add(by))

    def get(self) -> int:
        """Return the counter's current value."""
        return self._runtime.run(self._inner.get())

    def set(self, value: int) -> None:
        """Set the counter to `value`.

        The write is applied only once, even if the client retries it.
        """
        self._runtime.run(self._inner.set(value))


class AsyncCounter:
    """The asyncio version of `Counter`."""

    def __init__(self, context: Context, name: str) -> None:
        self._channel = context.channel
        self._path = f"counters/{segment(name)}"

    async def add(self, by: int = 1) -> int:
        """Add `by` to the counter and return the new value.

        The addition is applied only once, even if the client retries it.
        """
        counter = await self._channel.call(
            "POST", f"{self._path}/increments", {"by": by}
        )
        return int(counter["value"])

    async def get(self) -> int:
        """Return the counter's current value."""
        return int((await self._channel.call("GET", self._path))["value"])

    async def set(self, value: int) -> None:
        """Set the counter to `value`.

        The write is applied only once, even if the client retries it.
        """
        body = {"value": value}
        await self._channel.call("PUT", self._path, body, new_idempotency_key())
