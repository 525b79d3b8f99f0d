"""Finds the items for a model field, treating dotted keys like nested objects."""

import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from itertools import accumulate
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

    def names(self, longest: int, prefix: str = "") -> Iterator[Member]:
        """Yield each normalized field name that this entry could fill, along with the
        remainder. A name may span several segments, so `pool.size` yields both `pool`
        and `poolsize`. The search stops once a name has `longest` characters.
        """
        item, path, value = self
        name = prefix
        while path and len(name) < longest:
            segment, path = split(path)
            if not (segment := normalize(segment)):
                return
            name += segment
            yield name, Entry(item, path, value)
        if isinstance(value, dict) and len(name) < longest:
            for key, each in value.items():
                yield from Entry(item, key, each).names(longest, name)

    def readings(self) -> list[list[Member]]:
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
    def root(cls, name: str, release: Release) -> Node:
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

    def element(self, value: Any) -> Node:
        return Node(f"{self.name}[]", [Entry(self.entries[0].item, "", value)])

    def members(self) -> dict[str, Node]:
        """Return the members of a map of maps, whose keys are single segments."""
        return self._group(readings[0] for readings in self._readings())

    def flat_members(self) -> dict[str, Node]:
        """Return the members of a map of scalars, whose keys are the whole paths."""
        return self._group(readings[-1] for readings in self._readings())

    def model_members(self, fields: list[str]) -> dict[str, Node]:
        """Return the members of a map of models, whose keys end before a field."""
        wanted = set(map(normalize, fields))
        longest = max(map(len, wanted), default=0)

        def key_before_field(readings: list[Member]) -> str | None:
            for key, rest in readings:
                if any(name in wanted for name, _ in rest.names(longest)):
                    return key
            return None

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

    def fields(self, names: list[str]) -> dict[str, Node]:
        """Return the fields that have any items, using one pass over the entries."""
        wanted = {name: normalize(name) for name in names}
        longest = max(map(len, wanted.values()), default=0)
        found: dict[str, list[Entry]] = {name: [] for name in wanted.values()}
        hidden = {}
        for entry in self.entries:
            for name, rest in entry.names(longest):
                if name in found:
                    found[name].append(rest)
                if rest.value is HIDDEN and not rest.path:
                    hidden[name] = rest
        for name, entries in found.items():
            # We can't see inside a hidden secret, so `pool` may contain `pool_size`.
            if hidden and not entries:
                prefixes = accumulate(name)
                entries += [hidden[prefix] for prefix in prefixes if prefix in hidden]
        return {
            name: self._field(name, found[normalized])
            for name, normalized in wanted.items()
            if found[normalized]
        }

    def _field(self, name: str, found: list[Entry]) -> Node:
        own = [entry for entry in found if not entry.path]
        # If the item `log` isn't an object, it fills the `log` field on its own.
        # `log.level` must then belong to some other field, such as `log_level`.
        if any(not isinstance(entry.value, dict | None) for entry in own):
            found = own
        return Node(f"{self.name}.{name}", found)

    def _readings(self) -> list[list[Member]]:
        return [member for entry in self.entries for member in entry.readings()]

    def _group(self, members: Iterable[Member]) -> dict[str, Node]:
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
