"""Converts a release to a dataclass or a Pydantic model.

Errors mention field names but never values, because a value may be a secret and errors
are reported to the server.
"""

import dataclasses
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from datetime import timedelta
from enum import Enum
from pathlib import Path
from types import NoneType
from typing import Annotated, Any, Literal, Union, get_args, get_origin

from ....errors import ConfigError
from .annotations import (
    alternatives,
    fields_of,
    has_parser,
    is_flat,
    is_parser,
    is_pydantic,
    types_of,
)
from .node import HiddenSecret, Node
from .release import Release
from .scalars import to_boolean, to_duration, to_float, to_integer, to_text

BOOLEAN_FORMS = "true or false"
DURATION_FORMS = 'a duration in ms, s, m, or h, such as "30s" or "1h30m"'
COLLECTIONS = (list, set, frozenset, tuple, Sequence)

# Each scalar type's parser, and what its errors say was expected.
PARSERS: dict[Any, tuple[Callable[[object], Any], str]] = {
    str: (to_text, "a string"),
    bool: (to_boolean, BOOLEAN_FORMS),
    int: (to_integer, "an integer"),
    float: (to_float, "a number that fits in a float"),
    timedelta: (to_duration, DURATION_FORMS),
}


class WrongType(ConfigError):
    """This module can't convert the value, although Pydantic might be able to."""

    def __init__(self, node: Node, expected: Any, reason: str = "") -> None:
        items = ", ".join(entry.item for entry in node.entries)
        reason = reason or f"expected {expected}"
        super().__init__(f"{node.name}: {reason} (item {items})")


class InvalidScalar(WrongType):
    """The value is outside the grammar that all of the SDKs share."""


def check_model(model: object) -> None:
    if not (dataclasses.is_dataclass(model) or hasattr(model, "model_validate")):
        raise TypeError(f"{model!r} is not a dataclass or a Pydantic model")


def bind(model: Any, release: Release) -> Any:
    return convert(Node.root(model.__name__, release), model)


def convert(node: Node, expected: Any) -> Any:
    origin = get_origin(expected) or expected
    arguments = get_args(expected)
    if expected in (Any, object):
        return node.value()
    if origin is Annotated:
        return to_annotated(node, arguments[0], arguments[1:])
    if origin is Union:
        return to_union(node, arguments)
    if not node.is_object():
        if origin in COLLECTIONS and isinstance(node.value(), list):
            return to_collection(node, origin, arguments)
        return to_scalar(node, expected)
    if dataclasses.is_dataclass(expected):
        return to_dataclass(node, expected)
    if is_pydantic(expected):
        return to_pydantic(node, expected)
    if origin in (dict, Mapping):
        return to_dict(node, *(arguments or (Any, Any)))
    raise wrong_type(node, expected)


def to_annotated(node: Node, expected: Any, metadata: Sequence[Any]) -> Any:
    try:
        return convert(node, expected)
    except InvalidScalar:
        if any(map(is_parser, metadata)):
            raise WrongType(node, expected) from None
        raise


def to_dataclass(node: Node, model: Any) -> Any:
    types = types_of(model)
    nodes = node.fields(fields_of(model))
    arguments = {}
    for field in dataclasses.fields(model):
        if not field.init:
            continue
        if found := nodes.get(field.name):
            try:
                arguments[field.name] = convert(found, types[field.name])
            except WrongType as error:
                raise ConfigError(str(error)) from None
        elif field.default is field.default_factory is dataclasses.MISSING:
            raise ConfigError(f"{node.name}.{field.name} is missing from the release")
    return model(**arguments)


def to_pydantic(node: Node, model: Any) -> Any:
    from pydantic import ValidationError

    nodes = node.fields(fields_of(model))
    arguments = {}
    for name, field in model.model_fields.items():
        alias = field.validation_alias or name
        for choice in getattr(alias, "choices", [alias]):
            if not isinstance(choice, str):
                raise TypeError(
                    f"{node.name}.{name}: AliasPath is not supported; "
                    "use a dotted alias instead"
                )
            if found := nodes.get(choice):
                try:
                    arguments[choice] = convert(found, field.annotation)
                except WrongType as error:
                    # Pydantic would accept values that the other SDKs reject.
                    if isinstance(error, InvalidScalar) and not has_parser(model, name):
                        raise ConfigError(str(error)) from None
                    arguments[choice] = unconverted(found, field.annotation)
    try:
        return model.model_validate(arguments)
    except ValidationError as error:
        faults = (
            f"{'.'.join(map(str, fault['loc']))}: {explain(fault)}"
            for fault in error.errors()
        )
        raise ConfigError(f"{node.name}: {'; '.join(faults)}") from None


def unconverted(node: Node, expected: Any) -> Any:
    """Return a node's value for Pydantic to convert, keeping any map keys whole."""
    match alternatives(expected):
        case [kind] if get_origin(kind) in (dict, Mapping) and node.is_object():
            values = (get_args(kind) or (Any,))[-1]
            members = members_of(node, values).items()
            return {key: unconverted(member, values) for key, member in members}
    return node.value()


def explain(fault: Mapping[str, Any]) -> str:
    """Return Pydantic's message, rewriting it if it omits the accepted formats."""
    if fault["type"] in ("bool_type", "bool_parsing"):
        return f"expected {BOOLEAN_FORMS}"
    if fault["type"] in ("time_delta_type", "time_delta_parsing"):
        return f"expected {DURATION_FORMS}"
    return str(fault["msg"])


def to_union(node: Node, options: tuple[Any, ...]) -> Any:
    if not node.is_object() and type(node.value()) in options:
        return node.value()
    errors = []
    # Try `bool` and `str` last, since they also accept numbers.
    for option in sorted(options, key=lambda option: (option is str, option is bool)):
        if option is not NoneType:
            try:
                return convert(node, option)
            except HiddenSecret:
                raise
            except ConfigError as error:
                errors.append(error)
    # Prefer an error from a nested model, since it names the exact field, and then one
    # that lets Pydantic try.
    raise min(
        errors, key=lambda e: (isinstance(e, WrongType), type(e) is InvalidScalar)
    )


def to_dict(node: Node, keys: Any, values: Any) -> dict[Any, Any]:
    result = {}
    for name, member in members_of(node, values).items():
        key = to_scalar(member.element(name), keys) if is_scalar(keys) else name
        if keys is int and str(key) != name:
            raise InvalidScalar(member, "an integer key in plain digits")
        if key in result:
            raise InvalidScalar(member, "a key that no other entry has")
        result[key] = convert(member, values)
    return result


def members_of(node: Node, values: Any) -> dict[str, Node]:
    """Return a map's members. The type of its values determines where its keys end."""
    kinds = alternatives(values)
    if all(map(is_flat, kinds)):
        return node.flat_members()
    if all(dataclasses.is_dataclass(kind) or is_pydantic(kind) for kind in kinds):
        return node.model_members([name for kind in kinds for name in fields_of(kind)])
    return node.members()


def to_collection(node: Node, origin: Any, arguments: tuple[Any, ...]) -> Any:
    elements = list(map(node.element, node.value()))
    kinds = (arguments[:1] or (Any,)) * len(elements)
    if origin is tuple and arguments and ... not in arguments:
        kinds = arguments
    if len(kinds) != len(elements):
        raise WrongType(node, arguments)
    values = list(map(convert, elements, kinds, strict=True))
    return values if origin is Sequence else origin(values)


def to_scalar(node: Node, expected: Any) -> Any:
    value = node.value()
    with suppress(ValueError):
        if is_scalar(expected):
            return PARSERS[expected][0](value)
        # These types accept numbers, because `password=123456` in a file is parsed as a
        # number.
        if isinstance(value, int | float) and is_text(expected):
            value = to_text(value)
        if expected is type(value):
            return value
        if get_origin(expected) is Literal and value in get_args(expected):
            return value
        is_enum = isinstance(expected, type(Enum))
        if is_enum or (isinstance(value, str) and wraps_text(expected)):
            return expected(value)
    raise wrong_type(node, expected)


def wrong_type(node: Node, expected: Any) -> WrongType:
    if is_scalar(expected):
        return InvalidScalar(node, PARSERS[expected][1])
    if is_convertible(expected):
        return WrongType(node, expected)
    reason = (
        f"the type {getattr(expected, '__name__', expected)} is not supported in a "
        "dataclass; use str or a Pydantic model instead"
    )
    return WrongType(node, expected, reason)


def is_convertible(expected: Any) -> bool:
    """Return whether any value converts to a type that isn't one of the scalars."""
    origin = get_origin(expected) or expected
    return (
        origin in (*COLLECTIONS, dict, Mapping, Literal, NoneType)
        or isinstance(origin, type(Enum))
        or dataclasses.is_dataclass(origin)
        or is_pydantic(origin)
        or wraps_text(origin)
    )


def is_scalar(expected: Any) -> bool:
    # An annotation that isn't a class may not be hashable.
    return type(expected) is type and expected in PARSERS


def is_text(expected: Any) -> bool:
    if get_origin(expected) is Literal:
        return all(isinstance(choice, str) for choice in get_args(expected))
    if isinstance(expected, type(Enum)):
        members: Any = expected
        return all(isinstance(member.value, str) for member in members)
    return wraps_text(expected)


def wraps_text(expected: Any) -> bool:
    # Pydantic is optional, so we match its type by name.
    return expected is Path or getattr(expected, "__name__", "") == "SecretStr"
