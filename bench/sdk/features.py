"""Time the other features whose cost grows, at a usual size and ten times that."""

import itertools
import json
import re
import socket
from argparse import Namespace
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial

import data
from lab import Lab
from quorate_harness import TIMEOUT, Member
from sampling import Trial
from servers import call, post

type Operation = Callable[[], object]

GROWTH = 10
ADDRESS = "10.0.0.7:8080".ljust(64)
GROUP_EVENT = re.compile(rb"event: (?!progress)(\w+)\ndata: .*\n\n")


@dataclass(frozen=True)
class Feature:
    title: str
    unit: str
    size: int
    # Fills a member to a size, and returns the operation to time.
    prepare: Callable[[Lab, Member, int], Operation]


def observed_join(lab: Lab, member: Member, size: int) -> Operation:
    data.join(member, "api", size, ADDRESS)
    request = (
        "GET /v1/groups/api/events HTTP/1.1\r\nAccept: text/event-stream\r\n"
        f"Host: 127.0.0.1:{member.port}\r\nQuorate-Members: changes\r\n\r\n"
    )

    def observe() -> socket.socket:
        stream = socket.create_connection(("127.0.0.1", member.port), TIMEOUT)
        lab.enter_context(stream).sendall(request.encode())
        await_event(stream, "members")
        return stream

    streams = [observe() for _ in range(size)]
    session = post(member, "/v1/sessions", {"ttl": "1h"})["id"]
    steps = ("PUT", {"value": ADDRESS}, "joined"), ("DELETE", None, "left")

    def join_and_leave() -> None:
        for method, body, event in steps:
            call(member, method, f"/v1/groups/api/members/{session}", body)
            for stream in streams:
                await_event(stream, event)

    return join_and_leave


def await_event(stream: socket.socket, name: str) -> None:
    received = b""
    while not (event := GROUP_EVENT.search(received)):
        if not (chunk := stream.recv(1 << 20)):
            raise ConnectionError("the group's stream closed")
        received += chunk
    if event[1].decode() != name:
        raise ValueError(f"expected a {name} event, but received {event[0][:200]!r}")


def lock_queue(_lab: Lab, member: Member, size: int) -> Operation:
    claim = {"ttl": "1h", "keep_position": True}
    data.post_all(member, "/v1/locks/job/claims", [claim] * (size + 1))
    return partial(read_pages, member, "/v1/locks/job", "queue", size)


def losses(_lab: Lab, member: Member, size: int) -> Operation:
    session = post(member, "/v1/sessions", {"ttl": "1h"})["id"]
    for n in range(size):
        call(member, "PUT", f"/v1/locks/job-{n}/claims/{session}.{n:016}", {})
    call(member, "DELETE", f"/v1/sessions/{session}?lost=true")
    return partial(read_pages, member, "/v1/losses", "items", size)


def read_pages(member: Member, path: str, field: str, size: int) -> None:
    page = call(member, "GET", path)
    count = len(page[field])
    while token := page.get("next_page_token"):
        page = call(member, "GET", f"{path}?page_token={token}")
        count += len(page[field])
    if count != size:
        raise ValueError(f"{path} listed {count} entries instead of {size}")


def role_grant(_lab: Lab, member: Member, size: int) -> Operation:
    def permission(n: int) -> object:
        key = data.encode(f"key-{n}")
        return {"name": "staff", "perm": {"permType": "READ", "key": key}}

    names = [f"user-{n}" for n in range(size)]
    post(member, "/v3/auth/role/add", {"name": "staff"})
    data.post_all(member, "/v3/auth/role/grant", map(permission, range(300)))
    users = [{"name": name, "options": {"no_password": True}} for name in names]
    data.post_all(member, "/v3/auth/user/add", users)
    grants = [{"user": name, "role": "staff"} for name in names]
    data.post_all(member, "/v3/auth/user/grant", grants)

    def grant_and_revoke() -> None:
        post(member, "/v3/auth/role/grant", permission(300))
        revocation = {"role": "staff", "key": data.encode("key-300")}
        post(member, "/v3/auth/role/revoke", revocation)

    return grant_and_revoke


def flag_evaluation(_lab: Lab, member: Member, size: int) -> Operation:
    data.publish(member, "shop/prod", data.flags(size))
    context = {"targetingKey": "ann", "email": "ann@example.org"}
    path = "/v1/configs/shop/prod/ofrep/v1/evaluate/flags"
    return partial(post, member, path, {"context": context})


def config_apply(lab: Lab, _member: Member, size: int) -> Operation:
    for n in range(2):
        content = data.items(size) | {"part0.item0": f"variant {n}"}
        (lab.folder / f"{n}.json").write_text(json.dumps(content))
    files = itertools.cycle(lab.folder / f"{n}.json" for n in range(2))
    cluster = lab.cluster("quorate")
    return lambda: cluster.run("config", "apply", "shop/prod", "-f", next(files))


def config_copy(lab: Lab, member: Member, size: int) -> Operation:
    data.publish(member, "shop/prod", data.items(size))
    names = (f"shop/copy-{n}" for n in itertools.count())
    cluster = lab.cluster("quorate")
    return lambda: cluster.run("config", "copy", "shop/prod", next(names))


FEATURES = {
    "observed-join": Feature(
        "Join and leave a group, until every member has seen both",
        "members",
        100,
        observed_join,
    ),
    "lock-queue": Feature("Read all of a lock's queue", "waiters", 500, lock_queue),
    "losses": Feature("List all lost locks", "losses", 100, losses),
    "role-grant": Feature(
        "Grant and revoke one more permission on a role with 300",
        "users",
        300,
        role_grant,
    ),
    "flags": Feature("Evaluate all flags over OFREP", "flags", 200, flag_evaluation),
    "config-apply": Feature(
        "`quorate config apply` with one change", "items", 200, config_apply
    ),
    "config-copy": Feature("`quorate config copy`", "items", 200, config_copy),
}


def measure(options: Namespace, name: str) -> Iterator[tuple[str, dict[str, float]]]:
    feature = FEATURES[name]

    def trial(lab: Lab, size: int) -> Trial:
        return lab.server_trial(feature.prepare(lab, lab.leader("quorate"), size))

    with Lab(options) as usual, Lab(options) as large:
        labs = {feature.size: usual, GROWTH * feature.size: large}
        costs = usual.measure({size: trial(lab, size) for size, lab in labs.items()})
    for size, cost in costs.items():
        yield str(size), cost._asdict()
