"""Tests that a timeout doesn't move the client while keepalives are running.

Every SDK runs every scenario. A machine stall can cause a hedge or an extra timeout, so
a scenario may need several tries.
"""

from harness.holding import hold_with_stream
from harness.proxy import SESSION_STREAM, Action
from harness.routing import attempts
from harness.trials import Disturbed, StallWatch, assert_unless_stalled, run_trial


def test_requests_avoid_stalled_member_until_next_keepalive(each_sdk):
    """The member confirms keepalives, but stalls on counter writes."""

    def scenario(client, proxy):
        def trial(number):
            with StallWatch(client, proxy) as stalls:
                hold_with_stream(client, proxy, f"{client.driver.sdk}-{number}")
                stream = proxy.await_success(SESSION_STREAM)
                member = stream.member
                states = client.opening.unread("state")
                logged = len(client.log())

                since = len(proxy.requests)
                stall = proxy.outage(Action.HANG, "counters", member=member)
                first, second = attempts(client, proxy), attempts(client, proxy)
                stall.end()
                was_renewed = bool(proxy.matching("keepalive", since))
                keepalive = proxy.await_success("keepalive", len(proxy.requests))
                # The proxy sees the confirmation before the client does.
                has_returned = any(
                    attempts(client, proxy) == [member] for _ in range(20)
                )
            checks = {
                "starts at the member": first[0] is member,
                "shares the detour": second == first[1:],
                "keeps its keepalives there": keepalive.member is member,
                "returns after the keepalive": has_returned,
                "keeps its stream": stream.is_open,
                "keeps its state": client.opening.unread("state") == states,
                "logs nothing": proxy.address(member) not in client.log()[logged:],
            }
            if not all(checks.values()):
                if was_renewed:
                    raise Disturbed("a keepalive may have ended the detour early")
                stalls.excuse(slack=3)
            assert all(checks.values()), checks

        run_trial(trial, client)

    each_sdk(scenario, ttl=None)


def test_member_rate_limit_does_not_trigger_failover(each_sdk):
    problem = {"code": "rate-limited", "retryable": True}

    def scenario(client, proxy):
        def trial(_number):
            with StallWatch(client, proxy) as stalls:
                attempts(client, proxy)  # A driver's first call is slow.
                proxy.inject(Action.FAIL, "counters", status=429, **problem)
                members = attempts(client, proxy)
            if members != [members[0]] * 2:
                stalls.excuse(slack=3)
            assert members == [members[0]] * 2

        run_trial(trial, client)

    each_sdk(scenario)


def test_stalled_stream_switches_member_without_moving_keepalives(each_sdk, api):
    def scenario(client, proxy):
        def moves_alone(name):
            rival = api.hold(name)
            before = len(proxy.requests)
            waiter = client.do("lock", name=name)
            proxy.await_success(SESSION_STREAM, before)

            stall = proxy.inject(Action.HANG, SESSION_STREAM)
            since = len(proxy.requests)
            proxy.disconnect()
            member = stall.await_hit().member
            stream = proxy.await_success(SESSION_STREAM, since)
            keepalive = proxy.await_success("keepalive", len(proxy.requests))
            api.request("DELETE", rival)
            waiter.held()
            return stream.member is not member and keepalive.member is member

        # If the claim were withdrawn, the client would close the stalled stream itself.
        proxy.stripped_headers.add("quorate-on-close")
        assert_unless_stalled(moves_alone, client, proxy, slack=1)

    each_sdk(scenario, ttl=9)
