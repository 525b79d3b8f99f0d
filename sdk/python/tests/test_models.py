"""Tests Pydantic settings models. The shared scenarios cover dataclasses."""

import json
from dataclasses import dataclass, make_dataclass
from datetime import timedelta
from decimal import Decimal
from pathlib import Path
from typing import Annotated, Any, Literal

import pytest
from pydantic import BaseModel, BeforeValidator, SecretStr, field_validator

from quorate_client import ConfigError
from quorate_client._core.recipes.config.binding import bind
from quorate_client._core.recipes.config.release import Release

TABLE = json.loads((Path(__file__).parents[2] / "tests/bindings.json").read_text())
CASES = [case for case in TABLE if "items" in case]
SCALARS = [case for case in TABLE if "field" in case]


class Tls(BaseModel):
    ca_file: str = "default.pem"


class Server(BaseModel):
    host: str
    max_conns: int = 1
    tls: Tls = Tls()


class Table(BaseModel):
    count: int | None = None
    label: str | None = None
    pool_size: int | None = None
    ratio: float | None = None
    debug: bool = False
    timeout: timedelta | None = None
    db: Server = Server(host="localhost")
    ups: list[Server] = []
    zones: dict[str, Server] = {}
    ports: list[int] = []
    limits: dict[str, int] = {}
    routes: dict[str, list[str]] = {}
    groups: dict[str, dict[str, int]] = {}
    extra: Any = None


class StrictTable(Table, strict=True):
    pass


def bound_fields(model: type[Table], items: dict[str, Any]) -> Any:
    fields = bind(model, Release(1, items)).model_dump(exclude_unset=True)
    if "timeout" in fields:
        fields["timeout"] /= timedelta(milliseconds=1)
    return fields


@pytest.mark.parametrize("model", [Table, StrictTable])
@pytest.mark.parametrize("case", CASES, ids=lambda case: case["name"])
def test_model_binding_matches_shared_test_cases(
    model: type[Table], case: dict[str, Any]
) -> None:
    if "error" in case:
        with pytest.raises(ConfigError, match=case["error"]):
            bound_fields(model, case["items"])
    else:
        assert bound_fields(model, case["items"]) == case["fields"]


@pytest.mark.parametrize("model", [Table, StrictTable])
@pytest.mark.parametrize("case", SCALARS, ids=lambda case: case["name"])
def test_scalars_match_shared_test_cases(
    model: type[Table], case: dict[str, Any]
) -> None:
    field = case["field"]
    for value, result in case["accepts"]:
        assert bound_fields(model, {field: value}) == {field: result}, value
    for value in case["rejects"]:
        with pytest.raises(ConfigError, match=field):
            bound_fields(model, {field: value})


def test_pydantic_validators_can_parse_their_own_syntax() -> None:
    size = BeforeValidator(lambda text: int(text.removesuffix("MB")))

    class Custom(BaseModel):
        heap: Annotated[int, size]
        caches: dict[str, Annotated[int, size]]
        prices: dict[str, Decimal]
        wait: timedelta

        @field_validator("wait", mode="before")
        @classmethod
        def in_seconds(cls, value: int) -> timedelta:
            return timedelta(seconds=value)

    values = {"heap": "1MB", "caches.a.b": "2MB", "prices.v1.2": "1.10"}
    custom = bind(Custom, Release(1, values | {"wait": 30}))
    assert (custom.heap, custom.caches) == (1, {"a.b": 2})
    assert (custom.prices, custom.wait.seconds) == ({"v1.2": Decimal("1.10")}, 30)


def test_short_duration_never_becomes_zero() -> None:
    assert bind(Table, Release(1, {"timeout": "1ns"})).timeout == timedelta.resolution


def test_map_keys_are_converted_without_merging_entries() -> None:
    @dataclass
    class Maps:
        codes: dict[int, str]
        steps: dict[timedelta, int]

    values = {"codes.44": "uk", "steps.1m": 1}
    assert bind(Maps, Release(1, values)) == Maps({44: "uk"}, {timedelta(minutes=1): 1})
    for key in ("codes.+1", "steps.60s"):
        with pytest.raises(ConfigError, match=key[:5]):
            bind(Maps, Release(1, values | {key: 2}))


def test_union_does_not_fall_back_when_a_secret_is_hidden() -> None:
    class Either(BaseModel):
        db: Server | Tls

    with pytest.raises(ConfigError, match=r"db\.host is a secret"):
        bind(Either, Release(1, {}, {"db.host"}))


def test_pydantic_types_are_converted_and_errors_do_not_leak_values() -> None:
    class Login(BaseModel):
        password: SecretStr
        port: int = 0

    login = bind(Login, Release(1, {"password": "hunter2"}))
    assert login.password.get_secret_value() == "hunter2"
    with pytest.raises(ConfigError, match="port") as raised:
        bind(Login, Release(1, {"password": "", "port": "hunter2"}))
    assert "hunter2" not in str(raised.value)


def test_string_like_fields_accept_numbers() -> None:
    class Texts(BaseModel):
        password: SecretStr
        folder: Path
        tls: Literal["1.2", "1.3"]
        limit: str | float

    values = {"password": 123456, "folder": 2024, "tls": 1.3, "limit": 5}
    texts = bind(Texts, Release(1, values))
    assert texts.password.get_secret_value() == "123456"
    assert (texts.folder, texts.tls, texts.limit) == (Path("2024"), "1.3", 5.0)


def test_dataclass_binding_supports_tuples_sets_and_paths() -> None:
    @dataclass
    class Plain:
        address: tuple[str, int]
        tags: set[str]
        home: Path

    release = Release(1, {"address": ["a", 1], "tags": ["x"], "home": "/srv"})
    assert bind(Plain, release) == Plain(("a", 1), {"x"}, Path("/srv"))


@pytest.mark.parametrize(
    ("kind", "value", "message"),
    [
        (Decimal, "1.10", "the type Decimal is not supported"),
        (Decimal | None, 1, "the type Decimal is not supported"),
        (list[bytes], ["a"], "the type bytes is not supported"),
        (list[str], 1, "expected list"),
        (Literal["a"], "b", "expected typing.Literal"),
    ],
)
def test_dataclass_error_tells_unsupported_type_from_wrong_value(
    kind: Any, value: object, message: str
) -> None:
    model = make_dataclass("Shop", [("price", kind)])
    with pytest.raises(ConfigError, match=f"Shop.price.*: {message}"):
        bind(model, Release(1, {"price": value}))
