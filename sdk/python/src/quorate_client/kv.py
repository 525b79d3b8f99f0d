"""Keys and watches."""

from collections.abc import AsyncGenerator, Generator, Iterator, Sequence
from contextlib import aclosing
from dataclasses import dataclass
from typing import Any

from ._core.base.endpoints import segment, with_query
from ._core.base.thread_runtime import Blocking
from ._core.base.values import (
    as_text,
    check_seconds,
    decode,
    encode,
    format_duration,
    value_of,
)
from ._core.recipes.context import Context
from ._core.transport.request import Request
from .errors import Problem
from .handle import Fence


@dataclass(frozen=True)
class Entry:
    """A key, its value, and the revision at which it was last written."""

    key: str
    value: bytes
    revision: int


@dataclass(frozen=True)
class Change:
    """A change to a key. If the key was deleted, `value` is None."""

    key: str
    value: bytes | None
    revision: int


class KV(Blocking["AsyncKV"]):
    """The key-value store, exactly as etcd clients see it.

    Keys are global to the store and aren't scoped to a namespace.

        revision = q.kv.put("/shop/color", "red")
        q.kv.put("/shop/color", "blue", if_revision=revision)
    """

    def get(self, key: str) -> Entry | None:
        """Return the latest state of a key, or None if the key doesn't exist."""
        return self._runtime.run(self._inner.get(key))

    def put(
        self,
        key: str,
        value: object,
        *,
        if_revision: int | None = None,
        fence: Fence | None = None,
        ttl: float | None = None,
    ) -> int:
        """Write a key and return its new revision.

        Args:
            key: The full key.
            value: The value to store. Bytes are stored unchanged, strings are encoded
                as UTF-8, and anything else is encoded as JSON.
            if_revision: Only write if the key is at this revision. Pass 0 to write only
                if the key doesn't exist.
            fence: Only write while this lock or leadership is held. If you acquired
                several locks together, pick one, as in `both["a"]`.
            ttl: Delete the key after this many seconds.

        Raises:
            Problem: A condition failed and nothing was written. The code is
                `version-conflict` or `fencing-token-stale`.
            Unavailable: If `outcome_unknown` is set, the write may have been applied or
                may still be applied later. The client doesn't retry automatically,
                because a duplicate could overwrite another client's more recent write.
                Use `if_revision` to retry safely.
        """
        return self._runtime.run(
            self._inner.put(key, value, if_revision=if_revision, fence=fence, ttl=ttl)
        )

    def delete(
        self, key: str, *, if_revision: int | None = None, fence: Fence | None = None
    ) -> None:
        """Delete a key if it exists.

        The conditions and errors are the same as for `put`.
        """
        self._runtime.run(self._inner.delete(key, if_revision=if_revision, fence=fence))

    def list(self, prefix: str) -> Sequence[Entry]:
        """Return the entries under a prefix in byte order, all read at one revision."""
        return self._runtime.run(self._inner.list(prefix))

    def watch(self, prefix: str) -> Generator[Change]:
        """Yield the existing keys under a prefix, followed by changes as they happen.

        The watch resumes after an outage and runs until the client closes. If the
        changes it missed have been compacted, it yields the difference between the last
        state it saw and the current state.
        """
        return self._runtime.iterate(self._inner.watch(prefix))


class AsyncKV:
    """The asyncio version of `KV`."""

    def __init__(self, context: Context) -> None:
        self._channel = context.channel

    async def get(self, key: str) -> Entry | None:
        """Return the latest state of a key, or None if the key doesn't exist."""
        path = f"/v1/kv-entries/{segment(key)}"
        try:
            return _entry_of(await self._channel.call("GET", path))
        except Problem as problem:
            if problem.code != "key-not-found":
                raise
            return None

    async def put(
        self,
        key: str,
        value: object,
        *,
        if_revision: int | None = None,
        fence: Fence | None = None,
        ttl: float | None = None,
    ) -> int:
        """Write a key and return its new revision.

        Raises `Problem` if the `if_revision` or `fence` condition fails. See `KV.put`
        for details.
        """
        check_seconds(ttl=ttl)
        path = with_query(_path_of(key), ttl=format_duration(ttl))
        headers = _conditions(if_revision, fence)
        request = Request("PUT", path, encode(value)[0], headers, kind="unrepeatable")
        return int((await self._channel.send(request)).json()["mod_revision"])

    async def delete(
        self, key: str, *, if_revision: int | None = None, fence: Fence | None = None
    ) -> None:
        """Delete a key if it exists.

        See `KV.put` for the conditions and errors.
        """
        if if_revision == 0:
            raise ValueError("if_revision must be the revision of an existing key")
        headers = _conditions(if_revision, fence)
        request = Request("DELETE", _path_of(key), None, headers, kind="unrepeatable")
        await self._channel.send(request)

    async def list(self, prefix: str) -> Sequence[Entry]:
        """Return the entries under a prefix in byte order, all read at one revision."""
        entries: list[Entry] = []
        deadline = self._channel.deadline()
        token = None
        while True:
            path = with_query("/v1/kv", prefix=prefix, limit=1000, page_token=token)
            page = await self._channel.call("GET", path, deadline=deadline)
            entries.extend(map(_entry_of, page["items"]))
            if not (token := page.get("next_page_token")):
                return entries

    async def watch(self, prefix: str) -> AsyncGenerator[Change]:
        """Yield the existing keys under a prefix, followed by changes as they happen.

        The watch resumes after an outage and runs until the client closes. See
        `KV.watch` for details.
        """
        known: dict[str, int] = {}
        snapshot: list[Entry] = []
        async with aclosing(
            self._channel.events(with_query("/v1/watch", prefix=prefix))
        ) as events:
            async for event in events:
                snapshot.extend(map(_entry_of, event.data.get("items", ())))
                if event.event in ("snapshot", "reset"):
                    changes = _difference(known, snapshot, event.data["revision"])
                    snapshot = []
                else:
                    changes = _changes_of(event.data)
                for change in changes:
                    if change.value is None:
                        known.pop(change.key, None)
                    else:
                        known[change.key] = change.revision
                    yield change


def _path_of(key: str) -> str:
    return f"/v1/kv/{segment(key)}"


def _conditions(revision: int | None, fence: Fence | None) -> dict[str, str]:
    if fence is not None and not isinstance(fence, Fence):
        raise TypeError(
            "fence must be the handle of one held lock or leadership, not its token; "
            "if you used locks(), pass one of them as held['NAME']"
        )
    headers = {"if-lock": fence._if_lock()} if fence else {}
    if revision == 0:
        headers["if-none-match"] = "*"
    elif revision is not None:
        headers["if-match"] = f'"{revision}"'
    return headers


def _key_of(document: dict[str, Any]) -> str:
    key: str = document["key"]
    encoding = document.get("key_encoding")
    return as_text(decode(key, encoding)) if encoding == "base64" else key


def _entry_of(document: dict[str, Any]) -> Entry:
    return Entry(_key_of(document), value_of(document), document["mod_revision"])


def _changes_of(data: dict[str, Any]) -> Iterator[Change]:
    for change in data.get("changes", ()):
        value = value_of(change) if change["type"] == "put" else None
        yield Change(_key_of(change), value, data["revision"])


def _difference(
    known: dict[str, int], snapshot: list[Entry], revision: int
) -> Iterator[Change]:
    for key in sorted(known.keys() - {entry.key for entry in snapshot}):
        yield Change(key, None, revision)
    for entry in snapshot:
        if known.get(entry.key) != entry.revision:
            yield Change(entry.key, entry.value, entry.revision)
