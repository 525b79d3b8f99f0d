"""The errors of this package. Misuse raises Python's own errors instead."""

from collections.abc import Mapping
from typing import Any


class QuorateError(Exception):
    """Base of all errors of this package."""


class Problem(QuorateError):
    """The server refused the request. The same request would fail again.

    Attributes:
        code: A stable name such as `version-conflict`, which each member explains
            at `/problems/{code}`. It is empty if a proxy refused the request.
        status: The HTTP status.
        detail: The reason, for people.
        document: The whole response.
    """

    def __init__(
        self,
        detail: str,
        code: str = "",
        status: int = 400,
        document: Mapping[str, Any] | None = None,
    ) -> None:
        super().__init__(detail)
        self.detail = detail
        self.code = code
        self.status = status
        self.document = document or {}


class LockHeld(Problem):
    """The lock, permit or leadership was not free within `wait`.

    Attributes:
        holder: The name of a holder, or the id of its session, if it is known.
    """

    def __init__(self, detail: str, holder: str | None = None) -> None:
        super().__init__(detail, "lock-held", 409)
        self.holder = holder


class LockLost(QuorateError):
    """Another client may hold the lock by now. Stop the work that it protects."""


class Unavailable(QuorateError):
    """No member responded before the deadline, or the response to a write was lost.

    Attributes:
        outcome_unknown: Whether the request may have taken effect all the same.
    """

    def __init__(self, reason: str, outcome_unknown: bool = False) -> None:
        super().__init__(reason)
        self.outcome_unknown = outcome_unknown


class WaitTimeout(QuorateError, TimeoutError):
    """A barrier didn't open within `wait`. The message says who has arrived."""


class ConfigError(QuorateError):
    """A release does not fit the model, or lacks a secret. The text names the field.

    `on_error` also gets it if `apply` times out, or the health check does not pass.
    """


class Closed(QuorateError):
    """The client is closed, or it drains and takes no new work."""
