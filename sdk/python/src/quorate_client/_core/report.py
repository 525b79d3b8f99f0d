"""Tells the server which release a client runs. Rollouts depend on these reports."""

from collections.abc import Mapping
from typing import Any

from ..errors import Problem
from .context import Context
from .endpoints import segment
from .retry import SHORTEST_CALL_SECONDS
from .runtime import clock, sleep
from .service import Service
from .session import Session, Use
from .transport import Request

NAME_RETRY_SECONDS = 1.0


class Reporter(Service):
    """Reports the newest result, and again in each new session.

    Another session may have the client's name. If that is this service before a
    restart, it ends within a TTL. So only a conflict that outlasts two TTLs makes the
    reporter take a numbered name.
    """

    def __init__(self, context: Context, path: str, labels: Mapping[str, str]) -> None:
        super().__init__(context, f"the report for {path}")
        self.name = context.options.name
        self.result: dict[str, Any] = {}
        self._is_forked = False
        self._path = path
        self._labels = dict(labels)
        self._use = Use(context)
        # The last result that a member has stored or refused in the present session.
        self._settled: dict[str, Any] = {}

    def for_child(self) -> "Reporter":
        """The child of a fork takes a numbered name at once: its parent is alive."""
        child = Reporter(self.context, self._path, self._labels)
        child.name += "-2"
        child.result = self.result
        child._is_forked = True
        return child

    def record(self, version: int, error: BaseException | None = None) -> None:
        if error is None:
            self.result = {"version": version, "status": "applied"}
        else:
            self.result = {
                "version": version,
                "status": "failed",
                "error": (str(error) or repr(error))[:1000],
            }
        self._use.changed.notify()

    async def flush(self) -> None:
        """Waits briefly until a member has responded to the newest result."""
        await self._use.changed.wait_for(
            lambda: self._settled == self.result, clock() + SHORTEST_CALL_SECONDS
        )

    async def step(self) -> None:
        await self._use.changed.wait_for(lambda: self.result)
        try:
            session = await self._use.attach(self.context.deadline())
            if not await self._put(session, self.name):
                await self._resolve_conflict(session)
        except Problem:
            self._settle(self.result)
            raise
        await self._use.changed.wait_for(
            lambda: self._settled != self.result or session.ended.is_set
        )
        self._settled = {}

    async def finish(self) -> None:
        self._use.detach()

    async def _resolve_conflict(self, session: Session) -> None:
        options = self.context.options
        limit = clock() + 2 * options.ttl
        while clock() < limit and not self._is_forked:
            await sleep(self.context.runtime, NAME_RETRY_SECONDS)
            if await self._put(session, self.name):
                return
        number = 2
        while not await self._put(session, f"{options.name}-{number}"):
            number += 1

    async def _put(self, session: Session, name: str) -> bool:
        """Returns false if another session has the name."""
        result = self.result
        body = {"session": session.id, "labels": self._labels, **result}
        request = Request("PUT", f"{self._path}/clients/{segment(name)}", body)
        try:
            await session.send(request, self.context.deadline())
        except Problem as problem:
            if problem.code != "client-conflict":
                raise
            self._settle(result)
            return False
        self.name = name
        self._settle(result)
        return True

    def _settle(self, result: dict[str, Any]) -> None:
        self._settled = result
        self._use.changed.notify()
