"""Test the copy-and-paste client in docs/clients/http.md, exactly as it's printed."""

import os
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from quorate_harness import TIMEOUT, SecureCluster, eventually

from harness.plain_client import load_client
from harness.proxy import Action


@pytest.fixture
def client(monkeypatch, proxy, api):
    monkeypatch.setenv("QUORATE_NAMESPACE", api.namespace)
    return load_client(monkeypatch, proxy.urls)


@pytest.fixture
def lock(client):
    return client.hold("/v1/locks/x/claims")


def assert_free(api):
    assert not api.attempt("GET", "locks/x")[1].get("holder")


def test_lock_survives_an_unresponsive_member(client, lock, proxy, cluster, api):
    with lock as tokens:
        token = next(tokens)
        proxy.outage(Action.HANG, member=cluster.members[0])
        client.skipped = 10
        assert next(tokens) == token
        renewal = proxy.matching("^PUT ")[-1]
        assert (renewal.headers["if-match"], renewal.status) == (f'"{token}"', 200)
    assert_free(api)


def test_release_is_retried(lock, proxy, api):
    proxy.inject(Action.DROP_REQUEST, "^DELETE ", times=3)
    with lock as tokens:
        assert next(tokens) == api.get("locks/x")["holder"]["token"]
    assert_free(api)


def test_lost_response_does_not_queue_the_client_behind_itself(lock, proxy, api):
    proxy.inject(Action.DROP_RESPONSE, "^PUT ")
    with lock as tokens:
        assert next(tokens) == api.get("locks/x")["holder"]["token"]
        assert api.get("locks/x")["waiting"] == 0


def test_late_grant_is_renewed_before_work_starts(client, lock, proxy):
    client.now = lambda: time.monotonic() + (11 if proxy.requests else 0)
    with lock as tokens:
        next(tokens)
        assert "if-match" in proxy.matching("^PUT ")[-1].headers


def test_failed_wait_withdraws_claim(lock, proxy, api):
    api.hold("x")
    proxy.inject(Action.DROP_RESPONSE, "^PUT ")
    proxy.inject(Action.FAIL, "^PUT ", status=403, code="permission-denied")
    with pytest.raises(RuntimeError, match="permission-denied"), lock as tokens:
        next(tokens)
    assert api.get("locks/x")["waiting"] == 0


def test_broken_lock_is_not_acquired_again(client, lock, api):
    with lock as tokens:
        next(tokens)
        api.break_lock("x")
        client.skipped = 10
        with pytest.raises(RuntimeError, match="claim-lost"):
            next(tokens)
        assert_free(api)


@pytest.mark.parametrize("action", [Action.HANG, Action.FAIL])
def test_holder_without_a_member_stops_before_lock_is_freed(
    action, client, lock, proxy, api
):
    with lock as tokens:
        token = next(tokens)
        page = "application/json", f'{{"state":"held","token":{token}}}'
        proxy.outage(action, "^PUT ", status=200, page=page)
        client.skipped = 18
        with pytest.raises(TimeoutError):
            next(tokens)
        assert api.get("locks/x")["holder"]["token"] == token


def test_election_works_with_access_token_and_ca(monkeypatch, tmp_path):
    with SecureCluster(os.environ["QUORATE_PROGRAM"], tmp_path) as cluster:
        cluster.start()
        token = cluster.create_token("billing", "--namespace=payments")
        monkeypatch.setenv("QUORATE_TOKEN", token)
        monkeypatch.setenv("QUORATE_CA_FILE", str(cluster.ca))
        client = load_client(monkeypatch, cluster.urls)

        def lead():
            with client.hold("/v1/elections/e/candidates", value="two") as tokens:
                return next(tokens)

        def has_waiter():
            return (client.send("GET", "/v1/elections/e", TIMEOUT) or {}).get("waiting")

        with ThreadPoolExecutor() as threads:
            with client.hold("/v1/elections/e/candidates", value="one") as tokens:
                first = next(tokens)
                second = threads.submit(lead)
                eventually(
                    lambda: next(tokens) and has_waiter(), "the second candidacy"
                )
                assert not second.done()
            assert second.result(TIMEOUT) > first
