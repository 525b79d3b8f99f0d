"""The results of `request` and `events`."""

import json
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any


@dataclass(frozen=True)
class Response:
    """A successful response. The names of its headers are in lower case."""

    status: int
    headers: Mapping[str, str]
    body: bytes

    def json(self) -> Any:
        """Parses the body. An empty one is None."""
        return json.loads(self.body.decode()) if self.body else None


@dataclass(frozen=True)
class StreamEvent:
    """An event of a stream: its name, its parsed JSON, and its cursor if it has one."""

    event: str
    data: Any
    id: str | None = None
