"""The callbacks through which a session's events reach the layers above."""

from collections.abc import Mapping


class Listener:
    """An entry in a session's ledger. It overrides the callbacks that it needs.

    Attributes:
        is_queued: It waits for a grant, so the stream must reconnect without a delay.
    """

    is_queued = False

    def on_granted(self, create_revision: int) -> None:
        """The stream reports that the claim with this entry's key is granted."""

    def on_removed(self, create_revision: int, *causes: str) -> None:
        """The stream reports that a member has removed that claim, and maybe why."""

    def on_claims_listed(self, listed: Mapping[str, int], revision: int) -> None:
        """`listed` has the `create_revision` of each claim at `revision`, by key."""

    def on_keepalive(self) -> None:
        """A quorum has confirmed a keepalive."""

    def on_session_end(self) -> None:
        """The session is lost, or the client has ended it."""
