"""Manages the client's sessions, from opening to deletion.

All claims, deliveries, and reports share a single session. Each group member gets a
dedicated session, since the session is what identifies it.

When a session terminates, its holders need time to stop. We signal the loss
immediately, but only delete the session once the last holder has finished. If a holder
never finishes, the session is left to expire.
"""

import random
from contextlib import suppress
from math import inf

from ...errors import QuorateError
from ..base.diagnostics import log
from ..base.retry import BRIEF_CALL_SECONDS, GRACE_SECONDS
from ..base.runtime import Task, clock, sleep
from ..transport.channel import Channel
from ..transport.request import Request
from .directory import SessionSocket, Unsupported
from .holder import Holder
from .lease import Lease
from .scanner import Scanner
from .session import Session

DELETE_RETRY_SECONDS = 1.0


class SessionPool:
    def __init__(self, channel: Channel) -> None:
        self.channel = channel
        self._tasks: dict[Session, Task] = {}
        # The request paths of session deletions that weren't acknowledged within a TTL.
        self._undeleted: list[str] = []
        # The earliest time to open another session after a missed deadline.
        self._reopen_at = 0.0
        self.scanner = Scanner(channel)

    async def back_off(self, deadline: float = inf, *, dedicated: bool = False) -> None:
        """Back off before opening a session, for at most half of the remaining time.

        In an overloaded cluster, many clients miss their deadlines together, and they
        would keep it overloaded if they all came back at the same time.
        """
        for session in list(self._tasks):
            self._lose_if_overdue(session)
        await self.channel.changed.wait_for(
            lambda: (
                not self._reopen_at
                or self.channel.is_draining
                or (not dedicated and self.shared())
            ),
            min(self._reopen_at, (clock() + deadline) / 2),
        )

    def get(self, *, dedicated: bool) -> Session:
        """Return the shared session or a new one. The session may still be opening."""
        self.channel.check_open()
        if not dedicated and (shared := self.shared()):
            return shared
        session = Session(self.channel, dedicated=dedicated)
        self.channel.changed.notify()
        self._tasks[session] = self.channel.runtime.spawn(self._run(session))
        return session

    async def wait_for_deletion(self, session: Session, deadline: float) -> None:
        if task := self._tasks.get(session):
            await task.done.wait(deadline)

    def holders(self) -> list[Holder]:
        return [holder for session in self._tasks for holder in session.holders]

    async def wait_for_holders(self, deadline: float) -> None:
        """Wait for all holders to release, except any that a cancellation has
        delayed.
        """
        await self.channel.changed.wait_for(
            lambda: all(h.is_winding_down and not h.is_running for h in self.holders()),
            deadline,
        )

    async def close(self) -> None:
        """Signal all holders, and wait until every session with no holders is deleted.

        The tasks for the remaining sessions keep running, and delete each session once
        its last holder finishes.
        """
        tasks = dict(self._tasks)
        for session in tasks:
            session.lease.is_closing = bool(session.holders)
            session.end("the client was closed")
        await self.wait_for_holders(clock() + GRACE_SECONDS)
        deadline = clock() + BRIEF_CALL_SECONDS
        for session, task in tasks.items():
            is_held = any(h.is_running or h.is_winding_down for h in session.holders)
            if not is_held and not await task.done.wait(deadline):
                task.cancel()

    def reset_after_fork(self) -> None:
        """Forget the sessions without closing them, since the parent still owns
        them.
        """
        for holder in self.holders():
            holder.signal()
        self._tasks = {}
        self._undeleted = []
        self._reopen_at = 0.0
        self.scanner = Scanner(self.channel)

    def shared(self) -> Session | None:
        for session in self._tasks:
            is_shared = not (session.is_dedicated or session.is_retiring)
            if is_shared and session.lease.is_alive():
                return session
        return None

    async def _run(self, session: Session) -> None:
        request = session.lease.open_request()
        socket = None
        try:
            if await session.open(request):
                socket = self._listen(session)
                self._admit_uses(session)
                await self._keep_alive_and_scan(session)
                self._lose_if_overdue(session)
                if not session.lease.is_gone:
                    await self.channel.changed.wait_for(lambda: not session.holders)
            elif request.phase == "pending":
                return  # The session was never created.
            if not session.lease.is_gone:
                await self._delete(session.lease)
            if socket and session.holders:
                self.channel.runtime.spawn(self._close_after_holders(session, socket))
        finally:
            # If the event loop shuts down before the holders do, the socket stays open
            # until the process exits.
            if socket and not session.holders:
                socket.close()
            session.end("the client stopped")
            session.lease.is_closing = False
            self._tasks.pop(session, None)
            self.channel.changed.notify()
            if self.channel.is_closed and not self._tasks:
                # Any releases sent after the client closed will have opened new
                # connections.
                await self.channel.runtime.close()

    def _listen(self, session: Session) -> SessionSocket | None:
        """Create the session's socket, or fail the session if that isn't possible."""
        directory = self.scanner.directory
        if directory and not session.lease.ended.is_set:
            try:
                return SessionSocket(directory, session.lease.id, session.scope)
            except Unsupported as reason:
                self.scanner.directory = None
                log.warning(
                    "ignoring session directory %s because %s; a crashed process's "
                    "locks will stay held until its session expires",
                    directory,
                    reason,
                )
            except OSError as error:
                session.fail_opening(error)
        return None

    async def _close_after_holders(
        self, session: Session, socket: SessionSocket
    ) -> None:
        await self.channel.changed.wait_for(lambda: not session.holders)
        socket.close()

    async def _keep_alive_and_scan(self, session: Session) -> None:
        directory = self.scanner.directory
        scans = None
        if directory and not session.lease.ended.is_set:
            scans = self.channel.runtime.spawn(self.scanner.run(session, directory))
        else:
            session.first_scan_done.set()
        try:
            await session.keep_alive()
        finally:
            if scans:
                scans.cancel()

    def _admit_uses(self, session: Session) -> None:
        """Unblock the session's users, and clear the backoff since the cluster is
        back.
        """
        if not session.lease.ended.is_set:
            self.channel.transport.failover.on_session_open(session)
            self._reopen_at = 0.0
            self.channel.changed.notify()
            paths, self._undeleted = self._undeleted, []
            if paths:
                self.channel.runtime.spawn(self._delete_predecessors(session, paths))
            else:
                session.opening_done.set()

    async def _delete_predecessors(self, session: Session, paths: list[str]) -> None:
        """Retry deletions that failed during an outage, before the new session is used.

        Sessions don't expire without a quorum, and a new leader resets each one to its
        full TTL. Without this step, the client would end up waiting for its own old
        claims.
        """
        for path in paths:
            request = Request("DELETE", path, is_paced=False)
            # If this fails, the old session will simply expire.
            with suppress(Exception):
                await self.channel.transport.send(request, inf, session.lease.check)
        session.opening_done.set()

    def _lose_if_overdue(self, session: Session) -> None:
        deadline = session.lease.deadline
        if not session.lease.ended.is_set and deadline.has_passed():
            # Don't back off if the session was unused. Serverless platforms freeze idle
            # processes, and that isn't a sign of overload.
            if session.is_used():
                backoff = random.uniform(0, deadline.interval)
                self._reopen_at = deadline.lost_at + backoff
            session.lose("the session couldn't be renewed in time")

    async def _delete(self, lease: Lease) -> None:
        """Delete the session so that other clients don't have to wait for it to
        expire.
        """
        deadline = clock() + self.channel.options.ttl
        path = f"{lease.path}?lost=true" if lease.deadline.has_passed() else lease.path
        request = Request("DELETE", path, is_paced=False)
        while clock() < deadline and not lease.is_inherited():
            with suppress(QuorateError, OSError, ValueError):
                await self.channel.transport.send(request, deadline, lambda: None)
                return
            await sleep(self.channel.runtime, DELETE_RETRY_SECONDS)
        # An outage can leave behind many sessions that never opened. They have no
        # claims, so their deletions aren't worth retrying.
        was_open = lease.deadline.lost_at < inf
        if was_open and not lease.is_inherited():
            self._undeleted.append(path)
