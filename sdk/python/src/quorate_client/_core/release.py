"""A release of a configuration, and the events that lead to the next one."""

from collections.abc import Mapping
from copy import deepcopy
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
    # Known not to be the release of an active rollout. A stream does not tell.
    is_live: bool = False

    @classmethod
    def of(cls, document: Mapping[str, Any]) -> "Release":
        items = document.get("items", {})
        revealed = [key for key, item in items.items() if item.get("secret")]
        return cls(
            document.get("version", 0),
            document["values"],
            {*document.get("secrets", ()), *revealed},
            document["revision"],
            document.get("stale", False),
        )

    @property
    def hidden(self) -> list[str]:
        return sorted(self.secrets - self.values.keys())

    def copy(self) -> "Release":
        return deepcopy(self)

    def update(self, event: Mapping[str, Any]) -> None:
        """Applies the data of an event `part` or `release`."""
        self.version = event.get("version", 0)
        self.revision = event["revision"]
        for change in event["changes"]:
            key = change["key"]
            self.values.pop(key, None)
            self.secrets.discard(key)
            if "value" in change:
                self.values[key] = change["value"]
            if change.get("secret"):
                self.secrets.add(key)
