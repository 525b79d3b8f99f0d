"""Looks for dead processes' sockets, even while the client has no work."""

from weakref import ref

from ..base.retry import Backoff
from ..base.runtime import Runtime, Task, clock, sleep
from .lease import report
from .pool import SessionPool
from .use import Use

SECONDS_BETWEEN_LOOKS = 1.0
OPENING_SECONDS = 30.0
# A thread can't be interrupted while it reads the directory, so `close` must not wait
# long for it.
CANCEL_SECONDS = 0.1


class Lookout:
    """Starts a scan whenever a socket in the session directory refuses a connection."""

    def __init__(self, sessions: SessionPool) -> None:
        self._sessions = sessions
        self._channel = sessions.channel
        self._has_started = False
        self._task: Task | None = None
        self._backoff = Backoff()

    def start(self) -> None:
        """Start looking, unless we already have or there's no directory."""
        if self._is_needed() and not self._has_started:
            # Set this first, since an asyncio client's first task leads back here.
            self._has_started = True
            runtime = self._channel.runtime
            self._task = runtime.spawn(self._run(runtime, ref(self)))

    async def stop(self) -> None:
        if self._task:
            self._task.cancel()
            await self._task.done.wait(clock() + CANCEL_SECONDS)

    def _is_needed(self) -> bool:
        return bool(self._sessions.scanner.directory) and not self._channel.is_draining

    @staticmethod
    async def _run(runtime: Runtime, weak: ref[Lookout]) -> None:
        """Hold only a weak reference between looks, so the client can be collected."""
        while (lookout := weak()) and lookout._is_needed():
            delay = await lookout._look()
            del lookout
            await sleep(runtime, delay)

    async def _look(self) -> float:
        """Look once, and return how many seconds to wait before the next look."""
        try:
            if await self._sessions.scanner.has_suspects() and self._is_needed():
                await self._start_scan()
        except Exception as error:
            report(self._channel, "session directory", error, None)
            return max(self._backoff.next(), SECONDS_BETWEEN_LOOKS)
        self._backoff.reset()
        return SECONDS_BETWEEN_LOOKS

    async def _start_scan(self) -> None:
        if session := self._sessions.shared():
            session.needs_scan.set()
            return
        # A scan needs a session's scope, and every new session starts with a scan.
        use = Use(self._sessions)
        try:
            await use.attach(clock() + OPENING_SECONDS)
        finally:
            use.detach()
