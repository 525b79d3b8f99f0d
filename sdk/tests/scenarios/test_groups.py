"""Tests joining, listing, and observing groups."""

import json

import pytest

from harness.proxy import Action

STREAM = "groups/.*/events"


def join(api, group, value):
    """Add a member that has its own session, and return the member's path."""
    body = {"ttl": "300s", "value": value}
    session = api.request("POST", f"groups/{group}/members", body)["session"]
    return f"groups/{group}/members/{session}"


def ndjson(*events):
    """Build a stream's body from tuples of an ID, an event name, and data."""
    documents = (dict(zip(("id", "event", "data"), e, strict=True)) for e in events)
    return "".join(json.dumps(document) + "\n" for document in documents)


def test_group_lists_joined_members(connect, api):
    a, b = map(connect, "ab")
    a.pin_session()
    membership = a.do("join", name="api", value="one")
    membership.expect("joined")
    b.do("join", name="api", value="two").expect("joined")
    members = b.do("members", name="api").expect("members")
    assert sorted(members["values"]) == ["one", "two"]
    membership.release()
    api.expect("groups/api", {"size": 1})
    a.do("members", name="api").expect("members", values=["two"])
    b.close()
    api.expect("groups/api", {"size": 0})


def test_removed_group_member_rejoins(each_sdk, api):
    def scenario(client, proxy):
        group = f"groups/{client.driver.sdk}"
        pin = client.pin_session()
        client.do("join", name=client.driver.sdk, value="one").expect("joined")
        for collection in ("sessions", f"{group}/members"):
            session = api.get(group)["members"][0]["session"]
            api.request("DELETE", f"{collection}/{session}")
            api.expect(group, {"size": 1, "members.0.value": "one"})
        pin.check()

    each_sdk(scenario, ttl=None)


@pytest.mark.parametrize("sends_changes", [True, False], ids=["changes", "whole-lists"])
def test_observer_gets_whole_list_after_each_change(each_sdk, api, sends_changes):
    """Without the header, a member sends only `members` events, just as 0.1 does."""

    def scenario(client, proxy):
        name = client.driver.sdk
        if not sends_changes:
            proxy.stripped_headers.add("quorate-members")
        a = join(api, name, "a")
        observer = client.do("observe_group", name=name)
        observer.expect("members", values=["a"])
        b = join(api, name, "b")
        observer.expect("members", values=["a", "b"])
        c = join(api, name, "c")
        observer.expect("members", values=["a", "b", "c"])
        api.request("DELETE", b)
        observer.expect("members", values=["a", "c"])

        outage = proxy.outage(Action.DROP_REQUEST, STREAM)
        proxy.disconnect()
        outage.await_hit()
        d = join(api, name, "d")
        outage.end()
        observer.expect("members", values=["a", "c", "d"])
        for member, rest in ((a, ["c", "d"]), (d, ["c"]), (c, [])):
            api.request("DELETE", member)
            observer.expect("members", values=rest)

    each_sdk(scenario)


def test_observer_applies_each_kind_of_event_across_reconnects(each_sdk, api):
    for value in "abc":
        join(api, "g", value)
    group = api.get("groups/g")
    a, b, c = group["members"]
    a_again = a | {"value": "a-again", "create_revision": c["create_revision"] + 1}
    bodies = [
        ndjson(("1", "members", group | {"members": [a]}), ("2", "joined", b)),
        ndjson(("3", "joined", a_again), ("4", "left", a)),
        ndjson(("5", "members", group | {"members": [b, c]}), ("6", "left", b)),
    ]
    lists = [
        ["a"],
        ["a", "b"],
        ["a", "b", "a-again"],
        ["b", "a-again"],
        ["b", "c"],
        ["c"],
    ]

    def scenario(client, proxy):
        for body in bodies:
            proxy.inject(Action.FAIL, STREAM, status=200, stream=body)
        proxy.outage(Action.HANG, STREAM)
        observer = client.do("observe_group", name="g")
        for values in lists:
            observer.expect("members", values=values)
        first, second, *_ = proxy.matching(STREAM)
        assert second.headers["last-event-id"] == "2"
        for request in (first, second):
            assert request.headers["quorate-members"] == "changes"

    each_sdk(scenario)
