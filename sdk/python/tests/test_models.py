"""Dataclasses and pydantic models as settings."""

from dataclasses import dataclass, field
from typing import Any

import pytest
from pydantic import BaseModel

from quorate_client import ConfigError, Quorate


@dataclass
class Plain:
    pool_size: int
    ratio: float | None = None
    hosts: list[str] = field(default_factory=list)


class Validated(BaseModel):
    pool_size: int
    ratio: float | None = None
    hosts: list[str] = []


pytestmark = pytest.mark.parametrize("model", [Plain, Validated])


def test_items_fill_fields(q: Quorate, model: Any) -> None:
    q.publish("shop/prod", {"pool.size": 40, "ratio": 1, "unknown": True})
    assert q.config("shop/prod", model=model).current == model(pool_size=40, ratio=1.0)


@pytest.mark.parametrize(
    ("values", "name"),
    [
        ({"ratio": 1}, "pool_size"),
        ({"pool.size": "hunter2"}, "pool_size"),
        ({"pool.size": 1, "poolSize": 2}, "pool_size"),
        ({"pool.size": 1, "hosts": [1]}, "hosts"),
    ],
)
def test_an_error_names_the_field_but_not_the_value(
    q: Quorate, model: Any, values: dict[str, Any], name: str
) -> None:
    q.publish("shop/prod", values)
    with pytest.raises(ConfigError, match=name) as raised:
        q.config("shop/prod", model=model)
    assert "hunter2" not in str(raised.value)
