"""Encodes and decodes durations and values for the REST API."""

import base64
import json
import re
from collections.abc import Mapping
from math import ceil, inf
from typing import Any

LONGEST_SECONDS = 100 * 365 * 24 * 60 * 60


def check_seconds(**durations: float | None) -> None:
    for name, seconds in durations.items():
        if not isinstance(seconds, int | float | None) or isinstance(seconds, bool):
            raise TypeError(f"{name} must be a number of seconds, not {seconds!r}")
        if seconds is not None and not 0 <= seconds < inf:
            raise ValueError(f"{name} must be finite and non-negative, not {seconds}")


def capped(seconds: float) -> float:
    """Shorten a duration to a century, so that arithmetic on it can't overflow."""
    return min(seconds, LONGEST_SECONDS)


def check_counts(**counts: int | None) -> None:
    for name, count in counts.items():
        if count is not None and (not isinstance(count, int) or count < 1):
            raise ValueError(f"{name} must be a positive integer, not {count!r}")


def format_duration(seconds: float | None) -> str | None:
    return None if seconds is None else f"{ceil(capped(seconds) * 1000)}ms"


def parse_duration(duration: str | float) -> float:
    return float(str(duration).removesuffix("s"))


def fields(**values: object) -> dict[str, Any]:
    """Return the keyword arguments as a dict, omitting any that are None."""
    return {name: value for name, value in values.items() if value is not None}


def encode(value: object) -> tuple[bytes, str]:
    """Encode a value, returning the bytes and their media type."""
    if isinstance(value, bytes | bytearray | memoryview):
        return bytes(value), "application/octet-stream"
    if isinstance(value, str):
        return value.encode(), "text/plain; charset=utf-8"
    return json.dumps(value).encode(), "application/json"


def display_string(text: str) -> str:
    """Encode arbitrary text for use in a header, as an RFC 9651 display string."""
    escaped = re.sub(
        rb'[^ -~]|[%"]', lambda byte: b"%%%02x" % byte[0][0], text.encode()
    )
    return f'%"{escaped.decode()}"'


def decode(text: str, encoding: str | None) -> bytes:
    return base64.b64decode(text) if encoding == "base64" else text.encode()


def value_of(document: Mapping[str, Any]) -> bytes:
    return decode(document["value"], document.get("encoding"))


def as_text(data: bytes) -> str:
    """Decode UTF-8, preserving invalid bytes the way Python does for filenames."""
    return data.decode(errors="surrogateescape")
