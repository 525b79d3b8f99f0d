"""Tests TLS, passwords, and access tokens against a dedicated member."""

import pytest
from quorate_harness import eventually, make_certificates

from harness.access import add_user, log_in
from harness.cluster import new_cluster
from harness.proxy import Action


@pytest.fixture
def size():
    return 1


@pytest.fixture
def scheme():
    return "https"


@pytest.fixture
def cluster(tmp_path, size, scheme):
    with new_cluster(tmp_path, size=size, scheme=scheme) as cluster:
        cluster.start()
        yield cluster


def test_clients_support_tokens_passwords_and_read_only_users(
    connect, api, cluster, tmp_path
):
    add_user(api, "root", "READWRITE", "")
    add_user(api, "ann", "READWRITE", f"/{api.namespace}")
    add_user(api, "reader", "READ", f"/{api.namespace}/config")
    api.attempt("POST", "/v3/auth/enable", {})
    api.token = log_in(cluster, "root")

    token_file = tmp_path / "token"
    token_file.write_text(log_in(cluster, "ann"))
    a = connect("a", ca=cluster.ca, token_file=str(token_file))
    a.do("counter_get", name="hits").expect("counter")
    # Changing the password revokes the client's access token.
    api.request("POST", "/v3/auth/user/changepw", {"name": "ann", "password": "new"})
    a.do("counter_get", name="hits").fails("Problem")
    token_file.write_text(log_in(cluster, "ann", "new"))
    held = a.hold("x")

    waiter = connect("b", ca=cluster.ca, user="ann", password="new").do(
        "lock", name="x"
    )
    held.release()
    assert waiter.held().token > held.token

    api.publish({"size": 1})
    config = connect("c", ca=cluster.ca, user="reader", password="secret").config()
    config.expect("applied", values={"size": 1})
    api.publish({"size": 2})
    config.expect("applied", values={"size": 2})


def test_password_works_before_and_after_enabling_auth(programs, connect, api, cluster):
    add_user(api, "root", "READWRITE", "")
    api.publish({"size": 1})
    login = {"ca": cluster.ca, "user": "root", "password": "secret"}
    clients = [connect(each.name, program=each, **login) for each in programs]
    configs = [client.config() for client in clients]
    for config in configs:
        config.expect("applied", values={"size": 1})
    for client in clients:
        client.do("counter_get", name="hits").expect("counter")

    api.attempt("POST", "/v3/auth/enable", {})
    api.token = log_in(cluster, "root")
    for client in clients:
        client.do("counter_get", name="hits").expect("counter")
    api.publish({"size": 2})
    for config in configs:
        config.expect("applied", values={"size": 2})


@pytest.mark.parametrize("size", [2])
def test_service_with_password_starts_without_quorum(programs, connect, api, cluster):
    add_user(api, "root", "READWRITE", "")
    api.attempt("POST", "/v3/auth/enable", {})
    api.token = log_in(cluster, "root")
    api.publish({"size": 1})
    api.expect("configs/shop/prod", {"version": 1})
    cluster.members[1].kill()
    login = {"ca": cluster.ca, "user": "root", "password": "secret"}
    configs = [connect(each.name, program=each, **login).config() for each in programs]
    for config in configs:
        config.expect("ready", version=1, stale=True)
    cluster.start()
    api.expect("configs/shop/prod/clients", {"items.count": len(programs)})


@pytest.mark.parametrize("size, scheme", [(3, "http")])
def test_lock_survives_member_freezing_during_login(each_sdk, api, cluster):
    """A restarted member forgets its login tokens, so the keepalive has to log in."""
    add_user(api, "root", "READWRITE", "")
    api.attempt("POST", "/v3/auth/enable", {})
    api.token = log_in(cluster, "root")

    def scenario(client, proxy):
        held = client.hold(client.driver.sdk)
        login = proxy.inject(Action.HANG, "/authenticate")
        proxy.inject(Action.FAIL, "/keepalive", status=401, code="unauthenticated")
        proxy.outage(Action.HANG, member=login.await_hit().member)
        since = len(proxy.requests)

        def is_confirmed():
            return any(r.status == 200 for r in proxy.matching("/keepalive", since))

        eventually(lambda: is_confirmed() or held.unread("lost"), "a keepalive")
        held.check()

    each_sdk(scenario, ttl=None, user="root", password="secret")


def test_wrong_ca_fails_before_deadline(connect, tmp_path):
    a = connect(ca=str(make_certificates(tmp_path / "other") / "ca.pem"), timeout=600)
    error = a.do("lock", name="x").fails("Invalid")
    assert "certif" in error["message"].lower()
