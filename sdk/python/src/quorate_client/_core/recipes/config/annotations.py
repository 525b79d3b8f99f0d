"""Inspects the type annotations in a model without importing Pydantic."""

import dataclasses
from collections.abc import Mapping
from functools import lru_cache
from types import NoneType
from typing import Annotated, Any, Literal, Union, get_args, get_origin, get_type_hints


def alternatives(expected: Any) -> list[Any]:
    """Return the types that an annotation allows, other than `None`."""
    origin, arguments = get_origin(expected), get_args(expected)
    if origin is Annotated:
        return alternatives(arguments[0])
    if origin is Union:
        return [kind for option in arguments for kind in alternatives(option)]
    return [] if expected is NoneType else [expected]


def is_flat(expected: Any) -> bool:
    """Return whether a type is never read from an object."""
    origin = get_origin(expected) or expected
    if origin in (Any, object) or not isinstance(origin, type):
        return origin is Literal
    is_model = dataclasses.is_dataclass(origin) or hasattr(origin, "model_fields")
    return not is_model and not issubclass(origin, Mapping)


def is_pydantic(expected: Any) -> bool:
    return getattr(expected, "__pydantic_root_model__", None) is False


@lru_cache(maxsize=256)
def types_of(model: Any) -> Mapping[str, Any]:
    """Return a dataclass's field types, without resolving them for every instance."""
    return get_type_hints(model)


def fields_of(model: Any) -> list[str]:
    if not is_pydantic(model):
        return [field.name for field in dataclasses.fields(model)]
    aliases = (f.validation_alias or name for name, f in model.model_fields.items())
    return [
        str(name) for alias in aliases for name in getattr(alias, "choices", [alias])
    ]


def has_parser(model: Any, field: str) -> bool:
    """Return whether a Pydantic model has its own code for reading a field's input."""
    found = model.__pydantic_decorators__
    for_model = [*found.model_validators.values(), *found.root_validators.values()]
    for_field = [
        validator
        for validator in (*found.field_validators.values(), *found.validators.values())
        if {field, "*"} & set(validator.info.fields)
    ]
    if any(validator.info.mode != "after" for validator in for_model + for_field):
        return True
    return any(map(is_parser, model.model_fields[field].metadata))


def is_parser(annotation: object) -> bool:
    is_hook = hasattr(annotation, "__get_pydantic_core_schema__")
    return is_hook and type(annotation).__name__ != "AfterValidator"
