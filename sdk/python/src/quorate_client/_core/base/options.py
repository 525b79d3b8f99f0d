"""The checked options of a client."""

from collections.abc import Callable
from dataclasses import dataclass
from functools import cached_property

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
    on_state: OnState | None
    on_error: OnError | None

    @cached_property
    def base(self) -> str:
        """The path of the namespace. Without one, the access token decides."""
        return f"/v1/ns/{segment(self.namespace)}" if self.namespace else "/v1"
