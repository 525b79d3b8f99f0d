"""The client's representation of a configuration release."""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Any


@dataclass
class Release:
    """A copy of a release, as read from a member or the cache.

    `secrets` lists every secret key, while `values` only includes the secrets that were
    revealed.

    Copies are ordered by revision rather than by version, because the version goes down
    when a rollout is aborted.
    """

    version: int = 0
    values: dict[str, Any] = field(default_factory=dict)
    secrets: set[str] = field(default_factory=set)
    revision: int = 0
    is_stale: bool = False
    in_rollout: bool = False

    @classmethod
    def of(cls, document: Mapping[str, Any], *, is_stale: bool) -> Release:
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
        """Whether the release is safe to write to the cache.

        A release that's still rolling out may be rolled back, and a stale one could
        overwrite a newer release cached by another process.
        """
        return bool(self.version) and not (self.is_stale or self.in_rollout)

    def without_secrets(self) -> Release:
        values = {k: v for k, v in self.values.items() if k not in self.secrets}
        return replace(self, values=values)

    def has_content_of(self, other: Release) -> bool:
        return (self.version, self.values) == (other.version, other.values)

    def replaces(self, other: Release) -> bool:
        """Return whether this copy supersedes `other`.

        A stale copy has to be newer than `other` to supersede it.
        """
        return not self.is_stale or self.revision > other.revision
