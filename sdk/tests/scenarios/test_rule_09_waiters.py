"""Waiting locks need neither a connection nor, in asynchronous code, a thread each."""

from pathlib import Path

from harness.waiting import eventually

WAITERS = 1000
LOCKS_PER_SET = 50


def test_thousand_waiters_are_cheap(connect, api, proxy, programs):
    names = [f"x{number}" for number in range(WAITERS)]
    rival = api.request("POST", "sessions", {"ttl": "600s"})["id"]
    for first in range(0, WAITERS, LOCKS_PER_SET):
        locks = names[first : first + LOCKS_PER_SET]
        api.request("PUT", f"lock-sets/set{first}/claims/{rival}", {"locks": locks})

    a = connect(via=proxy, timeout=300)
    waiters = [a.do("lock", name=name) for name in names]

    def all_are_queued():
        claims = proxy.matching("/locks/.*/claims")
        return len({claim.line for claim in claims if claim.status == 202}) >= WAITERS

    eventually(all_are_queued, "all claims", within=300)
    assert proxy.peak_connections < WAITERS / 4
    threads = Path(f"/proc/{a.driver.process.pid}/task")
    if "async" not in programs[0].without and threads.exists():
        assert len(list(threads.iterdir())) < WAITERS / 4

    api.request("DELETE", f"sessions/{rival}")
    for waiter in waiters:
        waiter.held()
