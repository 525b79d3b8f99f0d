"""Test that the SDKs never report a free lock as held.

A caller that gets `LockHeld` skips its work and counts on the holder to do it. Every
scenario runs against every SDK.
"""

import json

import pytest
from quorate_harness import eventually

from harness.proxy import SESSION_STREAM, Action
from harness.trials import Disturbed, StallWatch, run_trial

CLAIM = "PUT .*/(claims|candidates)/"

each_kind = pytest.mark.parametrize(
    "kind", ["lock", "locks", "elect", "semaphore", "rw_lock"]
)


def fields(kind, client):
    """Return the fields for a resource that allows one holder and is only used by this
    client.
    """
    name = client.driver.sdk
    return {
        "lock": {"name": name},
        "locks": {"names": [name, f"{name}-2"]},
        "elect": {"name": name, "value": "v"},
        "semaphore": {"name": name, "limit": 1},
        "rw_lock": {"name": name, "mode": "write"},
    }[kind]


def test_try_lock_returns_unavailable_when_rate_limited(each_sdk, api):
    quota = f"/v1/namespaces/{api.namespace}/quota"
    api.request("PUT", quota, {"writes_per_second": 0})

    def scenario(client, _proxy):
        # The second try runs into whatever the first one left behind.
        for _ in range(2):
            client.do("try_lock", name="x").fails("Unavailable")

    each_sdk(scenario)


@each_kind
def test_try_behind_unanswered_claim_returns_unavailable(each_sdk, kind):
    def scenario(client, proxy):
        outage = proxy.outage(Action.FAIL, CLAIM)
        first = client.do(kind, **fields(kind, client))
        outage.await_hit()
        tries = [client.do(kind, wait=w, **fields(kind, client)) for w in (0, 0.5)]
        for call in tries:
            call.fails("Unavailable")
        outage.end()
        first.held()
        client.decide(kind, wait=0, **fields(kind, client)).fails("LockHeld")

    each_sdk(scenario)


@each_kind
def test_waiter_acquires_lock_despite_missed_grant_event(
    each_sdk, connect, new_proxy, kind
):
    """The stream is blocked, so only the waiter's final try can reveal the grant."""
    rival_proxy = new_proxy()
    rival = connect("rival", via=rival_proxy)

    def is_released(name):
        claims = rf"/{name}(-2)?/(claims|candidates)/"
        paths = {"PUT": set(), "DELETE": set()}
        for request in rival_proxy.matching(f"^(PUT|DELETE) .*{claims}"):
            method, path = request.line.split("?")[0].split()
            if method == "PUT" or request.status in (200, 204, 404):
                paths[method].add(path)
        return paths["PUT"] and paths["PUT"] <= paths["DELETE"]

    def scenario(client, proxy):
        def trial(_number):
            held = rival.do(kind, **fields(kind, client)).held()
            since = len(proxy.requests)

            def is_queued():
                return any(each.status == 202 for each in proxy.matching(CLAIM, since))

            with StallWatch(client, proxy) as stalls:
                waiter = client.do(kind, wait=4, **fields(kind, client))
                eventually(lambda: is_queued() or waiter.unread("error"), "a claim")
                held.release()
                # `release` may return before a member has confirmed it.
                eventually(lambda: is_released(client.driver.sdk), "the release")
                early = [json.loads(each.body) for each in proxy.matching(CLAIM, since)]
                event = waiter.outcome("held")
            if event["is"] == "error":
                if not all(claim.get("keep_position") for claim in early):
                    raise Disturbed("the final try came before the release")
                if event["error"] == "Unavailable":
                    stalls.excuse(slack=1)  # The final try only gets 1 s.
            assert event["is"] == "held", event

        proxy.outage(Action.HANG, SESSION_STREAM)
        run_trial(trial, client)

    each_sdk(scenario)
