"""Defines a request and the state that it accumulates across attempts."""

import uuid
from collections.abc import Callable
from dataclasses import KW_ONLY, dataclass, field
from math import inf

from ...errors import Unavailable
from ..base.endpoints import Endpoint
from ..base.values import encode
from .decision import Action, Kind, Phase, Result
from .parking import Parking


@dataclass(eq=False, repr=False)
class Request:
    """A request, along with the state from its attempts so far.

    All of a stream's connections share the same `Request`.
    """

    method: str
    # A relative path refers to the client's namespace.
    path: str
    body: object = None
    headers: dict[str, str] = field(default_factory=dict)
    _: KW_ONLY
    # How many seconds the member may wait before responding, or how long a stream may
    # stay silent.
    poll: float = 0
    # A write is unrepeatable if a duplicate could overwrite another client's later
    # write.
    kind: Kind = "repeatable"
    # A stream that has no caller to raise errors to starts out as `resuming`.
    phase: Phase = "pending"
    # Receives the errors to report, in place of the client's hooks.
    on_error: Callable[[Exception], None] | None = None
    # The endpoint that the request is pinned to, or None to let the client choose.
    endpoint: Endpoint | None = None
    # Whether a timeout says anything about the member's health.
    fails_over_at_timeout: bool = True
    # Whether retries are delayed when the cluster is overloaded.
    is_paced: bool = True
    # Whether the request's duration affects the timeouts of later requests. Long polls
    # are never measured.
    is_measured: bool = True
    # Whether to log in using the request's own endpoint, which verifies the password
    # without a quorum.
    logs_in_locally: bool = False
    # Whether an earlier attempt at this keepalive is still in flight. That attempt may
    # be in the middle of logging in.
    is_hedge: bool = False
    # Where to leave a stream's connection instead of closing it.
    parking: Parking | None = None

    def __post_init__(self) -> None:
        # Returns the earliest deadline of any call that's waiting for this background
        # request.
        self.needed_by: Callable[[], float] = lambda: inf
        # Runs before each attempt at a call, and may change the request.
        self.before_attempt: Callable[[], None] = lambda: None
        # The endpoint that was current when the attempt started, and the endpoint to
        # use for the next attempt.
        self.detour: tuple[Endpoint, Endpoint] | None = None
        self.respond_by: float | None = None
        self.sent_to: Endpoint | None = None
        self.sent_at = 0.0
        self.is_stream = False
        self.was_unauthorized = False
        self.headers = {name.lower(): value for name, value in self.headers.items()}
        self.data: bytes | None = None
        if self.body is not None:
            self.data, media_type = encode(self.body)
            self.headers.setdefault("content-type", media_type)
        if self.method == "POST" and self.kind == "repeatable":
            self.headers = new_idempotency_key() | self.headers

    def mark_in_doubt(self) -> None:
        if self.phase == "pending":
            self.phase = "in-doubt"


def new_idempotency_key() -> dict[str, str]:
    """Return a header that makes a write apply only once across all of its attempts."""
    return {"idempotency-key": str(uuid.uuid4())}


class AttemptFailed(Unavailable):
    """A single attempt failed, and the request can be retried."""

    retry_after = 0.0
    result: Result = "closed"
    action: Action = "retry"
