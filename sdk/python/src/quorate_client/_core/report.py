"""Tells the server which release a client runs. Rollouts depend on these reports."""

from collections.abc import Mapping
from math import inf
from typing import Any

from ..errors import Problem
from .context import Context
from .endpoints import segment
from .runtime import clock
from .service import Service
from .session import Use
from .transport import Request

NAME_RETRY_SECONDS = 1.0


class Reporter(Service):
    """Reports the newest result, and again in each new session.

    Another session may have the client's name: a sibling process, or this service
    before its restart. So the reporter takes a numbered name at once, and tries its own
    until a dead session must have ended. The numbered name has a dedicated session,
    because only the end of a session removes a report.
    """

    def __init__(self, context: Context, path: str, labels: Mapping[str, str]) -> None:
        super().__init__(context, f"the report for {path}")
        self.name = context.options.name
        self.result: dict[str, Any] = {}
        self._path = path
        self._labels = dict(labels)
        self._own = Use(context)
        self._numbered = Use(context)
        self._numbered.changed = self._own.changed
        self._number = 2
        self._retry_own_until = inf

    def record(self, version: int, error: Exception | None = None) -> None:
        if error is None:
            self.result = {"version": version, "status": "applied"}
        else:
            self.result = {
                "version": version,
                "status": "failed",
                "error": str(error)[:1000],
            }
        self._own.changed.notify()

    async def step(self) -> None:
        result = self.result
        use = await self.send(self.context.deadline())
        session = use.session
        assert session
        tries_own = use is self._numbered and clock() < self._retry_own_until
        if use is self._numbered and not tries_own:
            self._own.detach()
        await use.changed.wait_for(
            lambda: self.result is not result or session.ended.is_set,
            clock() + NAME_RETRY_SECONDS if tries_own else inf,
        )

    async def send(self, deadline: float) -> Use:
        """Reports once, and returns the use whose session has the report."""
        options = self.context.options
        if clock() < self._retry_own_until and await self._put(
            self._own, options.name, deadline
        ):
            self._numbered.detach()
            self._retry_own_until = inf
            return self._own
        self._retry_own_until = min(self._retry_own_until, clock() + 2 * options.ttl)
        while not await self._put(
            self._numbered, f"{options.name}-{self._number}", deadline
        ):
            self._number += 1
        return self._numbered

    async def finish(self) -> None:
        self._own.detach()
        self._numbered.detach()

    async def _put(self, use: Use, name: str, deadline: float) -> bool:
        session = await use.attach(deadline, dedicated=use is self._numbered)
        body = {"session": session.id, "labels": self._labels, **self.result}
        try:
            await session.send(
                Request("PUT", f"{self._path}/clients/{segment(name)}", body), deadline
            )
        except Problem as problem:
            if problem.code != "client-conflict":
                raise
            return False
        self.name = name
        return True
