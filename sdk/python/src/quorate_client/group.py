"""Groups, which keep track of the clients that are currently running."""

from collections.abc import AsyncGenerator, Generator
from contextlib import aclosing
from dataclasses import dataclass
from typing import Any

from ._core.base.endpoints import segment
from ._core.base.retry import BRIEF_CALL_SECONDS
from ._core.base.runtime import clock
from ._core.base.thread_runtime import Blocking
from ._core.base.values import as_text, value_of
from ._core.recipes.context import Context
from ._core.recipes.service import Service
from ._core.sessions.use import Use
from ._core.transport.request import Request

_MemberId = tuple[str, int]


@dataclass(frozen=True)
class GroupMember:
    """A client in a group, described by the value it joined with and its session."""

    value: str
    session: str


class Group(Blocking["AsyncGroup"]):
    """A list of running clients, for use in service discovery.

    q.group("api").join("10.0.0.7:8080")
    """

    def join(self, value: str) -> Membership:
        """Join the group, advertising a value such as this client's address.

        The client automatically rejoins if it loses its session.
        """
        return Membership(self._runtime, self._runtime.run(self._inner.join(value)))

    def members(self) -> list[GroupMember]:
        """Return the group's members in the order they joined."""
        return self._runtime.run(self._inner.members())

    def observe(self) -> Generator[list[GroupMember]]:
        """Yield the member list now and on every change, until the client closes."""
        return self._runtime.iterate(self._inner.observe())


class Membership(Blocking["AsyncMembership"]):
    """Keeps the client in a group until you call `leave` or close the client."""

    def leave(self) -> None:
        """Leave the group, retrying in the background if the cluster is unavailable."""
        self._runtime.run(self._inner.leave())


class AsyncGroup:
    """The asyncio version of `Group`."""

    def __init__(self, context: Context, name: str) -> None:
        self._context = context
        self._channel = context.channel
        self._path = f"groups/{segment(name)}"

    async def join(self, value: str) -> AsyncMembership:
        """Join the group, advertising a value such as this client's address.

        The client automatically rejoins if it loses its session.
        """
        presence = _Presence(self._context, self._path, value)
        try:
            await presence.join()
            presence.start()
        except BaseException:
            presence.use.detach()
            raise
        return AsyncMembership(presence)

    async def members(self) -> list[GroupMember]:
        """Return the group's members in the order they joined."""
        group = await self._channel.call("GET", self._path)
        return list(map(_member_of, group["members"]))

    async def observe(self) -> AsyncGenerator[list[GroupMember]]:
        """Yield the member list now and on every change, until the client closes."""
        members: dict[_MemberId, GroupMember] = {}
        path, headers = f"{self._path}/events", {"quorate-members": "changes"}
        async with aclosing(self._channel.events(path, headers)) as events:
            async for event in events:
                match event.event:
                    case "members":
                        listed = event.data["members"]
                        members = {_id_of(each): _member_of(each) for each in listed}
                    case "joined":
                        members[_id_of(event.data)] = _member_of(event.data)
                    case "left":
                        members.pop(_id_of(event.data), None)
                    case _:
                        continue
                yield list(members.values())


class AsyncMembership:
    """The asyncio version of `Membership`."""

    def __init__(self, presence: Service) -> None:
        self._presence = presence

    async def leave(self) -> None:
        """Leave the group, retrying in the background if the cluster is unavailable."""
        await self._presence.stop(BRIEF_CALL_SECONDS)


class _Presence(Service):
    """A background service that rejoins a group with each new session."""

    def __init__(self, context: Context, path: str, value: str) -> None:
        super().__init__(context.channel, context.services, path)
        self.use = Use(context.sessions, path)
        self._value = value

    async def join(self) -> None:
        deadline = self.channel.deadline()
        session = await self.use.attach(deadline, dedicated=True)
        path = f"{self.use.key}/members/{session.lease.id}"
        # With `ends_session`, our session is closed if an operator removes us from the
        # group, which is how we find out about the removal.
        body = {"value": self._value, "ends_session": True}
        await session.lease.send(Request("PUT", path, body), deadline)
        self._session = session

    async def step(self) -> None:
        await self._session.lease.ended.wait()
        await self.use.sessions.back_off(dedicated=True)
        await self.join()

    async def finish(self) -> None:
        self.use.detach()
        deadline = clock() + BRIEF_CALL_SECONDS
        await self.use.sessions.wait_for_deletion(self._session, deadline)


def _member_of(document: dict[str, Any]) -> GroupMember:
    return GroupMember(as_text(value_of(document)), document["session"])


def _id_of(document: dict[str, Any]) -> _MemberId:
    return document["session"], document["create_revision"]
