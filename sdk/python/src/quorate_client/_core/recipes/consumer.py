"""Takes messages from a queue, runs their handlers, and settles the results.

A consumer has at most one take request in flight, and only sends it when a handler slot
is free. As a result, the client never buffers messages, and stopping only has to
withdraw a single request.
"""

from collections.abc import Callable
from dataclasses import dataclass
from math import inf
from typing import Any

from ...errors import LockLost
from ...message import Message
from ..base.diagnostics import OnError
from ..base.endpoints import segment
from ..base.retry import POLL_SECONDS
from ..base.values import check_counts, check_seconds, fields, value_of
from ..sessions.holder import Holder
from ..sessions.lease import retry
from ..sessions.ledger import unhandled_nack
from ..sessions.session import Session
from ..sessions.use import Use
from ..transport.request import Request
from .context import Context
from .service import Service


@dataclass(frozen=True)
class Work:
    """The arguments passed to `work`."""

    handler: Callable[[Message], object]
    workers: int
    max_attempts: int | None
    timeout: float | None
    on_error: OnError | None

    def __post_init__(self) -> None:
        check_counts(workers=self.workers, max_attempts=self.max_attempts)
        check_seconds(timeout=self.timeout)


class Consumer(Service):
    def __init__(self, context: Context, queue: str, work: Work) -> None:
        self.path = f"queues/{segment(queue)}"
        super().__init__(context.channel, context.services, self.path, work.on_error)
        self.channel.runtime.check_callable(work.handler)
        self.work = work
        self.sessions = context.sessions
        self._use = Use(self.sessions)

    async def step(self) -> None:
        await self.changed.wait_for(lambda: len(self.holders) < self.work.workers)
        await self.sessions.back_off()
        deadline = self.channel.deadline()
        session = await self._use.attach(deadline)
        body = fields(
            session=session.lease.id,
            wait=POLL_SECONDS,
            max_attempts=self.work.max_attempts,
        )
        request = Request("POST", f"{self.path}/claims", body, poll=POLL_SECONDS)
        with session.ledger.taking(self.path):
            response = await session.lease.send(request, deadline + POLL_SECONDS)
            if document := response.json():
                delivery = Delivery(self, session, document)
                self.start_holder(delivery, delivery.handle)

    async def finish(self) -> None:
        session = self._use.session
        try:
            if session and session.opening_done.is_set and session.lease.is_alive():
                await self._withdraw_take(session)
        finally:
            self._use.detach()

    async def _withdraw_take(self, session: Session) -> None:
        """Requeue any message that a member assigned to the aborted take request."""

        async def withdraw() -> None:
            if session.lease.is_alive():
                # This write commits after any take that's still on its way into the
                # log, so the read that follows will see that take.
                await session.lease.send(session.lease.open_request(), inf)
                await session.ledger.return_unknown_deliveries()

        await retry(self.channel, self.subject, withdraw, self.on_error)


class Delivery(Holder):
    """A single attempt at handling a message."""

    def __init__(self, consumer: Consumer, session: Session, taken: Any) -> None:
        """Begin a delivery from `taken`, the JSON response to a take request."""
        value = value_of(taken)
        message = Message(value, taken["message"], taken["attempt"], taken["token"])
        name = f"message {message.id} in {consumer.path} (attempt {message.attempt})"
        super().__init__(consumer.channel, name)
        self._work = work = consumer.work
        self.limit_reason = f"the handler timed out after {work.timeout}s"
        self._message = message
        self._use = Use(consumer.sessions, f"{consumer.path}/claims/{taken['claim']}")
        # The request we'll send on release. It changes as the handler makes progress.
        self._settlement = unhandled_nack(self._use.key)
        self._use.bind(session)
        self.on_signal.append(self._message.lost.set)
        self.begin(session.lease, session.holders, work.timeout)

    async def handle(self) -> None:
        self._settlement = Request("POST", f"{self._use.key}/nack", {})
        await self.channel.runtime.call(self._work.handler, self._message)
        # A handler that returns after being told to stop may not have finished its
        # work.
        if not self.is_signalled:
            self._settlement = Request("DELETE", self._use.key)

    def _report_loss(self, reason: str) -> None:
        error = TimeoutError(reason) if self.lease.is_alive() else LockLost(reason)
        self.channel.hooks.report(self.name, error, self._work.on_error)

    async def _give_up(self) -> None:
        if self._use.session:
            await self.lease.release(self._settlement)
            self._use.detach()
            self._leave_session()
