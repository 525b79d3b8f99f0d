"""Tests how the client classifies what it receives, using the cross-SDK table."""

import json
from pathlib import Path
from typing import Any

import pytest

from quorate_client import Response
from quorate_client._core.transport.classification import (
    Failure,
    classify,
    classify_line,
)
from quorate_client._core.transport.request import Request
from quorate_client._core.transport.transport import expected_by

TABLE = json.loads((Path(__file__).parents[2] / "tests/responses.json").read_text())


@pytest.mark.parametrize("case", TABLE["responses"], ids=lambda case: case["name"])
def test_response_matches_shared_table(case: dict[str, Any]) -> None:
    response = Response(case["status"], case["headers"], case["body"].encode())
    failure = classify(case["request"], "x", response)
    assert (failure.result if failure else "success") == case["result"]
    if failure:
        assert failure.code == case.get("code", "")
        assert failure.is_unknown == case.get("unknown", False)
        assert case.get("mentions", "") in str(failure.error)


@pytest.mark.parametrize("case", TABLE["lines"], ids=lambda case: case["line"])
def test_line_matches_shared_table(case: dict[str, str]) -> None:
    line = classify_line(case["line"].encode())
    if isinstance(line, Failure):
        assert line.result == case["result"]
    else:
        assert ("event" if line else "heartbeat") == case["result"]


@pytest.mark.parametrize("body", [b"", b"<h1>Hi</h1>", b"{}", b'{"token":""}', b"[]"])
def test_login_without_a_token_is_broken(body: bytes) -> None:
    failure = classify("login", "x", Response(200, {}, body))
    assert failure and failure.result == "broken"


@pytest.mark.parametrize(
    ("path", "expected"),
    [
        ("locks", "call"),
        ("/v1", "call"),
        ("/v1?x=1", "call"),
        ("/v1/ns/a/locks", "call"),
        ("/v10", "other"),
        ("/v3/kv/range", "other"),
        ("/v3/auth/authenticate", "login"),
    ],
)
def test_only_requests_under_v1_need_a_revision(path: str, expected: str) -> None:
    assert expected_by(Request("GET", path)) == expected
