"""Waits for a claim, detects its loss, and releases it.

The same code handles every type of lock, as well as candidacy in an election.

Callers that share a client line up at a local gate, and only the first of them waits on
the server. This keeps one contended lock from using up all of the session's keys. The
gate is just a throttle, though: the member alone decides who holds the lock.

A signal handler can raise between any two calls, so `release_in_background` has to work
in every state, even after an interrupted release.
"""

import json
import secrets
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from math import inf
from typing import Any
from urllib.parse import unquote

from ...errors import LockHeld, Problem, QuorateError
from ..base.diagnostics import log
from ..base.retry import GRACE_SECONDS, Wait
from ..base.runtime import clock
from ..sessions.lease import SessionEnded
from ..sessions.ledger import claim_path
from ..sessions.pool import SessionPool
from ..sessions.session import Session
from ..sessions.use import Use
from ..transport.request import Request
from .limit import Limit

Gates = dict[str, dict["Claim", None]]
"""Maps each resource to this client's waiting claims, in FIFO order."""


@dataclass
class Target:
    """The resource that a caller wants to acquire. Only a semaphore has a `limit`."""

    resource: str
    body: Mapping[str, Any]
    limit: Limit | None = None

    @property
    def name(self) -> str:
        return unquote(self.resource)

    @property
    def description(self) -> str:
        """The resource as it appears in a sentence, such as `lock "report"`."""
        collection, _, name = self.name.partition("/")
        return f"{collection.removesuffix('s')} {json.dumps(name, ensure_ascii=False)}"


class Claim(Use):
    """A single caller's claim.

    `key` is the suffix of the claim ID, and `token` is 0 until the claim is granted.
    """

    def __init__(self, sessions: SessionPool, gates: Gates, target: Target) -> None:
        super().__init__(sessions)
        self.target = target
        self.token = 0
        self.on_loss: Callable[[str], None]
        self.on_loss = lambda reason: log.warning("lost %s: %s", target.name, reason)
        self.document: Mapping[str, Any] = {}
        self._gates = gates
        # The session and path under which the claim may exist on the server.
        self._sent: tuple[Session, str] | None = None
        # An event may arrive before the PUT response, or refer to an earlier attempt
        # with the same ID. We record events by `create_revision` and let the response
        # tell us which ones apply.
        self._granted: set[int] = set()
        self._removed: set[int] = set()
        self._log_wait_at = inf
        self._should_poll = False

    async def acquire(self, wait: Wait) -> None:
        """Wait until the claim is granted. On error, the caller must release the
        claim.
        """
        if clock() < wait.until:
            await self._pass_gate(wait.until)
        if self.target.limit and not self.target.limit.is_declared:
            await self.target.limit.declare(self.channel, wait.deadline)
        self.is_waiting = True
        try:
            await self._queue_until_granted(wait)
        finally:
            self.is_waiting = False
            if self.session:
                self.session.stream.on_wait_over()
        self._leave_gate()

    async def try_release(self) -> bool:
        """Release or withdraw the claim, and wait briefly for an acknowledgment.

        Returns False if none arrives, in which case the caller must call
        `release_in_background`.
        """
        self._leave_gate()
        self.detach()
        if self._sent and self._sent[0].lease.is_alive(to_release=True):
            session, path = self._sent
            # This wait is too short for a timeout to tell us anything about the
            # member's health.
            request = Request("DELETE", path, fails_over_at_timeout=False)
            try:
                await session.lease.try_release(request, clock() + GRACE_SECONDS)
            except QuorateError as error:
                log.warning(
                    "failed to release %s; retrying in the background: %s",
                    self.target.name,
                    error,
                )
                return False
        self._sent = None
        return True

    def release_in_background(self) -> None:
        self._leave_gate()
        self._withdraw()

    def on_granted(self, create_revision: int) -> None:
        self._granted.add(create_revision)
        self.changed.notify()

    def on_removed(self, create_revision: int, *causes: str) -> None:
        self._removed.add(create_revision)
        self.changed.notify()
        if create_revision == self.token:
            self._sent = None
            self.detach()
            self.on_loss(": ".join(["the claim was removed", *causes]))

    def on_claims_listed(self, listed: Mapping[str, int], revision: int) -> None:
        # A listing from before the claim was created says nothing about it.
        if 0 < self._revision <= revision and listed.get(self.key) != self._revision:
            self.on_removed(self._revision)

    def on_keepalive(self) -> None:
        session = self.session
        if not session or not self.is_queued:
            return
        if not session.stream.is_up:
            # No grant event can arrive while the stream is down, so have the waiter
            # resend its PUT.
            self._should_poll = True
            self.changed.notify()
        if clock() >= self._log_wait_at and self._has_local_holder(session):
            self._log_wait_at = inf
            log.warning(
                "still waiting for %s after %gs; it is held in this process",
                self.target.description,
                round(session.lease.deadline.interval, 1),
            )

    @property
    def _revision(self) -> int:
        """The claim's `create_revision`, or 0 if we haven't had a response yet."""
        return int(self.document.get("create_revision", 0))

    def _has_local_holder(self, session: Session) -> bool:
        return any(
            isinstance(use, Claim) and use.token and use.target.name == self.target.name
            for use in session.ledger.entries.values()
        )

    async def _pass_gate(self, until: float) -> None:
        """Wait until this claim is first in line at the gate, or `until` passes.

        In the latter case, the claim bypasses the gate for one final try.
        """
        gate = self._gates.setdefault(self.target.resource, {})
        gate[self] = None
        if len(gate) > 1:
            await self._wait_for(lambda: next(iter(gate)) is self, until)

    def _leave_gate(self) -> None:
        gate = self._gates.get(self.target.resource)
        if gate is not None:
            gate.pop(self, None)
            if gate:
                next(iter(gate)).changed.notify()
            else:
                del self._gates[self.target.resource]

    async def _wait_for(self, condition: Callable[[], bool], deadline: float) -> None:
        await self.changed.wait_for(
            lambda: condition() or not self.channel.may_wait(), deadline
        )
        self.channel.check_may_wait()

    async def _queue_until_granted(self, wait: Wait) -> None:
        while True:
            with suppress(SessionEnded):
                session = await self.attach(wait.deadline)
                if await self._wait_for_grant(session, wait):
                    return
                if self.was_cut_off:
                    await session.stream.on_place_lost()
            # The claim or its session was lost while we were waiting, so rejoin the
            # queue under a new ID.
            self.channel.check_may_wait()
            self._withdraw()
            self.key = secrets.token_hex(12)
            self.document = {}
            self.is_queued = self.was_cut_off = False

    async def _wait_for_grant(self, session: Session, wait: Wait) -> bool:
        """Wait for a grant under the current ID, returning False if the claim is
        removed.
        """

        def is_decided() -> bool:
            return self._revision in self._granted or self._revision in self._removed

        while not is_decided():
            # The grant event may be delayed, so when time runs out, one last PUT
            # decides whether we get the lock or raise `LockHeld`.
            is_last_try = clock() >= wait.until
            earlier_revision = self._revision
            try:
                self.document = await self._put(session, wait.deadline, is_last_try)
            except Problem as problem:
                if problem.code == "claim-lost":
                    return False
                if problem.code == "lock-held":
                    session.needs_scan.set()
                    raise self._lock_held(problem.document) from None
                await self._create_semaphore_or_raise(problem, wait.deadline)
                continue
            if self.was_cut_off and earlier_revision not in (0, self._revision):
                # This PUT recreated a withdrawn claim.
                await session.stream.on_place_lost()
                if "token" not in self.document:
                    return False  # Closing the streams may withdraw it again.
            if "token" in self.document:
                break
            session.needs_scan.set()
            if is_last_try:
                raise self._lock_held(self.document)
            if not self.is_queued:
                self.is_queued = True
                self._log_wait_at = clock() + session.lease.deadline.interval
            self._should_poll = False
            session.stream.open_for_waiter()
            await self._wait_for(
                lambda: is_decided() or self._should_poll or session.lease.ended.is_set,
                wait.until,
            )
        session.lease.check()
        if self._revision in self._removed:
            return False
        self.token = self._revision
        self.is_queued = False
        return True

    async def _put(self, session: Session, deadline: float, is_last_try: bool) -> Any:
        resource = self.target.resource
        body = {**self.target.body, "keep_position": not is_last_try}
        request = Request(
            "PUT", claim_path(resource, f"{session.lease.id}.{self.key}"), body
        )
        earlier = self._sent
        self._sent = (session, request.path)
        try:
            return (await session.lease.send(request, deadline)).json()
        except Problem:
            if request.phase == "pending":
                self._sent = (
                    earlier  # This request had no effect, so there's nothing to undo.
                )
            raise

    async def _create_semaphore_or_raise(
        self, problem: Problem, deadline: float
    ) -> None:
        if problem.code != "semaphore-not-found" or not self.target.limit:
            raise problem
        await self.target.limit.declare(self.channel, deadline)

    def _lock_held(self, state: Mapping[str, Any]) -> LockHeld:
        holder = state.get("holder") or state.get("leader") or {}
        name = holder.get("name", holder.get("session"))
        detail = f"{self.target.name} is held by {name or 'another client'}"
        return LockHeld(detail, name)

    def _withdraw(self) -> None:
        self.detach()
        if self._sent:
            session, path = self._sent
            session.ledger.release_in_background(path)
            self._sent = None
