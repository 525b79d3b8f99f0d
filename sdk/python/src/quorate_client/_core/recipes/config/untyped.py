"""Converts a release to a read-only mapping, for an application without a model."""

from collections.abc import Mapping, Set
from types import MappingProxyType
from typing import Any

from ....errors import ConfigError
from .node import hidden_secret
from .release import Release


def to_mapping(
    release: Release, keys_in_use: Set[str], *, wants_secrets: bool
) -> Mapping[str, Any]:
    """Return the release's items, or raise if the application would lose one.

    Other hidden secrets are accepted, so that adding one can't break a service that
    never used it.
    """
    if wants_secrets and release.hidden:
        raise hidden_secret(", ".join(release.hidden))
    if lost := [key for key in release.hidden if key in keys_in_use]:
        raise ConfigError(
            f"{lost[0]} is now a secret; restart with secrets=True or, if the "
            "application doesn't use it, delete any cache file and restart"
        )
    return MappingProxyType(_Items(release))


class _Items(dict[str, Any]):
    """Raises on reading a hidden secret, so that a default can't take its place."""

    def __init__(self, release: Release) -> None:
        super().__init__(release.values)
        self._hidden = release.hidden

    def __missing__(self, key: str) -> Any:
        raise hidden_secret(key) if key in self._hidden else KeyError(key)

    def get(self, key: str, default: Any = None, /) -> Any:
        return self[key] if key in self or key in self._hidden else default
