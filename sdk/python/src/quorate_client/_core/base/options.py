"""The client's validated options."""

from collections.abc import Callable
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path

from .diagnostics import OnError, OnState
from .endpoints import EndpointUrl, segment


@dataclass(frozen=True, repr=False)
class Options:
    endpoints: list[EndpointUrl]
    endpoints_in_order: bool
    namespace: str | None
    token: str | Callable[[], object] | None
    user: str | None
    password: str | None
    name: str
    ttl: float
    timeout: float
    session_dir: Path | None
    on_state: OnState | None
    on_error: OnError | None

    @cached_property
    def base(self) -> str:
        """The path prefix for requests within the client's namespace."""
        return f"/v1/ns/{segment(self.namespace)}" if self.namespace else "/v1"


def clean_token(token: str, source: str) -> str:
    """Trim and validate an access token, so an HTTP library's error can't leak it."""
    token = token.strip()
    if not token:
        raise ValueError(f"{source} is empty")
    if not (token.isascii() and token.isprintable()):
        raise ValueError(
            f"{source} can't be sent in an HTTP header: "
            "it must be a single line of printable ASCII"
        )
    return token
