"""Tests what the client does after a failed attempt, using the cross-SDK table."""

import itertools
import json
from pathlib import Path
from typing import Any

from quorate_client._core.transport.decision import decide

TABLE = json.loads((Path(__file__).parents[2] / "tests/decisions.json").read_text())


def test_decisions_match_shared_table() -> None:
    columns = TABLE["columns"]
    for values in itertools.product(*columns.values()):
        case = dict(zip(columns, values, strict=True))
        action, route = decide(**case)
        assert [action] == [row["action"] for row in matching("actions", case)], case
        assert [route] == [row["route"] for row in matching("routes", case)], case


def matching(rows: str, case: dict[str, Any]) -> list[dict[str, Any]]:
    return [
        row
        for row in TABLE[rows]
        if all(value in row.get(column, [value]) for column, value in case.items())
    ]
