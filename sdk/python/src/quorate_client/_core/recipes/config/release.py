"""A release of a configuration."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any


@dataclass
class Release:
    """`secrets` names all secret items. `values` has only those that were revealed.

    The revision orders two copies. The version cannot: an aborted rollout lowers it.
    """

    version: int = 0
    values: dict[str, Any] = field(default_factory=dict)
    secrets: set[str] = field(default_factory=set)
    revision: int = 0
    is_stale: bool = False
    in_rollout: bool = False

    @classmethod
    def of(cls, document: Mapping[str, Any], *, is_stale: bool) -> "Release":
        items = document.get("items", {})
        revealed = [key for key, item in items.items() if item.get("secret")]
        return cls(
            document["version"],
            document["values"],
            {*document.get("secrets", ()), *revealed},
            document["revision"],
            is_stale,
            document.get("in_rollout", False),
        )

    @property
    def hidden(self) -> list[str]:
        return sorted(self.secrets - self.values.keys())

    @property
    def is_cacheable(self) -> bool:
        """Whether it may be cached.

        A release in a rollout may not, because it can be rolled back. Nor may a stale
        one, because it could overwrite a newer one that another process has cached.
        """
        return bool(self.version) and not (self.is_stale or self.in_rollout)

    def has_content_of(self, other: "Release") -> bool:
        return (self.version, self.values) == (other.version, other.values)

    def replaces(self, other: "Release") -> bool:
        """A current copy always does. A stale one does only if it is newer."""
        return not self.is_stale or self.revision > other.revision
