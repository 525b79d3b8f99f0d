"""Test that keepalive responses tell a client what it holds.

The session stream delivers the same information sooner, so most scenarios block it.
Every scenario runs against every SDK.
"""

import time

import pytest

from harness.holding import hold_with_stream, session_of
from harness.proxy import SESSION_STREAM, Action
from harness.trials import assert_unless_stalled

# Longer than both the default keepalive interval and a stream's idle timeout, so only
# heartbeats can keep the configuration's stream from reconnecting.
IDLE_SECONDS = 17


def test_idle_holder_and_subscriber_send_only_keepalives(each_sdk, api):
    def scenario(client, proxy):
        def is_idle(lock):
            name = f"shop/{lock}"
            api.publish({"size": 1}, name)
            config = client.config(set=name)
            config.expect("applied")
            api.expect(f"configs/{name}/clients", {"items.0.status": "applied"})
            proxy.await_success(f"GET .*/configs/{name}/events")
            held = hold_with_stream(client, proxy, lock)

            since = len(proxy.requests)
            time.sleep(IDLE_SECONDS)
            lines = [request.line for request in proxy.requests[since:]]
            held.check()
            api.publish({"size": 2}, name)
            config.expect("applied", values={"size": 2})
            return lines and all(line.endswith("/keepalive") for line in lines)

        assert_unless_stalled(is_idle, client, proxy, slack=2)

    each_sdk(scenario, ttl=None)


@pytest.mark.parametrize("keys", [0, 300], ids=["complete", "incomplete"])
def test_keepalive_detects_broken_lock_without_stream(each_sdk, api, keys):
    """If the session has many keys, the keepalive response doesn't list any of them, so
    the client fetches the session instead.
    """

    def scenario(client, proxy):
        name = client.driver.sdk
        proxy.outage(Action.HANG, SESSION_STREAM)
        other = client.pin_session()
        broken = client.hold(name)
        session = session_of(proxy.matching("PUT .*/claims/")[-1])
        filler = [f"/{api.namespace}/kv/{name}/{number}" for number in range(keys)]
        api.put_leased(filler, int(session, 16))
        api.break_lock(name)
        broken.expect("lost")
        broken.do("check").fails("LockLost")
        other.check()
        assert bool(proxy.matching(f"GET .*/sessions/{session}$")) == bool(keys)

    each_sdk(scenario, ttl=None)


def test_stray_claims_from_delayed_requests_are_released(each_sdk, api):
    """Delayed requests have acquired a lock, a place in a wait queue, and a message."""

    def scenario(client, proxy):
        name = client.driver.sdk
        proxy.outage(Action.HANG, SESSION_STREAM)
        late = proxy.inject(Action.DELAY, f"PUT .*/locks/{name}-free/")
        client.hold(f"{name}-free").release()
        late.end()

        late = proxy.inject(Action.DELAY, f"PUT .*/locks/{name}/")
        client.hold(name).release()
        held = client.hold(name)
        late.end()

        api.send(name, "one")
        take = {"session": session_of(late.await_hit())}
        api.request("POST", f"queues/{name}/claims", take)

        api.expect(f"queues/{name}", {"messages": 1, "in_flight": 0})
        api.expect(f"locks/{name}-free", {"holder": None})
        api.expect(f"locks/{name}", {"holder.token": held.token, "waiting": 0})
        held.check()
        client.work(name).expect("message", attempt=1)

    each_sdk(scenario, ttl=None)
