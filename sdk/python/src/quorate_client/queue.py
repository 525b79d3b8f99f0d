"""Work queues."""

from collections.abc import Awaitable, Callable

from ._core.base.diagnostics import OnError
from ._core.base.endpoints import segment, with_query
from ._core.base.thread_runtime import Blocking
from ._core.base.values import check_seconds, display_string, encode, format_duration
from ._core.recipes.consumer import Consumer, Work
from ._core.recipes.context import Context
from .message import Message
from .worker import AsyncWorker, Worker

# The return type None makes type checkers refuse an `async def`.
Handler = Callable[[Message], None]
AsyncHandler = Callable[[Message], Awaitable[object]]


class Queue(Blocking["AsyncQueue"]):
    """Gives each message to one worker at a time, at least once.

    For example:

        q.queue("emails").send("ann@example.com")
        q.queue("emails").work(send_email, workers=4, max_attempts=5)
    """

    def send(
        self,
        value: object,
        *,
        delay: float | None = None,
        idempotency_key: str | None = None,
    ) -> str:
        """Sends a message, and returns its id.

        Args:
            value: Bytes stay as they are, text becomes UTF-8, and all else JSON.
            delay: Seconds before the first delivery: from 1 to a week.
            idempotency_key: Any text of 1 to 255 bytes. For 24 hours, calls with the
                same key send only one message. The client's own retries don't need it.
        """
        return self._runtime.run(
            self._inner.send(value, delay=delay, idempotency_key=idempotency_key)
        )

    def work(
        self,
        handler: Handler,
        *,
        workers: int = 1,
        max_attempts: int | None = None,
        timeout: float | None = None,
        on_error: OnError | None = None,
    ) -> Worker:
        """Handles messages in background threads, also after an outage.

        Args:
            handler: If it returns, the message is done. If it raises, the message
                comes again after 1, 2, 4 and up to 300 seconds.
            workers: How many handlers run at once.
            max_attempts: After so many, the message moves to the queue `NAME.dead`.
            timeout: Seconds after which an attempt fails, and `message.lost` is set.
                The message goes back when the handler returns, or a third of the TTL
                later. The handler counts as one of the `workers` until it returns.
            on_error: Gets the errors of handlers and requests, in place of the
                client's hook.

        Raises:
            TypeError: The handler is an `async def`. Use `AsyncQuorate`.
        """
        work = Work(handler, workers, max_attempts, timeout, on_error)
        return Worker(self._runtime, self._runtime.run(self._inner._start(work)))


class AsyncQueue:
    """`Queue` for asyncio."""

    def __init__(self, context: Context, name: str) -> None:
        self._context = context
        self._name = name
        self._path = f"queues/{segment(name)}"

    async def send(
        self,
        value: object,
        *,
        delay: float | None = None,
        idempotency_key: str | None = None,
    ) -> str:
        """Sends a message, and returns its id.

        `Queue.send` has the arguments.
        """
        check_seconds(delay=delay)
        path = with_query(
            f"{self._path}/messages", delay=format_duration(delay or None)
        )
        headers = {}
        if idempotency_key is not None:
            headers["idempotency-key"] = display_string(idempotency_key)
        sent = await self._context.channel.call("POST", path, encode(value)[0], headers)
        return str(sent["message"])

    async def work(
        self,
        handler: AsyncHandler,
        *,
        workers: int = 1,
        max_attempts: int | None = None,
        timeout: float | None = None,
        on_error: OnError | None = None,
    ) -> AsyncWorker:
        """Handles messages in background tasks, also after an outage.

        Returns the worker. A timeout or a lost session cancels a handler. `Queue.work`
        has the arguments.
        """
        return await self._start(
            Work(handler, workers, max_attempts, timeout, on_error)
        )

    async def _start(self, work: Work) -> AsyncWorker:
        consumer = Consumer(self._context, self._name, work)
        consumer.start()
        return AsyncWorker(consumer)
