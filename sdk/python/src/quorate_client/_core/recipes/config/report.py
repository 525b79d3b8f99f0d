"""Reports which release the client is running. Rollouts rely on these reports."""

from math import inf
from typing import Any

from ....errors import ConfigError, Problem
from ...base.diagnostics import log
from ...base.endpoints import segment
from ...base.retry import BRIEF_CALL_SECONDS
from ...base.runtime import clock
from ...sessions.session import Session
from ...sessions.use import Use
from ...transport.request import Request
from ..context import Context
from ..service import Service

NAME_RETRY_SECONDS = 1.0

REDACTED = "details hidden because they may contain a secret; see the client's log"
"""The text that replaces the application's errors in reports.

Anyone who can read the config set can see its reports.
"""


class Reporter(Service):
    """Reports the latest result, and reports it again in each new session.

    Another session may already be using the client's name. If that session is left over
    from before this service restarted, it will expire within one TTL. We therefore wait
    two TTLs before falling back to a numbered name, unless the result is urgent,
    meaning that a rollout must receive it.
    """

    stops_last = True

    def __init__(
        self, context: Context, path: str, *, has_health_check: bool, redacts: bool
    ) -> None:
        super().__init__(context.channel, context.services, f"status report for {path}")
        self.name = self.channel.options.name
        self.result: dict[str, Any] = {}
        # Whether `apply` or the first health check after it is still in progress.
        self.expects_result = False
        # A failure is sent ahead of any later result, because the rollout has to count
        # it.
        self._unsent_failure: dict[str, Any] | None = None
        self._is_urgent = False
        self._has_conflict = False
        self._is_forked = False
        self._context = context
        self._path = path
        self._has_health_check = has_health_check
        self._redacts = redacts
        self._use = Use(context.sessions)
        # The last result that a member stored or rejected in the current session.
        self._settled = self.result

    def for_child(self) -> Reporter:
        """Create the reporter for a forked child.

        The parent is still alive, so the child switches to a numbered name immediately.
        """
        child = Reporter(
            self._context,
            self._path,
            has_health_check=self._has_health_check,
            redacts=self._redacts,
        )
        child.name += "~2"
        child.result = self.result
        child._is_forked = True
        return child

    def record(self, version: int, status: str) -> None:
        self._replace({"version": version, "status": status}, is_urgent=False)

    def record_failure(
        self, version: int, reason: str = "", cause: BaseException | None = None
    ) -> None:
        """Record a failure. `reason` is our own text, but `cause` may be the
        application's.
        """
        if cause is not None:
            reason += REDACTED if self._redacts else describe(cause)
        result = {"version": version, "status": "failed", "error": reason[:1000]}
        self._unsent_failure = result
        self._replace(result, is_urgent=True)

    def log_failure(
        self, version: int, reason: str, cause: Exception | None = None
    ) -> None:
        """Log a failure and pass it to `on_error`. Unlike the report, this isn't
        redacted.
        """
        error = ConfigError(reason if cause is None else reason + describe(cause))
        error.__cause__ = cause
        self.channel.hooks.report(f"{self._path}: release {version}", error)

    async def announce(self, version: int) -> None:
        """Tell the rollout we're applying its release, so a crash counts as a
        failure.
        """
        # The first report isn't urgent. If it were, a service in a crash loop would
        # take a new name on every start, and the rollout would count each name as
        # another failed client.
        result = {"version": version, "status": "applying"}
        self._replace(result, is_urgent=bool(self.result))
        self.expects_result = True
        await self.flush()

    async def flush(self, deadline: float = inf) -> None:
        """Wait briefly for a member to respond to the latest result."""
        deadline = min(deadline, clock() + BRIEF_CALL_SECONDS)
        await self._use.changed.wait_for(lambda: self._settled is self.result, deadline)

    async def wind_down(self, deadline: float) -> None:
        """Wait for any pending result to be reported.

        A rollout counts a client as failed if it closes while its status is `applying`.
        """
        await self._use.changed.wait_for(lambda: not self.expects_result, deadline)
        await self.flush(deadline + BRIEF_CALL_SECONDS)

    async def step(self) -> None:
        await self._use.changed.wait_for(lambda: self.result)
        await self._context.sessions.back_off()
        try:
            session = await self._use.attach(self.channel.deadline())
            if not await self._put(session, self.name):
                await self._resolve_conflict(session)
        except Problem:
            self._settle(self._unsent_failure or self.result)
            raise
        await self._use.changed.wait_for(
            lambda: self._settled is not self.result or session.lease.ended.is_set
        )
        self._settled = {}

    async def finish(self) -> None:
        self._use.detach()

    async def _resolve_conflict(self, session: Session) -> None:
        options = self.channel.options
        limit = clock() + 2 * options.ttl
        while clock() < limit and not (self._is_urgent or self._is_forked):
            await self._use.changed.wait_for(
                lambda: self._is_urgent, clock() + NAME_RETRY_SECONDS
            )
            if await self._put(session, self.name):
                return
        number = 2
        while not await self._put(session, f"{options.name}~{number}"):
            number += 1

    async def _put(self, session: Session, name: str) -> bool:
        """Send the report, returning False if another session is using the name."""
        result = self._unsent_failure or self.result
        body = {
            "session": session.lease.id,
            "has_health_check": self._has_health_check,
            **result,
        }
        request = Request("PUT", f"{self._path}/clients/{segment(name)}", body)
        try:
            await session.lease.send(request, self.channel.deadline())
        except Problem as problem:
            if problem.code != "client-conflict":
                raise
            if not self._has_conflict:
                log.warning(
                    "client name %s is already in use by another session; unless this "
                    "process just restarted, give each process a unique `name`",
                    name,
                )
            self._has_conflict = True
            if not self._is_urgent:
                self._settle(result)
            return False
        self._has_conflict = False
        self.name = name
        self._settle(result)
        return True

    def _replace(self, result: dict[str, Any], *, is_urgent: bool) -> None:
        self.result = result
        self.expects_result = False
        self._is_urgent = is_urgent or bool(self._unsent_failure)
        self._use.changed.notify()

    def _settle(self, result: dict[str, Any]) -> None:
        if result is self._unsent_failure:
            self._unsent_failure = None
        self._settled = result
        self._use.changed.notify()


def describe(error: BaseException) -> str:
    return str(error) or repr(error)
