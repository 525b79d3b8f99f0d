"""Closes the sessions of dead processes that shared the client's session directory."""

from pathlib import Path

from ...errors import Problem
from ..base.diagnostics import log
from ..base.runtime import Event, sleep
from ..transport.channel import Channel
from ..transport.request import Request
from .directory import any_refuses, scan, unlink
from .session import Session

SECONDS_BETWEEN_SCANS = 0.5


class Scanner:
    """Runs a client's scans, one at a time. Any failure is left to the next scan."""

    def __init__(self, channel: Channel) -> None:
        self._channel = channel
        # This becomes None if the directory turns out to be unsupported.
        self.directory = channel.options.session_dir
        self._is_scanning = False
        self._changed = Event(channel.runtime)
        # The sockets of the sessions that this client isn't allowed to close.
        self._forbidden: set[Path] = set()
        # The sockets that had the wrong tag in the latest scan.
        self._foreign: set[Path] = set()

    async def has_suspects(self) -> bool:
        """Return whether a socket refuses connections, unless a scan has left it."""
        ignored = self._forbidden | self._foreign
        return self.directory is not None and await self._channel.runtime.offload(
            any_refuses, self.directory, ignored
        )

    async def run(self, session: Session, directory: Path) -> None:
        """Scan for a new session, and again whenever it needs another scan."""
        await self._scan(directory, session.scope)
        session.first_scan_done.set()
        while not session.is_dedicated:
            await session.needs_scan.wait()
            session.needs_scan.clear()
            await self._scan(directory, session.scope)
            await sleep(self._channel.runtime, SECONDS_BETWEEN_SCANS)
            if session.ledger.has_queued_claim:
                session.needs_scan.set()

    async def _scan(self, directory: Path, scope: str) -> None:
        await self._changed.wait_for(lambda: not self._is_scanning)
        self._is_scanning = True
        try:
            runtime = self._channel.runtime
            dead, self._foreign = await runtime.offload(scan, directory, scope)
            for path in dead:
                if path not in self._forbidden:
                    await self._close_session(path.stem, path)
        except Exception as error:
            log.debug("failed to scan session directory %s: %s", directory, error)
        finally:
            self._is_scanning = False
            self._changed.notify()

    async def _close_session(self, session_id: str, path: Path) -> None:
        transport = self._channel.transport
        request = Request("DELETE", f"sessions/{session_id}?lost=true")
        try:
            await transport.attempt(request, transport.pacing.first_timeout)
        except Problem as problem:
            if problem.status == 403:
                self._forbidden.add(path)
                log.warning(
                    "not allowed to close session %s, whose process has died; "
                    "leaving it to expire: %s",
                    session_id,
                    problem,
                )
            elif problem.status == 404 and problem.code:  # A proxy's has no code.
                unlink(path)
        except Exception as error:
            log.debug("failed to close session %s: %s", session_id, error)
        else:
            log.warning("closed session %s because its process has died", session_id)
            unlink(path)
