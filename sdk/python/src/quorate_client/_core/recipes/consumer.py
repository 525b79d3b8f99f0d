"""Takes messages, runs their handlers, and settles them.

A consumer has one take in flight, and only while a handler is free. So a stop has
only one request to withdraw, and no message waits inside the client.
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
from ..base.runtime import Event, clock
from ..base.values import check_counts, check_seconds, fields, value_of
from ..sessions.lease import retry
from ..sessions.ledger import unhandled_nack
from ..sessions.session import Session
from ..sessions.use import Use
from ..transport.transport import Request
from .context import Context
from .service import Service

LONGEST_RETRY_SECONDS = 300


@dataclass(frozen=True)
class Work:
    """The arguments of `work`."""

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
        self.deliveries: set[Delivery] = set()
        self.changed = Event(self.channel.runtime)
        self.sessions = context.sessions
        self._use = Use(self.sessions)
        self._is_abandoned = False

    async def step(self) -> None:
        await self.changed.wait_for(lambda: len(self.deliveries) < self.work.workers)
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
                self.deliveries.add(delivery)
                self.channel.runtime.spawn(delivery.run(session))

    async def finish(self) -> None:
        session = self._use.session
        try:
            if session and session.opening_done.is_set and session.lease.is_alive():
                await self._withdraw_take(session)
        finally:
            self._use.detach()
        await self.changed.wait_for(self._is_drained)

    def abandon_handlers(self) -> None:
        self._is_abandoned = True
        self.changed.notify()
        for delivery in self.deliveries:
            delivery.cancel(TimeoutError("the handler outlasted the drain"))

    def _is_drained(self) -> bool:
        if self._is_abandoned:
            # A delivery detaches when it is settled, even if its handler still runs.
            return not any(delivery.session for delivery in self.deliveries)
        return not self.deliveries

    async def _withdraw_take(self, session: Session) -> None:
        """Puts back a message that a member has assigned to the aborted take."""

        async def withdraw() -> None:
            if session.lease.is_alive():
                # This write commits after a take that is still on its way into the
                # log, so the following read sees that take.
                await session.lease.send(session.lease.open_request(), inf)
                await session.ledger.return_unknown_deliveries()

        await retry(self.channel, self.subject, withdraw, self.on_error)


class Delivery(Use):
    """One attempt to handle a message."""

    def __init__(
        self, consumer: Consumer, session: Session, document: dict[str, Any]
    ) -> None:
        super().__init__(
            consumer.sessions, f"{consumer.path}/claims/{document['claim']}"
        )
        self.bind(session)
        self.is_handler = True
        self._consumer = consumer
        self._message = Message(
            value_of(document),
            document["message"],
            document["attempt"],
            document["token"],
        )
        self._decided = Event(self.channel.runtime)
        self._error: Exception | None = None

    async def run(self, session: Session) -> None:
        try:
            if session.lease.is_alive() and not self._consumer.is_stopping:
                await self._handle(session)
            else:
                await session.lease.release(unhandled_nack(self.key))
        finally:
            session.remove_holder(self)
            self.detach()
            self._consumer.deliveries.discard(self)
            self._consumer.changed.notify()

    def cancel(self, reason: Exception) -> None:
        if not self._decided.is_set:
            self._message.lost.set()
            self._decide(reason)

    def on_session_end(self, reason: str) -> None:
        self.cancel(LockLost(f"the delivery ended with its session: {reason}"))

    async def _handle(self, session: Session) -> None:
        timeout = self._consumer.work.timeout
        session.holders.add(self)
        handler = self.channel.runtime.spawn(self._call_handler())
        if not await self._decided.wait(inf if timeout is None else clock() + timeout):
            self.cancel(
                TimeoutError(f"the handler exceeded its timeout of {timeout} s")
            )
        handler.cancel()
        await self._settle(session)
        self.detach()
        self._consumer.changed.notify()
        # Nothing can stop a thread, so the handler counts as a worker until it ends.
        await handler.done.wait()

    async def _call_handler(self) -> None:
        try:
            await self._consumer.call_handler(
                self._consumer.work.handler, self._message
            )
            self._decide(None)
        except Exception as error:
            self._decide(error)
        finally:
            self._decide(RuntimeError("the handler was cancelled or exited"))

    def _decide(self, error: Exception | None) -> None:
        if not self._decided.is_set:
            self._error = error
            self._decided.set()

    async def _settle(self, session: Session) -> None:
        if self._error is None:
            return await session.lease.release(Request("DELETE", self.key))
        message = self._message
        subject = (
            f"{self._consumer.path}: attempt {message.attempt} of message {message.id}"
        )
        self.channel.hooks.report(subject, self._error, self._consumer.on_error)
        delay = min(2 ** (message.attempt - 1), LONGEST_RETRY_SECONDS)
        await session.lease.release(
            Request("POST", f"{self.key}/nack", {"delay": delay})
        )
