"""Takes messages from a queue, runs their handlers, and settles the results.

Every take request reserves a free handler, so the client never buffers messages. The
service's own task sends the one take that waits for a message. While there's a backlog,
it's joined by *extra takes*, which don't wait and so never have to be aborted.
"""

from collections.abc import Callable
from dataclasses import dataclass
from math import inf
from typing import Any

from ...errors import Closed, LockLost
from ...message import Message
from ..base.diagnostics import OnError
from ..base.endpoints import segment
from ..base.retry import POLL_SECONDS
from ..base.runtime import Task
from ..base.values import check_counts, check_seconds, fields, value_of
from ..sessions.holder import Holder
from ..sessions.lease import report, retry
from ..sessions.ledger import unhandled_nack
from ..sessions.session import Session
from ..sessions.use import Use
from ..transport.request import Request
from .context import Context
from .service import Service

MOST_TAKES = 32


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
        # How many takes may be in flight, including the one that waits.
        self._allowed_takes = 1
        self._extra_takes: dict[Request, Task] = {}

    async def step(self) -> None:
        await self.changed.wait_for(lambda: self._room_for_takes() > 0)
        await self.sessions.back_off()
        deadline = self.channel.deadline()
        session = await self._use.attach(deadline)
        request = self._take_request(session, wait=POLL_SECONDS)
        await self._take(session, request, deadline + POLL_SECONDS)
        self._start_extra_takes()

    def on_holder_done(self) -> None:
        self._start_extra_takes()

    async def finish(self) -> None:
        try:
            for take in list(self._extra_takes.values()):
                await take.done.wait()
            if session := self._open_session():
                await self._withdraw_take(session)
        finally:
            self._use.detach()

    def _room_for_takes(self) -> int:
        """Return how many takes fit next to the extra takes that are in flight."""
        free_handlers = self.work.workers - len(self.holders)
        return min(free_handlers, self._allowed_takes) - len(self._extra_takes)

    def _open_session(self) -> Session | None:
        session = self._use.session
        is_open = session and session.opening_done.is_set and session.lease.is_alive()
        return session if is_open else None

    def _start_extra_takes(self) -> None:
        if self.is_stopping or not (session := self._open_session()):
            return
        # The last place belongs to the take that waits, whether or not it's in flight.
        for _ in range(self._room_for_takes() - 1):
            request = self._take_request(session, wait=None)
            take = self._take_extra(session, request)
            self._extra_takes[request] = self.channel.runtime.spawn(take)

    async def _take_extra(self, session: Session, request: Request) -> None:
        try:
            await self._take(session, request, self.channel.deadline())
        except Exception as error:
            report(self.channel, self.subject, error, self.on_error)
        finally:
            del self._extra_takes[request]
            self.changed.notify()
        self._start_extra_takes()

    def _take_request(self, session: Session, wait: float | None) -> Request:
        body = fields(
            session=session.lease.id,
            wait=wait,
            max_attempts=self.work.max_attempts,
        )
        return Request("POST", f"{self.path}/claims", body, poll=wait or 0)

    async def _take(self, session: Session, request: Request, deadline: float) -> None:
        taken = None
        try:
            with session.ledger.taking(self.path):
                response = await session.lease.send(
                    request, deadline, check=self._check_running
                )
                if taken := response.json():
                    # If we're stopping, this returns the message without handling it.
                    delivery = Delivery(self, session, taken)
                    self.start_holder(delivery, delivery.handle)
        finally:
            grown = min(self._allowed_takes + 1, MOST_TAKES)
            self._allowed_takes = grown if taken else 1

    def _check_running(self) -> None:
        if self.is_stopping:
            raise Closed("the worker has stopped")

    async def _withdraw_take(self, session: Session) -> None:
        """Requeue any message that a member assigned to an unanswered take request."""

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
