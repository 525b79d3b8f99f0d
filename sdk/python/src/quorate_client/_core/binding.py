"""Reads a release into a dataclass or a pydantic model.

Errors name fields, and never show values: they may be secrets, and errors are reported
to the server.
"""

import dataclasses
from collections.abc import Mapping, Sequence
from contextlib import suppress
from enum import Enum
from types import UnionType
from typing import Any, Literal, Union, get_args, get_origin, get_type_hints

from ..errors import ConfigError


def check_model(model: object) -> None:
    if not (dataclasses.is_dataclass(model) or hasattr(model, "model_validate")):
        raise TypeError(f"{model!r} is neither a dataclass nor a pydantic model")


def hidden_secret(key: str) -> ConfigError:
    return ConfigError(
        f"{key} is a secret: it needs secrets=True, and is never in the cache"
    )


def bind(model: Any, values: Mapping[str, Any], hidden: Sequence[str] = ()) -> Any:
    if not dataclasses.is_dataclass(model):
        return bind_pydantic(model, values, hidden)
    assert isinstance(model, type)
    types = get_type_hints(model)
    arguments = {}
    for field in dataclasses.fields(model):
        if not field.init:
            continue
        name = f"{model.__name__}.{field.name}"
        if key := find_key(field.name, values, hidden):
            arguments[field.name] = convert(values[key], types[field.name], name)
        elif field.default is field.default_factory is dataclasses.MISSING:
            raise ConfigError(f"the release has no item for {name}")
    return model(**arguments)


def bind_pydantic(model: Any, values: Mapping[str, Any], hidden: Sequence[str]) -> Any:
    from pydantic import ValidationError

    arguments = {}
    for name, field in model.model_fields.items():
        alias = (
            field.validation_alias if isinstance(field.validation_alias, str) else name
        )
        if key := find_key(alias, values, hidden):
            arguments[alias] = values[key]
    try:
        return model.model_validate(arguments)
    except ValidationError as error:
        faults = (
            f"{'.'.join(map(str, fault['loc']))}: {fault['msg']}"
            for fault in error.errors()
        )
        raise ConfigError(f"{model.__name__}: {'; '.join(faults)}") from None


def find_key(
    field: str, values: Mapping[str, Any], hidden: Sequence[str]
) -> str | None:
    wanted = normalize(field)
    keys = [key for key in (*values, *hidden) if normalize(key) == wanted]
    if len(keys) > 1:
        raise ConfigError(f"the field {field} matches several items: {', '.join(keys)}")
    if keys and keys[0] in hidden:
        raise hidden_secret(keys[0])
    return keys[0] if keys else None


def normalize(name: str) -> str:
    return "".join(filter(str.isalnum, name)).lower()


def convert(value: Any, expected: Any, name: str) -> Any:
    """Checks a JSON value against a type hint."""
    origin = get_origin(expected) or expected
    arguments = get_args(expected)
    if expected in (Any, object, type(value)) or (
        origin is Literal and value in arguments
    ):
        return value
    if expected is float and type(value) is int:
        return float(value)
    if origin in (Union, UnionType):
        for option in arguments:
            with suppress(ConfigError):
                return convert(value, option, name)
    elif origin in (list, Sequence) and isinstance(value, list) and arguments:
        return [convert(item, arguments[0], name) for item in value]
    elif origin in (dict, Mapping) and isinstance(value, dict) and arguments:
        return {key: convert(item, arguments[1], name) for key, item in value.items()}
    elif dataclasses.is_dataclass(expected) and isinstance(value, dict):
        return bind(expected, value)
    elif isinstance(origin, type) and issubclass(origin, Enum):
        with suppress(ValueError):
            return origin(value)
    raise ConfigError(f"{name} must be {expected}, but the item is {type(value)}")
