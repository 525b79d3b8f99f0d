"""Finds the items for a model field, treating dotted keys like nested objects."""

import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Any, NamedTuple

from ....errors import ConfigError
from .release import Release

HIDDEN = object()

BRACKETED_SEGMENT = re.compile(r"\[([^]]+)](?:\.|(?=\[)|\Z)")
PLAIN_SEGMENT = re.compile(r"(\[?[^.[]*)\.?")


class HiddenSecret(ConfigError):
    """The application needs a secret that the release doesn't reveal."""


class Entry(NamedTuple):
    """An item in a release, with its key made relative to one field.

    `path` is the rest of the dotted key, and is empty for the field's own value.
    """

    item: str
    path: str
    value: Any

    def find(self, wanted: str) -> Iterator["Entry"]:
        """Yield the matches for a normalized name, which may span several key
        segments.
        """
        if self.path:
            segment, path = split(self.path)
            segment = normalize(segment)
            rest = self._replace(path=path)
            if segment == wanted:
                yield rest
            elif segment and wanted.startswith(segment):
                yield from rest.find(wanted.removeprefix(segment))
        elif isinstance(self.value, dict):
            for key, value in self.value.items():
                yield from Entry(self.item, key, value).find(wanted)

    def readings(self) -> list[list["Member"]]:
        """List the map members in this entry, each with all the ways to divide it into
        a map key and a remainder, from the shortest key to the longest.
        """
        item, path, value = self
        if not path:
            return [[(key, Entry(item, "", each))] for key, each in value.items()]
        key, rest = split(path)
        readings = [(key, Entry(item, rest, value))]
        while rest and not BRACKETED_SEGMENT.match(path):
            _, rest = split(rest)
            key = path[: -len(rest)].removesuffix(".") if rest else path
            readings.append((key, Entry(item, rest, value)))
        return [readings]

    def revealed(self) -> Any:
        if self.value is HIDDEN:
            raise hidden_secret(self.item)
        return self.value


Member = tuple[str, Entry]


@dataclass
class Node:
    """Everything that a release contains for one field. `name` is used in errors."""

    name: str
    entries: list[Entry]

    @classmethod
    def root(cls, name: str, release: Release) -> "Node":
        items = release.values | dict.fromkeys(release.hidden, HIDDEN)
        return cls(name, [Entry(key, key, value) for key, value in items.items()])

    def is_object(self) -> bool:
        own = [entry.revealed() for entry in self.entries if not entry.path]
        if all(isinstance(value, dict) for value in own):
            return True
        if len(self.entries) > 1:
            items = ", ".join(entry.item for entry in self.entries)
            raise ConfigError(f"{self.name} matches multiple items: {items}")
        return False

    def value(self) -> Any:
        if self.is_object():
            return {key: node.value() for key, node in self.members().items()}
        return self.entries[0].value

    def element(self, value: Any) -> "Node":
        return Node(f"{self.name}[]", [Entry(self.entries[0].item, "", value)])

    def members(self) -> dict[str, "Node"]:
        """Return the members of a map of maps, whose keys are single segments."""
        return self._group(readings[0] for readings in self._readings())

    def flat_members(self) -> dict[str, "Node"]:
        """Return the members of a map of scalars, whose keys are the whole paths."""
        return self._group(readings[-1] for readings in self._readings())

    def model_members(self, fields: list[str]) -> dict[str, "Node"]:
        """Return the members of a map of models, whose keys end before a field."""
        wanted = list(map(normalize, fields))

        def key_before_field(readings: list[Member]) -> str | None:
            keys = (
                k for k, rest in readings for name in wanted if any(rest.find(name))
            )
            return next(keys, None)

        def choose(readings: list[Member]) -> Member:
            for key, rest in readings:
                if key not in keys:
                    continue
                if key_before_field(readings) not in (key, None):
                    raise ConfigError(
                        f"{self.name}: {rest.item} could belong to two map entries; "
                        "put its map key in brackets, as in hosts[example.com].port"
                    )
                return key, rest
            # The item sets no field. Unless it's an object, it ends in an unknown one.
            ends_in_field = len(readings) > 1 and not isinstance(rest.value, dict)
            return readings[-2 if ends_in_field else -1]

        members = self._readings()
        keys = set(map(key_before_field, members))
        return self._group(map(choose, members))

    def field(self, name: str) -> "Node | None":
        wanted = normalize(name)
        found = [match for entry in self.entries for match in entry.find(wanted)]
        # We can't see inside a hidden secret, so `pool` may contain `pool_size`.
        found = found or [
            Entry(item, "", value)
            for item, path, value in self.entries
            if value is HIDDEN
            and normalize(path)
            and wanted.startswith(normalize(path))
        ]
        own = [entry for entry in found if not entry.path]
        # If the item `log` isn't an object, it fills the `log` field on its own.
        # `log.level` must then belong to some other field, such as `log_level`.
        if any(not isinstance(entry.value, dict | None) for entry in own):
            found = own
        return Node(f"{self.name}.{name}", found) if found else None

    def _readings(self) -> list[list[Member]]:
        return [member for entry in self.entries for member in entry.readings()]

    def _group(self, members: Iterable[Member]) -> dict[str, "Node"]:
        nodes: dict[str, Node] = {}
        for key, entry in members:
            nodes.setdefault(key, Node(f"{self.name}[]", [])).entries.append(entry)
        return nodes


def split(path: str) -> tuple[str, str]:
    """Return the first segment of a key, and the rest."""
    segment = BRACKETED_SEGMENT.match(path) or PLAIN_SEGMENT.match(path)
    assert segment, "a plain segment may be empty"
    return segment[1], path[segment.end() :]


def hidden_secret(key: str) -> ConfigError:
    return HiddenSecret(
        f"{key} is a secret; reading it requires secrets=True and a reachable member "
        "(secrets are never cached)"
    )


def normalize(name: str) -> str:
    """Normalize a name so that `pool_size`, `pool-size`, and `poolSize` all match."""
    return "".join(filter(str.isalnum, name)).lower()
