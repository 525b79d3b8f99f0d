"""Declares a semaphore's limit."""

from dataclasses import dataclass

from ...errors import Problem
from ..transport.channel import Channel


@dataclass
class Limit:
    """A semaphore's limit according to the caller.

    `declared` has the limit that this client last declared for each semaphore.
    """

    resource: str
    permits: int
    declared: dict[str, int]

    @property
    def is_declared(self) -> bool:
        return self.declared.get(self.resource) == self.permits

    async def declare(self, channel: Channel, deadline: float) -> None:
        body = {"declared_limit": self.permits}
        try:
            await channel.call("PUT", self.resource, body, deadline=deadline)
        except Problem as problem:
            if problem.status not in (400, 403):
                raise
            # The member runs 0.1, or we may use the semaphore but not change it.
            await self._create(channel, deadline)
        self.declared[self.resource] = self.permits

    async def _create(self, channel: Channel, deadline: float) -> None:
        body = {"limit": self.permits}
        only_new = {"if-none-match": "*"}
        try:
            await channel.call("PUT", self.resource, body, only_new, deadline=deadline)
        except Problem as problem:
            if problem.code != "version-conflict":
                raise
