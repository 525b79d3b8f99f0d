"""Compares what a session holds with what the program holds, and releases the rest."""

from collections import deque
from collections.abc import Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any

from .diagnostics import log
from .endpoints import resource_of
from .runtime import Event, Task, clock
from .transport import Request

if TYPE_CHECKING:
    from .session import Session

INTERVAL_SECONDS = 10.0
SOON_SECONDS = 0.5


def claim_path(resource: str, session: "Session") -> str:
    collection = "candidates" if resource.startswith("elections/") else "claims"
    return f"{resource}/{collection}/{session.id}"


def release_request(resource: str, session: "Session", token: int) -> Request:
    return Request(
        "DELETE", claim_path(resource, session), headers={"if-match": f'"{token}"'}
    )


def return_unhandled(delivery: str) -> Request:
    """Returns a message to its queue without counting an attempt."""
    return Request("POST", f"{delivery}/nack", {"unhandled": True})


class Reconciler:
    """Passes a session's events on to its uses, and releases what has no use."""

    def __init__(self, session: "Session") -> None:
        self.released_tokens = deque[int](maxlen=128)
        self._session = session
        self._context = session.context
        self._takes: dict[Event, str] = {}
        self._due = clock() + INTERVAL_SECONDS
        self._has_taken = False
        self._is_triggered = False
        self._task: Task | None = None

    def on_event(self, event: str, data: dict[str, Any]) -> None:
        if event == "session":
            if self._compare_claims(data):
                self.run_soon()
        elif event in ("granted", "lost", "revoke-requested"):
            if data.get("token") in self.released_tokens:
                return
            if use := self._session.uses.get(resource_of(data["resource"])):
                use.on_event(event, data)
            elif event == "granted":
                self.run_soon()

    @contextmanager
    def taking(self, queue: str) -> Iterator[None]:
        """Marks a take as in flight: an unknown delivery may be its result."""
        done = Event(self._context.runtime)
        self._takes[done] = queue
        self._has_taken = True
        try:
            yield
        except BaseException:
            self.run_soon()
            raise
        finally:
            del self._takes[done]
            done.set()

    def run_soon(self) -> None:
        self._is_triggered = True
        self._due = min(self._due, clock() + SOON_SECONDS)

    def start_if_due(self) -> None:
        if clock() >= self._due and (not self._task or self._task.done.is_set):
            self._due = clock() + INTERVAL_SECONDS
            uses = self._session.uses.values()
            has_claims = any(use.token or use.awaits_grant() for use in uses)
            if not (has_claims or self._has_taken or self._is_triggered):
                return
            self._is_triggered = False
            self._task = self._context.runtime.spawn(
                self._context.retry(self._session.path, self.run)
            )

    async def run(self) -> None:
        session = self._session
        if not session.is_alive():
            return
        state = (
            await session.send(Request("GET", session.path), self._context.deadline())
        ).json()
        for resource, token in self._compare_claims(state).items():
            log.info("releasing %s, which the program does not hold", resource)
            # A new caller must not adopt the claim while its release is on the way.
            session.retired_keys.add(resource)
            self._context.runtime.spawn(
                session.confirm(release_request(resource, session, token))
            )
        for delivery in state["deliveries"]:
            await self._return_if_unknown(
                resource_of(delivery["resource"]), delivery["claim"]
            )

    def _compare_claims(self, state: dict[str, Any]) -> dict[str, int]:
        """Tells each use its state. Returns the tokens of held claims without a use."""
        claims = {resource_of(claim["resource"]): claim for claim in state["claims"]}
        uses = list(self._session.uses.values())
        for use in uses:
            claim = claims.pop(use.key, None)
            if not claim:
                use.on_event(
                    "lost",
                    {"token": state["revision"], "reason": "missing from its session"},
                )
            elif "token" in claim:
                use.on_event("granted", claim)
        known = {None, *self.released_tokens}
        return {
            resource: claim["token"]
            for resource, claim in claims.items()
            if claim.get("token") not in known and not self._is_in_set(resource)
        }

    def _is_in_set(self, lock: str) -> bool:
        """A member can list the locks of a set that changes during its read."""
        callers = self._context.gates.get(lock, ())
        return any(claim.session is self._session for claim in callers)

    async def _return_if_unknown(self, queue: str, claim: str) -> None:
        delivery = f"{queue}/claims/{claim}"
        if delivery in self._session.uses:
            return
        for done, source in list(self._takes.items()):
            if source == queue:
                await done.wait()
        if delivery not in self._session.uses:
            await self._session.confirm(return_unhandled(delivery))
