"""Defines the callbacks that deliver session events to the layers above."""

from collections.abc import Mapping


class Listener:
    """An entry in a session's ledger. Subclasses override the callbacks they need.

    Attributes:
        is_waiting: Whether the entry is a claim that's being acquired. A member may
            have queued it before we hear back, so the stream must stay open.
        is_queued: Whether the entry is known to be queued, in which case the stream
            must reconnect without delay.
        was_cut_off: Whether a stream was cut while the claim was waiting, in which
            case a member may have withdrawn it.
    """

    is_waiting = False
    is_queued = False
    was_cut_off = False

    def on_granted(self, create_revision: int) -> None:
        """Handle a stream event saying that a claim with this entry's key was
        granted.
        """

    def on_removed(self, create_revision: int, *causes: str) -> None:
        """Handle a stream event saying that a member removed the claim.

        `causes` holds the reasons for the removal, if there are any.
        """

    def on_claims_listed(self, listed: Mapping[str, int], revision: int) -> None:
        """Handle a listing of each key's `create_revision`, taken at `revision`."""

    def on_keepalive(self) -> None:
        """Handle a keepalive that a quorum has acknowledged."""

    def on_session_end(self) -> None:
        """Handle the session being lost, or closed by the client."""
