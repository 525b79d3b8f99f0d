"""The cache file of a configuration. It has no secrets, and its faults only log."""

import json
import os
import tempfile
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from .diagnostics import log


@dataclass(frozen=True)
class Release:
    """`secrets` names all secret items. `values` has only those that were revealed."""

    version: int
    values: dict[str, Any]
    secrets: list[str]

    @property
    def hidden(self) -> list[str]:
        return [key for key in self.secrets if key not in self.values]


class Cache:
    def __init__(self, path: str | os.PathLike[str], source: str) -> None:
        self._path = Path(path).absolute()
        self._source = source

    def load(self) -> Release | None:
        try:
            match json.loads(self._path.read_bytes()):
                case {
                    "source": self._source,
                    "version": int(version),
                    "values": dict(values),
                    "secrets": list(secrets),
                }:
                    return Release(version, values, [str(key) for key in secrets])
            raise ValueError(f"it is not a release of {self._source}")
        except FileNotFoundError:
            return None
        except (OSError, ValueError) as error:
            log.warning("ignoring the cache %s: %s", self._path, error)
            return None

    def store(self, release: Release) -> None:
        values = {
            key: value
            for key, value in release.values.items()
            if key not in release.secrets
        }
        document = {
            "source": self._source,
            "version": release.version,
            "values": values,
            "secrets": release.secrets,
        }
        try:
            self._replace(json.dumps(document))
        except OSError as error:
            log.warning("cannot write the cache %s: %s", self._path, error)

    def _replace(self, text: str) -> None:
        self._path.parent.mkdir(parents=True, exist_ok=True)
        # The name is unique, so processes can share the cache. The mode is 600.
        descriptor, temporary = tempfile.mkstemp(
            prefix=f".{self._path.name}.", dir=self._path.parent
        )
        try:
            with open(descriptor, "w") as file:
                file.write(text)
            os.replace(temporary, self._path)
        finally:
            Path(temporary).unlink(missing_ok=True)
