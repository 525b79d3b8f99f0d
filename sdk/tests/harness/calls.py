"""Lists the SDKs' public calls, for scenarios that make every one of them."""

from harness.driver import data

# These can't be repeated after an unknown outcome.
UNREPEATABLE = {"kv_put", "kv_delete"}


def every_call(name):
    """Return each call's command, its fields, and the event that says it worked.

    The calls don't affect each other, and all of them succeed after `prepare`.
    """
    party = {"party": "a", "count": 1}
    return [
        ("try_lock", {"name": f"{name}-try"}, "held"),
        ("lock", {"name": f"{name}-0", "wait": 0}, "held"),
        ("lock", {"name": f"{name}-2", "wait": 2}, "held"),
        ("locks", {"names": [f"{name}-a", f"{name}-b"], "wait": 0}, "held"),
        ("rw_lock", {"name": name, "mode": "read", "wait": 0}, "held"),
        ("semaphore", {"name": name, "limit": 1, "wait": 0}, "held"),
        ("elect", {"name": name, "value": "v", "wait": 0}, "held"),
        ("leader", {"name": f"{name}-none"}, "leader"),
        ("join", {"name": name, "value": "v"}, "joined"),
        ("members", {"name": f"{name}-none"}, "members"),
        ("barrier_arrive", {"name": f"{name}-arrive", **party}, "done"),
        ("barrier_wait", {"name": f"{name}-open", "wait": 0}, "passed"),
        (
            "barrier_arrive_and_wait",
            {"name": f"{name}-both", "round": 1, "wait": 1, **party},
            "passed",
        ),
        ("barrier_abort", {"name": f"{name}-abort", "reason": "r"}, "done"),
        ("counter_set", {"name": f"{name}-set", "value": 1}, "done"),
        ("counter_add", {"name": f"{name}-add", "by": 1}, "counter"),
        ("counter_get", {"name": f"{name}-none"}, "counter"),
        ("send", {"queue": name, "data": data("x")}, "sent"),
        ("publish", {"set": f"{name}/new", "values": {"a": 1}}, "published"),
        ("config", {"set": f"{name}/prod"}, "ready"),
        ("kv_get", {"key": f"{name}-none"}, "entry"),
        ("kv_put", {"key": f"{name}-put", "data": data("x")}, "written"),
        ("kv_delete", {"key": f"{name}-none"}, "done"),
        ("request", {"method": "GET", "path": "/v1/locks"}, "response"),
    ]


def every_stream(name):
    """Like `every_call`, but for the calls that keep trying until they're stopped."""
    return [
        ("observe", {"name": name}, "leader"),
        ("observe_group", {"name": name}, "members"),
        ("kv_watch", {"prefix": f"{name}-watched"}, "change"),
        ("events", {"path": f"locks/{name}/events"}, "event"),
        ("run_election", {"name": f"{name}-run", "value": "v"}, "leading"),
        ("work", {"queue": f"{name}-jobs", "mode": "done"}, "message"),
    ]


def prepare(client, name):
    """Create the resources that the calls read."""
    client.do("barrier_arrive", name=f"{name}-open", party="a", count=1).expect("done")
    client.do("publish", set=f"{name}/prod", values={"a": 1}).expect("published")
    client.do("kv_put", key=f"{name}-watched", data=data("x")).expect("written")
    client.do("send", queue=f"{name}-jobs", data=data("x")).expect("sent")
