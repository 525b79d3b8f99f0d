"""Classifies responses and stream lines, as `sdk/tests/responses.json` says.

A proxy may answer anything with a 200, so a success only counts if it shows that it
came from a member.
"""

import json
from dataclasses import dataclass
from typing import Any, Literal

from ...errors import Problem
from ...raw import Response, StreamEvent
from .decision import Result

Expected = Literal["call", "stream", "login", "other"]
"""What a request asks for. Calls and streams are the requests under `/v1`."""

_GOAWAY = "the member asked the client to reconnect (goaway)"


@dataclass(eq=False)
class Failure(Exception):
    """A response or line that ends its attempt.

    Attributes:
        result: What happened, in the terms of the decision table.
        error: The error to show to the application.
        is_unknown: Whether a write may have been applied.
    """

    result: Result
    error: Exception
    is_unknown: bool = False

    @property
    def code(self) -> str:
        """The code of the member's problem, or an empty string if there isn't one."""
        return self.error.code if isinstance(self.error, Problem) else ""


def classify(expected: Expected, path: str, response: Response) -> Failure | None:
    """Return None if the response is a success. `path` only appears in errors."""
    status = response.status
    if not (200 <= status < 300 or status == 304):
        return _classify_problem(_problem_of(response))
    if expected in ("call", "stream") and not _has_revision(response):
        return _from_proxy(
            f"status {status} without a valid Revision header; either a proxy answered "
            "instead of a member, or it strips that header"
        )
    if expected == "login" and not _text(_object_of(response.body), "token"):
        return _from_proxy(
            f"the login returned status {status} without an access token; "
            "a proxy may have answered instead of a member"
        )
    if expected == "stream" and _media_type(response) != "application/x-ndjson":
        return Failure("rejected", ValueError(f"{path} is not an event stream"))
    return None


def classify_line(line: bytes | bytearray) -> StreamEvent | Failure | None:
    """Return None if the line is a heartbeat."""
    if not line.strip():
        return None
    event = _object_of(line)
    name = event.get("event")
    if not isinstance(name, str):
        # The line may hold a secret, so the error doesn't quote it.
        return _from_proxy("invalid event: expected a JSON object with an event name")
    if name == "goaway":
        return Failure("unavailable", Problem(_GOAWAY, "goaway", 503))
    return StreamEvent(name, event.get("data"), event.get("id"))


def _classify_problem(problem: Problem) -> Failure:
    status = problem.status
    is_temporary = status >= 500 or status in (408, 429)
    if is_temporary and not problem.code:
        return Failure("broken", problem, is_unknown=True)
    is_unknown = "outcome" in problem.document
    if is_unknown or problem.document.get("retryable", is_temporary):
        result: Result = "unavailable" if status >= 500 else "throttled"
        return Failure(result, problem, is_unknown)
    return Failure("unauthorized" if status == 401 else "rejected", problem)


def _problem_of(response: Response) -> Problem:
    """Return the response's error, which has no code if it came from a proxy."""
    if _media_type(response) == "application/problem+json":
        document = _object_of(response.body)
        if code := _text(document, "code"):
            detail = _text(document, "detail") or code
            return Problem(detail, code, response.status, document)
    text = " ".join(response.body[:200].decode(errors="replace").split())
    return Problem(f"status {response.status}: {text}", status=response.status)


def _from_proxy(reason: str) -> Failure:
    return Failure("broken", ConnectionError(reason), is_unknown=True)


def _has_revision(response: Response) -> bool:
    revision = response.headers.get("revision", "").strip()
    return revision.isascii() and revision.isdigit()


def _media_type(response: Response) -> str:
    return response.headers.get("content-type", "").partition(";")[0].strip().lower()


def _object_of(body: bytes | bytearray) -> dict[str, Any]:
    """Parse a JSON object, treating anything else as an empty one."""
    try:
        document = json.loads(body.decode())
    except ValueError:
        return {}
    return document if isinstance(document, dict) else {}


def _text(document: dict[str, Any], name: str) -> str:
    value = document.get(name)
    return value if isinstance(value, str) else ""
