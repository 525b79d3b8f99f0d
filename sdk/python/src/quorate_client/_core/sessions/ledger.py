"""Reconciles the cluster's listing for a session with what the application uses.

A delayed request can create a stray claim that nobody wants, so the ledger deletes any
strays it finds. That's safe because a claim is added to the ledger before its first
request is sent, and only removed after its holder has stopped.
"""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Any

from ..base.diagnostics import log
from ..base.endpoints import resource_of
from ..base.runtime import Event
from ..transport.request import Request
from .lease import Lease
from .listener import Listener


class Ledger:
    """Everything that's using a session, indexed by key.

    The ledger sends requests from separate tasks, so they never delay a keepalive.
    """

    def __init__(self, lease: Lease) -> None:
        self.entries: dict[str, Listener] = {}
        self._lease = lease
        self._channel = lease.channel
        # Maps the completion event of each in-flight take request to its queue.
        self._takes: dict[Event, str] = {}
        self._releasing: set[str] = set()
        self._is_reading = False

    @property
    def is_releasing(self) -> bool:
        return bool(self._releasing)

    @property
    def has_queued_claim(self) -> bool:
        return any(entry.is_queued for entry in self.entries.values())

    def waiters(self) -> list[Listener]:
        return [entry for entry in self.entries.values() if entry.is_waiting]

    def reconcile(self, state: Mapping[str, Any]) -> None:
        """Reconcile the lists in a keepalive response.

        If the lists didn't fit in the response, we fetch them separately.
        """
        if state["complete"]:
            self._compare(state)
        elif not self._is_reading:
            self._is_reading = True
            self._channel.runtime.spawn(self._read_and_compare())

    def signal_losses(self, state: Mapping[str, Any]) -> None:
        if state["complete"]:
            listed = {key_of(each): each["create_revision"] for each in state["claims"]}
            for listener in list(self.entries.values()):
                listener.on_claims_listed(listed, state["revision"])

    def release_in_background(self, path: str) -> None:
        if self._lease.is_alive(to_release=True) and path not in self._releasing:
            self._channel.runtime.spawn(self._delete(path))
            self._releasing.add(path)

    @contextmanager
    def taking(self, queue: str) -> Iterator[None]:
        """Mark a take request as in flight, since an unknown delivery may belong to
        it.
        """
        done = Event(self._channel.runtime)
        self._takes[done] = queue
        try:
            yield
        finally:
            del self._takes[done]
            done.set()

    async def return_unknown_deliveries(self) -> None:
        for delivery in self._unknown_deliveries(await self._read()):
            await self._return(delivery)

    async def _read(self) -> Any:
        request = Request("GET", self._lease.path)
        return (await self._lease.send(request, self._channel.deadline())).json()

    async def _read_and_compare(self) -> None:
        try:
            self._compare(await self._read())
        except Exception as error:
            self._lease.handle_error(error)
        finally:
            self._is_reading = False

    def _compare(self, state: Mapping[str, Any]) -> None:
        self.signal_losses(state)
        for claim in state["claims"]:
            if key_of(claim) not in self.entries:
                path = claim_path(resource_of(claim["resource"]), claim["id"])
                log.debug("releasing orphaned claim %s", path)
                self.release_in_background(path)
        for delivery in self._unknown_deliveries(state):
            if delivery not in self._releasing:
                self._releasing.add(delivery)
                self._channel.runtime.spawn(self._return(delivery))

    def _unknown_deliveries(self, state: Mapping[str, Any]) -> list[str]:
        paths = (
            f"{resource_of(delivery['resource'])}/claims/{delivery['claim']}"
            for delivery in state["deliveries"]
        )
        return [path for path in paths if path not in self.entries]

    async def _delete(self, path: str) -> None:
        try:
            await self._lease.release(Request("DELETE", path))
        finally:
            self._releasing.discard(path)

    async def _return(self, delivery: str) -> None:
        try:
            # The response that carries this delivery may still be on its way.
            for done, queue in list(self._takes.items()):
                if delivery.startswith(f"{queue}/"):
                    await done.wait()
            if delivery not in self.entries:
                await self._lease.release(unhandled_nack(delivery))
        finally:
            self._releasing.discard(delivery)


def claim_path(resource: str, claim_id: str) -> str:
    collection = "candidates" if resource.startswith("elections/") else "claims"
    return f"{resource}/{collection}/{claim_id}"


def key_of(claim: Mapping[str, Any]) -> str:
    """Return a claim's ledger key, given that claim IDs have the form `SESSION.KEY`."""
    return str(claim["id"]).partition(".")[2]


def unhandled_nack(delivery: str) -> Request:
    """Build a request that requeues a message without counting it as an attempt."""
    return Request("POST", f"{delivery}/nack", {"unhandled": True})
