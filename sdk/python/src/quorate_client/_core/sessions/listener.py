"""The callbacks through which a session's events reach the layers above."""

from collections.abc import Mapping


class Listener:
    """An entry in a session's ledger. It overrides the callbacks that it needs.

    Attributes:
        is_queued: It waits for a grant, so the stream must reconnect without a delay.
        is_handler: The client runs its function and can cancel that, so a close waits
            a moment longer for it.
    """

    is_queued = False
    is_handler = False

    def on_granted(self, create_revision: int) -> None:
        """The stream reports that the claim with this entry's key is granted."""

    def on_removed(self, create_revision: int, reason: str) -> None:
        """The stream reports that a member has removed that claim."""

    def on_claims_listed(self, listed: Mapping[str, int], revision: int) -> None:
        """`listed` has the `create_revision` of each claim at `revision`, by key."""

    def on_keepalive(self) -> None:
        """A quorum has confirmed a keepalive."""

    def on_session_end(self, reason: str) -> None:
        """The session is lost, or the client has ended it."""

    def on_tick(self) -> None:
        """Holders get this several times a second, to check their time limits."""

    def on_fork(self) -> None:
        """Holders get this in the child of a fork. The parent keeps the session."""
