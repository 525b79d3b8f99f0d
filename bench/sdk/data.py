"""Store the data that the benchmarks work on."""

import base64
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from itertools import batched
from typing import Any

from contenders import Load
from quorate_harness import Member
from servers import post

VALUE = "v" * 64
FLAG = {
    "state": "ENABLED",
    "variants": {"on": True, "off": False},
    "defaultVariant": "off",
    "targeting": {
        "if": [
            {"ends_with": [{"var": "email"}, "@example.com"]},
            "on",
            {"fractional": [["on", 10], ["off", 90]]},
        ]
    },
}
# By default, etcd allows 128 operations in a transaction.
PUTS_PER_TRANSACTION = 128


def seed(member: Member, server: str, load: Load) -> None:
    """Store what a load reads."""
    match server, load.recipe:
        case _, "get":
            put_keys(member, load.name, load.callers)
        case (_, "list") | ("etcd", "group" | "config"):
            put_keys(member, load.name, load.size)
        case "quorate", "group":
            join(member, load.name, load.size)
        case "quorate", "config" | "typed":
            publish(member, load.name, items(load.size))


def fill_queue(member: Member, server: str, load: Load) -> None:
    if server == "etcd":
        put_keys(member, load.name, load.backlog)
    else:
        post_all(member, f"/v1/queues/{load.name}/messages", [VALUE] * load.backlog)


def items(count: int) -> dict[str, str]:
    """Return configuration items. The typed models bind the first 200."""
    return {f"part{n // 20}.item{n % 20}": f"v{n:063}" for n in range(count)}


def flags(count: int) -> dict[str, object]:
    return {f"flag{n}": FLAG for n in range(count)}


def publish(member: Member, name: str, changes: object) -> None:
    post(member, f"/v1/configs/{name}/releases", {"changes": changes})


def join(member: Member, group: str, count: int, value: str = VALUE) -> None:
    body = {"ttl": "1h", "value": value}
    post_all(member, f"/v1/groups/{group}/members", [body] * count)


def put_keys(member: Member, prefix: str, count: int) -> None:
    puts = (
        {"request_put": {"key": encode(f"{prefix}/{n}"), "value": encode(VALUE)}}
        for n in range(count)
    )
    batches = batched(puts, PUTS_PER_TRANSACTION)
    post_all(member, "/v3/kv/txn", [{"success": batch} for batch in batches])


def post_all(member: Member, path: str, bodies: Iterable[object]) -> list[Any]:
    with ThreadPoolExecutor(8) as threads:
        return list(threads.map(lambda body: post(member, path, body), bodies))


def encode(text: str) -> str:
    return base64.b64encode(text.encode()).decode()
