"""Test clients that only know a single address, behind each proxy that we ship.

Usage: run.py quick|long PROGRAM

Both proxies sit in front of the same cluster, so we only have to inject each failure
once.
"""

import queue
import re
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from http.client import HTTPSConnection

import grpc
from aetcd import rpc
from quorate_harness import TIMEOUT, Member, guide_client, work_directory

import resends
from deployment import NAMES, ROOT, Deployment, eventually

CONFIG = "/v1/configs/shop/prod"
SSE = {"Accept": "text/event-stream"}
# The default request timeout is 60 seconds in nginx and 50 seconds in Debian's HAProxy.
WAIT_SECONDS = {"quick": 2, "long": 65}


def main(length, program):
    step(resends.writes_arrive_once, program)
    with work_directory() as work, closing(Deployment(program, work)) as site:
        step(Deployment.start, site)
        followers = step(Followers, site)
        for check in (names_keep_their_slashes, a_large_value_passes, the_audit_log_has_the_client):
            step(at_each_proxy, site, check)
        holders = step(Holders, site)
        step(at_each_proxy, site, a_waiter_that_disconnects_leaves)
        step(the_leader_freezes, site, holders, followers)
        step(others_wait, site, holders, WAIT_SECONDS[length])
        step(members_restart, site, holders, followers)
        holders.release()
        if length == "long":
            step(the_quorum_is_lost, site)
        step(all_members_stop, site, followers)


def step(function, *arguments):
    began = time.monotonic()
    result = function(*arguments)
    name = arguments[-1] if function is at_each_proxy else function
    print(f"ok {name.__name__} ({time.monotonic() - began:.1f} s)", flush=True)
    return result


def at_each_proxy(site, check):
    for proxy in site.proxies:
        eventually(check, site, proxy)


def at_once(function, items):
    with ThreadPoolExecutor(len(items)) as pool:
        return list(pool.map(function, items))


class Holders:
    """Lock holders that run the client code from docs/clients/http.md.

    Each holder has its own lock and only knows the address of a proxy.
    """

    def __init__(self, site):
        self.site = site
        self.locks = {}
        for proxy, port in site.proxies.items():
            # With as many holders as members, a single round of renewals reaches every
            # member.
            for name in (f"{proxy}-{index}" for index in range(len(NAMES))):
                client = guide_client.load()
                client.MEMBERS, client.TLS = [f"https://127.0.0.1:{port}"], site.tls
                client.HEADERS["Authorization"] = f"Bearer {site.token}"
                self.locks[name] = guide_client.Holder(client, f"/v1/locks/{name}/claims").__enter__()

    def renew(self):
        """Make each holder renew its lock now, so that it runs into the current
        failure.
        """
        for wait in [lock.hasten_renewal() for lock in self.locks.values()]:
            wait()

    def release(self):
        for name, lock in self.locks.items():
            state = eventually(self.site.call, self.site.members["n1"], "GET", f"/v1/locks/{name}")
            assert state["holder"]["token"] == lock.token, state
        self.renew()
        at_once(lambda lock: lock.__exit__(), self.locks.values())


class Followers:
    """EventSource subscribers in Chromium. Each proxy gets one per member."""

    def __init__(self, site):
        self.site = site
        self.values = {"pool.size": 1, "old": True}
        eventually(site.call, site.members["n1"], "POST", f"{CONFIG}/releases", {"changes": self.values})
        body = {"stream": f"{CONFIG}/events"}
        self.path = eventually(site.call, site.members["n1"], "POST", "/v1/stream-tickets", body)["url"]
        self.urls = [f"https://127.0.0.1:{port}{self.path}" for port in site.proxies.values() for _ in NAMES]
        site.spawn("browser", "node", ROOT / "tests/clients/node/event_source.mjs", *self.urls, stdin=subprocess.PIPE)
        eventually(self.are_current)

    def publish(self, changes):
        """Publish through each proxy and wait for the subscribers to catch up.

        Every subscriber must end up with exactly the new values.
        """
        for port in self.site.proxies.values():
            eventually(self.site.call, port, "POST", f"{CONFIG}/releases", {"changes": changes})
        self.values = {key: value for key, value in (self.values | changes).items() if value is not None}
        eventually(self.are_current)

    def are_current(self):
        events = self.site.records("browser")
        if any(event["event"] == "closed" for event in events):
            raise RuntimeError("an EventSource has stopped for good")
        latest = {event["source"]: event["data"]["values"] for event in events if event["event"] == "message"}
        assert latest == dict.fromkeys(range(len(self.urls)), self.values), latest


def names_keep_their_slashes(site, proxy):
    port, member = site.proxies[proxy], site.members["n1"]
    # If the proxy decoded the path, the key would lose its leading slash and one of the
    # doubled slashes.
    key = f"/v1/kv/%2Fpayments%2Fkv%2F{proxy}%2F%2Fevents"
    site.call(port, "PUT", key, b"blue")
    assert site.call(member, "GET", key) == b"blue"
    claims = f"/v1/locks/{proxy}%2Fmigrations/claims"
    claim = site.call(port, "POST", claims, {"ttl": "30s"})
    site.call(member, "DELETE", f"{claims}/{claim['id']}", expect=[204])


def a_large_value_passes(site, proxy):
    key, value = f"/v1/kv/%2Fpayments%2Fkv%2F{proxy}-large", b"x" * 1_100_000
    site.call(site.proxies[proxy], "PUT", key, value)
    assert site.call(site.proxies[proxy], "GET", key) == value


def the_audit_log_has_the_client(site, proxy):
    """Connect from an address other than the proxy's, while spoofing a third
    address.
    """

    def curl(path, body, *options):
        headers = ["-H", f"Authorization: Bearer {site.token}", "-H", "X-Forwarded-For: 192.0.2.1"]
        connection = ["--interface", "127.0.0.9", "--cacert", site.ca, "--noproxy", "*", "--max-time", "10"]
        url = f"https://127.0.0.1:{site.proxies[proxy]}{path}"
        command = ["curl", "-sS", "--fail", *connection, *headers, *options, "--data-binary", "@-", url]
        assert subprocess.run(command, input=body, stdout=subprocess.DEVNULL).returncode == 0

    name = f"{proxy}-audited"
    curl(f"/v1/kv/%2Fpayments%2Fkv%2F{name}", b"blue", "-X", "PUT")
    put = rpc.PutRequest(key=f"/payments/kv/{name}".encode()).SerializeToString()
    curl("/etcdserverpb.KV/Put", len(put).to_bytes(5, "big") + put, "--http2", "-H", "Content-Type: application/grpc")
    lines = [line for line in site.records(*NAMES) if name in str(line.get("on")) and line["result"] == "ok"]
    assert {(line["via"], line["address"]) for line in lines} == {("rest", "127.0.0.9"), ("grpc", "127.0.0.9")}, lines


def a_waiter_that_disconnects_leaves(site, proxy):
    lock = f"/v1/locks/{proxy}-1"

    def has_waiters(count):
        assert site.call(site.members["n1"], "GET", lock)["waiting"] == count

    with closing(HTTPSConnection("127.0.0.1", site.proxies[proxy], context=site.tls)) as waiter:
        headers = {"Authorization": f"Bearer {site.token}", "Content-Type": "application/json"}
        waiter.request("POST", f"{lock}/claims", '{"ttl": "10m", "wait": "10m"}', headers)
        eventually(has_waiters, 1)
    eventually(has_waiters, 0)


def the_leader_freezes(site, holders, followers):
    """Keep the leader frozen until every stream subscriber has moved to another
    member.
    """
    leader = site.cluster.leader()
    holders.renew()
    leader.freeze()
    holders.renew()
    followers.publish({"pool.size": 2, "old": None})
    holders.renew()
    eventually(haproxy_avoids, site, leader.name)
    site.cluster.start()


def haproxy_avoids(site, member):
    for backend in ("quorate_rest", "quorate_grpc"):
        assert re.findall(rf"{backend}/{member} is (UP|DOWN)", site.log("haproxy"))[-1:] == ["DOWN"]


def others_wait(site, holders, seconds):
    """Check that the proxies don't time out requests that are waiting.

    If these waits timed out, nginx would record a failure against every member.
    """
    waits = [(wait, proxy) for proxy in site.proxies for wait in (*[a_claim_waits] * len(NAMES), a_grpc_watch_waits)]
    at_once(lambda each: eventually(each[0], site, each[1], seconds), waits)
    holders.renew()


def a_claim_waits(site, proxy, seconds):
    began = time.monotonic()
    path, body = f"/v1/locks/{proxy}-0/claims", {"ttl": "2m", "wait": f"{seconds}s"}
    problem = site.call(site.proxies[proxy], "POST", path, body, expect=[409], timeout=seconds + 10)
    assert problem["code"] == "lock-held" and time.monotonic() - began >= seconds, problem


def a_grpc_watch_waits(site, proxy, seconds):
    """Wait on a raw gRPC watch. Unlike a client library, we don't resume it if it
    breaks.
    """
    key, requests = f"/payments/kv/{proxy}-watched".encode(), queue.Queue()
    options = {"metadata": [("authorization", f"Bearer {site.token}")], "timeout": seconds + TIMEOUT}
    credentials = grpc.ssl_channel_credentials(site.ca.read_bytes())
    address = f"127.0.0.1:{site.proxies[proxy]}"
    with grpc.secure_channel(address, credentials, [("grpc.enable_http_proxy", 0)]) as channel:
        try:
            requests.put(rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=key)))
            responses = rpc.WatchStub(channel).Watch(iter(requests.get, None), **options)
            created = next(responses)
            assert created.created and not created.canceled, created
            time.sleep(seconds)  # The proxy must tolerate the silence.
            rpc.KVStub(channel).Put(rpc.PutRequest(key=key, value=b"changed"), **options)
            assert next(responses).events[0].kv.value == b"changed"
        except grpc.RpcError as error:
            raise AssertionError(f"gRPC through {proxy}: {error}") from None
        finally:
            requests.put(None)


def members_restart(site, holders, followers):
    for member in site.cluster.members:
        member.stop()
        holders.renew()
        site.cluster.start(member)
    followers.publish({"pool.size": 3, "new": True})


def the_quorum_is_lost(site):
    """Check that a newly started service can read its configuration without a quorum.

    This has to work even though the remaining member fails its health check.
    """

    def has_no_checked_member():
        assert "Running on backup" in site.log("haproxy")[seen:]

    def reads_configuration(site, proxy):
        assert site.call(site.proxies[proxy], "GET", CONFIG)["values"]["pool.size"] == 3

    seen = len(site.log("haproxy"))
    for member in site.cluster.members[:2]:
        member.stop()
    eventually(has_no_checked_member)
    at_each_proxy(site, reads_configuration)


def all_members_stop(site, followers):
    """Check how the proxies respond when every member is down.

    Only an EventSource gets a 200, which makes it retry. The stream ticket must not
    appear in any log.
    """

    def asks_to_reconnect(site, proxy):
        site.call(site.proxies[proxy], "GET", followers.path, headers=SSE, expect=[200])
        for accept in ("application/json", "application/x-ndjson"):
            site.call(site.proxies[proxy], "GET", f"{CONFIG}/events", headers={"Accept": accept}, expect=[502, 503])

    at_once(Member.stop, site.cluster.running())
    at_each_proxy(site, asks_to_reconnect)
    followers.are_current()
    for access_log in ("quorate", "haproxy"):
        assert f"{CONFIG}/events" in site.log(access_log) and "ticket=" not in site.log(access_log)


if __name__ == "__main__":
    main(*sys.argv[1:])
