"""Test the copy-and-paste client in docs/clients/http.md, exactly as it's printed."""

import os
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from quorate_harness import TIMEOUT, SecureCluster, eventually

from harness.plain_client import load_client
from harness.proxy import Action


@pytest.fixture
def client(monkeypatch, proxy):
    return load_client(monkeypatch, proxy.urls)


@pytest.fixture
def lock(client, api):
    return client.Claim(f"/v1/ns/{api.namespace}/locks/x/claims")


def assert_free(api):
    assert not api.attempt("GET", "locks/x")[1].get("holder")


def test_lock_survives_slow_responses_and_unresponsive_member(
    lock, proxy, cluster, api
):
    proxy.outage(Action.HANG, "keepalive", member=cluster.members[0])
    proxy.outage(Action.SLOW, seconds=3)
    with lock:
        opened = lock.confirmed
        eventually(lambda: lock.confirmed > opened or lock.is_lost(), "a keepalive")
        assert not lock.is_lost()
    assert_free(api)


def test_release_is_retried(lock, proxy, api):
    proxy.inject(Action.DROP_REQUEST, "^DELETE ", times=3)
    with lock:
        assert api.get("locks/x")["holder"]["token"] == lock.token
    assert_free(api)


def test_plain_client_uses_same_namespace_as_sdks(monkeypatch, cluster, api):
    monkeypatch.setenv("QUORATE_NAMESPACE", api.namespace)
    with load_client(monkeypatch, cluster.urls).Claim("/v1/locks/x/claims") as lock:
        assert api.get("locks/x")["holder"]["token"] == lock.token


def test_grant_after_long_outage_is_confirmed_by_keepalive(client, lock, proxy):
    outage = proxy.inject(Action.FAIL)
    # From the client's point of view, the failed attempt lasts past its deadline.
    client.now = lambda: time.monotonic() + (22 if outage.hits else 0)
    with lock:
        assert proxy.matching("keepalive")
        assert not lock.is_lost()


def test_failed_wait_withdraws_claim(client, lock, proxy, api):
    api.hold("x")
    proxy.inject(Action.FAIL, "^GET ", status=403, code="permission-denied")
    with pytest.raises(client.Refused, match="permission-denied"), lock:
        pass
    assert api.get("locks/x")["waiting"] == 0


def test_partitioned_holder_detects_loss_before_lock_is_freed(client, proxy, api):
    client.TTL = 9
    with client.Claim(f"/v1/ns/{api.namespace}/locks/x/claims") as lock:
        proxy.outage(Action.HANG, "keepalive")
        api.expect(f"sessions/{lock.claim['session']}", {"status": 404})
        assert lock.is_lost()


def test_election_works_with_access_token_and_ca(monkeypatch, tmp_path):
    with SecureCluster(os.environ["QUORATE_PROGRAM"], tmp_path) as cluster:
        cluster.start()
        token = cluster.create_token("billing", "--namespace=payments")
        monkeypatch.setenv("QUORATE_TOKEN", token)
        monkeypatch.setenv("QUORATE_CA_FILE", str(cluster.ca))
        client = load_client(monkeypatch, cluster.urls)
        first = client.Claim("/v1/elections/e/candidates", value="one")
        second = client.Claim("/v1/elections/e/candidates", value="two")

        def lead():
            with second:
                return second.token

        with ThreadPoolExecutor() as threads:
            with first:
                term = threads.submit(lead)
                eventually(lambda: hasattr(second, "path"), "the second candidacy")
                assert second.claim["state"] == "candidate"
            assert term.result(TIMEOUT) > first.token
