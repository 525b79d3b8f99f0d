"""One acquisition, from its call to its release. One handle owns it."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from ...errors import LockHeld, LockLost
from ..base.endpoints import segment
from ..base.retry import Wait
from ..base.runtime import clock
from ..sessions.pool import SessionPool
from .claim import Claim, Gates, Target


@dataclass
class Plan:
    """What to acquire, in which order, and through which client. It can be reused."""

    sessions: SessionPool
    gates: Gates
    targets: Sequence[Target]
    wait: float | None
    hold_at_most: float | None

    @property
    def name(self) -> str:
        return ", ".join(target.name for target in self.targets)


class Hold:
    """The claims of one acquisition: one, or one for each name of `locks`."""

    def __init__(self, plan: Plan) -> None:
        self.plan = plan
        self.claims: list[Claim] = []
        self.on_loss: list[Callable[[], object]] = []
        self.is_held = False

    async def acquire(self) -> None:
        """Takes all targets within one wait. After an error, it holds none."""
        plan = self.plan
        wait = Wait.of(plan.sessions.channel.runtime, plan.wait)
        try:
            while not await self._take_all(wait):
                await self.release()
        except LockHeld:
            await self.release()
            raise
        except BaseException:
            self.release_in_background()
            raise
        if plan.hold_at_most is not None:
            for claim in self.claims:
                claim.hold_until = clock() + plan.hold_at_most
        self.is_held = True

    def check(self) -> None:
        """Raises `LockLost` unless held. It only reads, so it needs no runtime lock."""
        if not self.is_held:
            raise LockLost(f"{self.plan.name} was released; take it again")
        for claim in self.claims:
            if reason := claim.reason_to_stop():
                raise LockLost(f"{claim.target.name} is lost: {reason}")

    async def check_and_release(self, error: BaseException | None = None) -> None:
        """Releases, and raises `LockLost` if the work was not protected to its end.

        If the holder's block has raised `error`, a `LockLost` would hide that. So the
        loss is then only signalled.
        """
        if not self.is_held:
            return
        try:
            for claim in self.claims:
                if reason := claim.reason_to_stop():
                    claim.lose(reason)
            if error is None:
                self.check()
        finally:
            await self.release()

    async def release(self) -> None:
        """Releases the claims one by one, and waits briefly for each confirmation.

        If one is not confirmed in time, the others would probably be as slow. So the
        caller stops waiting, and background tasks release all claims that are left.
        """
        self.is_held = False
        try:
            for claim in reversed(self.claims):
                if not await claim.try_release():
                    break
        finally:
            self.release_in_background()

    def release_in_background(self) -> None:
        """Safe at any point of an acquisition or a release, and also after them."""
        self.is_held = False
        for claim in self.claims:
            claim.release_in_background()

    async def _take_all(self, wait: Wait) -> bool:
        """Returns false if a claim is lost before the caller could use it."""
        self.claims = []
        for target in self.plan.targets:
            self.plan.sessions.channel.check_may_wait()
            claim = Claim(self.plan.sessions, self.plan.gates, target)
            self.claims.append(claim)
            await claim.acquire(wait)
        for claim in self.claims:
            if claim.reason_to_stop():
                return False
        # Only now may a loss reach the handle. An earlier one just causes a retry.
        for claim in self.claims:
            claim.on_loss = self.on_loss
        return True


def lock_target(name: str, meta: Mapping[str, Any] | None = None) -> Target:
    return Target(f"locks/{segment(name)}", {"meta": dict(meta)} if meta else {})


def sorted_lock_targets(names: Iterable[str]) -> list[Target]:
    """All SDKs take locks in this order, so no two calls can deadlock."""
    if isinstance(names, str):
        raise TypeError("locks takes a list of names")
    targets = {name: lock_target(name) for name in names}
    if not targets:
        raise ValueError("locks needs at least one name")
    order = sorted(targets, key=lambda name: name.encode(errors="surrogateescape"))
    return [targets[name] for name in order]
