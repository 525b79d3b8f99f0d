"""Tests that a proxy's own response never passes for a member's."""

from collections import defaultdict

import pytest
from quorate_harness import eventually

from harness.calls import every_call, every_stream
from harness.proxy import Action

HTML = ("text/html", "<h1>Back soon</h1>")
JSON = ("application/json", '{"status":"maintenance"}')


def test_no_call_succeeds_without_a_member(each_program, connect, new_proxy):
    pages = [(status, page) for status in (200, 204, 302, 404) for page in (HTML, JSON)]

    def scenario(program):
        messages = defaultdict(str)
        for status, page in pages:
            proxy = new_proxy()
            proxy.outage(Action.FAIL, status=status, page=page)
            client = connect(program.name, proxy, program, timeout=2)
            calls, streams = (
                [
                    (client.do(command, **fields), command, success)
                    for command, fields, success in commands(program.name)
                ]
                for commands in (every_call, every_stream)
            )
            for call, command, success in calls:
                event = call.outcome(success)
                case = f"{command}, {status}, {page}: {event}"
                assert event["is"] == "error", case
                # Anything else would claim to know something about the cluster.
                assert event["error"] in ("Unavailable", "Problem"), case
                assert not event.get("code"), case
                if status < 300:
                    messages[command] += event["message"] + "\n"
                    if command == "kv_delete" and proxy.matching("^DELETE /v1/kv"):
                        assert event["outcome_unknown"], case
            for call, command, success in streams:
                assert not call.unread(success), (command, status, page)
            assert not proxy.matching("maintenance")
            client.close()
        # An error cites the last failure, and with this many calls at once, the proxy
        # sometimes lets an attempt time out.
        for command, message in messages.items():
            assert "Revision" in message, command

    each_program(scenario)


@pytest.mark.parametrize("page", [HTML, JSON], ids=["html", "json"])
def test_proxy_page_does_not_renew_a_lock(each_sdk, api, page):
    def scenario(client, proxy):
        held = client.hold(client.driver.sdk)
        proxy.outage(Action.FAIL, status=200, page=page)
        proxy.disconnect()
        api.expect(f"locks/{client.driver.sdk}", {"holder": None})
        held.do("check").fails("LockLost")

    each_sdk(scenario, ttl=6)


def test_release_is_repeated_until_a_member_confirms_it(each_sdk, api):
    def scenario(client, proxy):
        held = client.hold(client.driver.sdk)
        outage = proxy.outage(Action.FAIL, "^DELETE .*/claims/", status=204)
        held.release()
        eventually(lambda: len(outage.hits) > 1, "another attempt")
        outage.end()
        api.expect(f"locks/{client.driver.sdk}", {"holder": None})

    each_sdk(scenario)
