"""Test that a dead waiter leaves the queue, and that nobody else loses anything.

Sessions outlast these scenarios, so a claim can't disappear by expiring. The scenarios
that use an SDK run against every SDK.
"""

import itertools
import time
from contextlib import closing

import pytest
from quorate_harness import eventually

from harness.driver import data
from harness.proxy import SESSION_STREAM, Action
from harness.routing import attempts
from harness.sessions import Session

PARKED_STREAMS_MAX = 3
WRITER = "rw_lock", {"mode": "write"}
READER = "rw_lock", {"mode": "read"}
PERMITS = "semaphore", {"limit": 2, "permits": 2}
# Each kind's collection, the command that blocks it, and the command that waits.
KINDS = {
    "lock": ("locks", ("lock", {}), ("lock", {})),
    "reader": ("rw-locks", WRITER, READER),
    "writer": ("rw-locks", READER, WRITER),
    "permits": ("semaphores", ("semaphore", {"limit": 2}), PERMITS),
    "leader": ("elections", ("elect", {"value": "v"}), ("elect", {"value": "v"})),
}
BLOCKING, WAITING = 1, 2

_numbers = itertools.count()


def has_header(stream):
    return stream.headers.get("quorate-on-close") == "withdraw-queued"


class Waiter:
    """A client that's queued for a new lock, and whose stream knows about that."""

    def __init__(self, client, proxy, api):
        self.client, self.proxy, self.api = client, proxy, api
        self._rival = Session(api)
        self.call, self.path, self._blocker = self._queue()
        self.claim = self.first_in_line()
        self.catch_up()

    def first_in_line(self):
        queue = self.api.get(self.path)["queue"]
        return queue[0]["id"] if queue else None

    def stream(self):
        return self.proxy.await_success(SESSION_STREAM)

    def open_streams(self):
        return [each for each in self.proxy.matching(SESSION_STREAM) if each.is_open]

    def catch_up(self):
        """Send a grant through the stream, to show that it has seen earlier claims."""
        call, _, blocker = self._queue()
        self.api.request("DELETE", blocker)
        call.held().release()

    def await_new_stream(self, disrupt):
        since = len(self.proxy.requests)
        disrupt()
        self.proxy.await_success(SESSION_STREAM, since)
        self.catch_up()

    def await_rejoin(self):
        def has_rejoined():
            return self.first_in_line() not in (None, self.claim)

        eventually(has_rejoined, "a new claim")
        self.claim = self.first_in_line()
        self.catch_up()

    def acquire(self):
        """Assert that the waiter gets the lock without having lost its place."""
        assert self.first_in_line() == self.claim
        self.api.request("DELETE", self._blocker)
        self.call.held()
        assert self.api.get(self.path)["holder"]["id"] == self.claim
        return self.call

    def _queue(self):
        name = f"{self.client.driver.sdk}-{next(_numbers)}"
        blocker = self._rival.claim(f"locks/{name}")
        call = self.client.do("lock", name=name, wait=600)
        eventually(
            lambda: any(r.status == 202 for r in self.proxy.matching(f"/{name}/")),
            "a queued claim",
        )
        self.stream()
        return call, f"locks/{name}", blocker


def test_killed_waiter_leaves_every_queue_and_keeps_what_it_holds(
    each_sdk, connect, api
):
    def ask(client, column):
        commands = {kind: row[column] for kind, row in KINDS.items()}
        return [
            client.do(do, name=kind, **fields)
            for kind, (do, fields) in commands.items()
        ]

    def expect_waiting(count):
        for kind, (collection, *_) in KINDS.items():
            api.expect(f"{collection}/{kind}", {"waiting": count})

    def scenario(client, proxy):
        ask(client, WAITING)
        eventually(
            lambda: (
                len({r.line for r in proxy.requests if r.status == 202}) >= len(KINDS)
            ),
            "a queued claim of each kind",
        )
        waiter = Waiter(client, proxy, api)
        waiter.acquire()
        return waiter

    survivor = connect("survivor")
    blockers = [call.held() for call in ask(survivor, BLOCKING)]
    victims = each_sdk(scenario)
    successors = ask(survivor, WAITING)
    expect_waiting(len(victims) + 1)

    for victim in victims:
        victim.client.kill()
    expect_waiting(1)
    for blocker, successor in zip(blockers, successors, strict=True):
        blocker.release()
        successor.held().release()
    for victim in victims:
        assert api.get(victim.path)["holder"]["token"] == victim.call.token


@pytest.mark.parametrize(
    ("role", "failure"),
    [
        ("follower", "stop"),
        ("leader", "kill"),
        ("follower", "freeze"),
    ],
)
def test_waiters_keep_their_place_when_their_member_fails(
    role, failure, queue_at, cluster
):
    member = cluster.leader() if role == "leader" else follower_of(cluster)
    waiters = queue_at(member)
    getattr(member, failure)()
    eventually(
        lambda: all(each.stream().member is not member for each in waiters),
        "streams at other members",
    )
    cluster.start()
    for waiter in waiters:
        waiter.catch_up()
        waiter.acquire().release()


def test_waiters_keep_their_place_through_leader_change(queue_at, cluster):
    waiters = queue_at(follower_of(cluster))
    cluster.leader().kill()
    cluster.leader()
    for waiter in waiters:
        waiter.catch_up()
        waiter.acquire().release()


def follower_of(cluster):
    leader = cluster.leader()
    return next(each for each in cluster.members if each is not leader)


@pytest.fixture
def queue_at(each_sdk, cluster, api):
    """Start a waiter in each SDK whose stream is connected to the given member."""

    def start(member):
        def scenario(client, proxy):
            others = [each for each in cluster.members if each is not member]
            outages = [proxy.outage(Action.FAIL, member=each) for each in others]
            waiter = Waiter(client, proxy, api)
            for outage in outages:
                outage.end()
            return waiter

        return each_sdk(scenario)

    return start


def test_waiter_keeps_its_place_through_moves_and_failback(each_sdk, api, cluster):
    first = cluster.members[0]

    def scenario(client, proxy):
        unready = proxy.outage(Action.FAIL, member=first, status=503)
        waiter = Waiter(client, proxy, api)
        stream = waiter.stream()
        assert has_header(stream)
        proxy.inject(Action.FAIL, "counters", status=503)
        attempts(client, proxy)
        unready.end()
        eventually(lambda: waiter.stream().member is first, "the failback")
        waiter.catch_up()
        assert stream.is_open
        waiter.acquire().release()
        eventually(lambda: not stream.is_open, "the parked stream to close")

    each_sdk(scenario, endpoints_in_order=True)


def test_parked_streams_are_limited_and_closed_after_the_wait(each_sdk, api):
    def scenario(client, proxy):
        waiter = Waiter(client, proxy, api)
        for _ in range(PARKED_STREAMS_MAX + 1):
            waiter.await_new_stream(proxy.garble)
        assert not has_header(waiter.stream())
        eventually(
            lambda: len(waiter.open_streams()) <= PARKED_STREAMS_MAX + 1,
            "the first stream without the header to close",
        )
        streams = waiter.open_streams()
        assert sum(map(has_header, streams)) == PARKED_STREAMS_MAX
        held = waiter.acquire()
        eventually(lambda: not any(s.is_open for s in streams), "the streams to close")
        assert has_header(Waiter(client, proxy, api).stream())
        held.release()

    each_sdk(scenario)


def test_proxy_reset_costs_only_the_place_in_the_queue(each_sdk, connect, api):
    rival = connect("rival")

    def scenario(client, proxy):
        name = client.driver.sdk
        shared = [READER, ("semaphore", {"limit": 2})]
        holds = [
            caller.do(command, name=name, **fields).held()
            for caller in (rival, client)
            for command, fields in shared
        ]
        holds.append(client.hold(name))
        waiter = Waiter(client, proxy, api)
        proxy.disconnect()
        waiter.await_rejoin()
        waiter.acquire().release()
        api.expect(f"locks/{name}", {"holder.name": name})
        for collection in ("rw-locks", "semaphores"):
            assert api.get(f"{collection}/{name}")["holding"] == 2
        for held in holds:
            held.release()
        assert "lost" not in [each["state"] for each in client.opening.unread("state")]

    each_sdk(scenario)


def test_proxy_that_keeps_cutting_streams_costs_a_client_one_place(each_sdk, api):
    def scenario(client, proxy):
        waiter = Waiter(client, proxy, api)
        proxy.disconnect()
        waiter.await_rejoin()
        eventually(
            lambda: not has_header(waiter.stream()), "a stream without the header"
        )
        for _ in range(2):
            for _ in range(2):
                assert not has_header(waiter.stream())
                waiter.await_new_stream(proxy.disconnect)
            waiter.acquire().release()
            waiter = Waiter(client, proxy, api)

    each_sdk(scenario)


class Witness:
    """A session with a queued claim that shows when a member has acted on a close."""

    def __init__(self, api):
        self.rival, self.session = Session(api), Session(api)
        self._api = api
        self.rival.claim("locks/witness")
        self.session.claim("locks/witness")

    def assert_keeps(self, claim):
        self._api.expect("locks/witness", {"waiting": 0})
        # A write takes as long as any withdrawal that's still on its way.
        self.rival.claim("locks/afterward")
        assert self.session.claims() == {claim.rsplit("/", 1)[1]}


def test_closing_stream_without_header_changes_nothing(api, cluster):
    witness, bystander = Witness(api), Session(api)
    held = witness.session.claim("locks/held")
    witness.rival.claim("locks/x")
    bystander.claim("locks/x")
    bystander.stream(cluster.urls[0], headers={}).close()
    witness.session.stream(cluster.urls[0]).close()
    witness.assert_keeps(held)
    assert len(bystander.claims()) == 1


@pytest.mark.parametrize("race", ["grant", "retry"])
def test_member_that_is_behind_does_not_withdraw_newer_claim(race, api, cluster):
    """The member is frozen during the race, and has megabytes to replay before it
    learns of the race, so it sees the stream close first.
    """
    witness = Witness(api)
    blocker = witness.rival.claim("locks/x")
    claim = witness.session.claim("locks/x")
    member = follower_of(cluster)
    stream = witness.session.stream(member.url)
    backlog = {"key": data(f"/{api.namespace}/backlog"), "value": data("x" * 500_000)}
    began = time.monotonic()
    with member.frozen(), closing(stream):
        for _ in range(8):
            api.request("POST", "/v3/kv/put", backlog)
        if race == "grant":
            api.request("DELETE", blocker)
        else:
            api.request("DELETE", claim)
            api.request("PUT", claim, {"keep_position": True})
    if time.monotonic() - began > 0.5:
        # After a long pause, the member rightly ignores the close altogether.
        time.sleep(4)
        assert claim.rsplit("/", 1)[1] in witness.session.claims()
        if api.get("locks/witness")["waiting"]:
            pytest.skip("this machine is too slow to set up the race")
    witness.assert_keeps(claim)


@pytest.mark.parametrize("stream_opens", ["before", "after"])
@pytest.mark.parametrize("change", ["lowered", "deleted"])
def test_permit_survives_closed_stream_when_limit_has_changed(
    change, stream_opens, api, cluster
):
    def change_limit():
        if change == "lowered":
            api.request("PUT", "semaphores/gpu", {"limit": 1})
        else:
            key = data(f"/{api.namespace}/_meta/semaphores/gpu")
            api.request("POST", "/v3/kv/deleterange", {"key": key})

    witness = Witness(api)
    api.request("PUT", "semaphores/gpu", {"limit": 2})
    witness.rival.claim("semaphores/gpu")
    second = witness.session.claim("semaphores/gpu")
    if stream_opens == "after":
        change_limit()
    with closing(witness.session.stream(cluster.urls[0])):
        if stream_opens == "before":
            change_limit()
    witness.assert_keeps(second)
