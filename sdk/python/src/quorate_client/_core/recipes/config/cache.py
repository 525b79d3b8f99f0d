"""Reads and writes the configuration cache file.

Secrets are never cached, and errors are logged rather than raised.
"""

import json
import os
import tempfile
from pathlib import Path

from ...base.diagnostics import log
from ...base.options import Options
from .release import Release


class Cache:
    def __init__(
        self, path: str | os.PathLike[str], options: Options, config: str
    ) -> None:
        # The file has to identify its namespace. Only a member can tell us an access
        # token's namespace, and the cache is meant for times when no member responds.
        if options.token and options.base == "/v1":
            raise ValueError(
                "a namespace is required when using a cache with an access token; "
                "set the namespace option or QUORATE_NAMESPACE"
            )
        urls = ",".join(sorted(map(str, options.endpoints)))
        self._path = Path(path).absolute()
        self._source = f"{urls} {options.base}/{config}"

    def load(self) -> Release | None:
        try:
            match json.loads(self._path.read_bytes()):
                case {
                    "source": self._source,
                    "version": int(version),
                    "values": dict(values),
                    "secrets": list(secrets),
                    "revision": int(revision),
                }:
                    return Release(version, values, set(map(str, secrets)), revision)
            raise ValueError(f"the file doesn't contain a release for {self._source}")
        except FileNotFoundError:
            return None
        except (OSError, ValueError) as error:
            log.warning("ignoring unusable cache file %s: %s", self._path, error)
            return None

    def store(self, release: Release) -> None:
        document = {
            "source": self._source,
            "version": release.version,
            "values": release.without_secrets().values,
            "secrets": sorted(release.secrets),
            "revision": release.revision,
        }
        try:
            self._replace(json.dumps(document))
        except OSError as error:
            log.warning("failed to write cache file %s: %s", self._path, error)

    def _replace(self, text: str) -> None:
        self._path.parent.mkdir(parents=True, exist_ok=True)
        # A unique temporary name lets several processes share the cache. The file is
        # created with mode 600.
        descriptor, temporary = tempfile.mkstemp(
            prefix=f".{self._path.name}.", dir=self._path.parent
        )
        try:
            with open(descriptor, "w") as file:
                file.write(text)
            os.replace(temporary, self._path)
        finally:
            Path(temporary).unlink(missing_ok=True)
