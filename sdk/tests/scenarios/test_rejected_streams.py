"""Tests that a stream raises a rejection until it has connected, and retries after."""

import pytest
from quorate_harness import eventually

from harness.access import add_user, log_in
from harness.cluster import new_cluster
from harness.driver import data
from harness.proxy import SESSION_STREAM, Action

ANN = {"user": "ann", "password": "secret"}
CONFIG_STREAM = "configs/.*/events"
# The request behind each of the commands that return a stream to their caller.
STREAMS = {
    "kv_watch": "/watch",
    "events": "elections/raw/events",
    "observe": "elections/e/events",
    "observe_group": "groups/g/events",
}


@pytest.fixture
def cluster(tmp_path):
    with new_cluster(tmp_path, size=1) as cluster:
        cluster.start()
        yield cluster


@pytest.fixture
def auth(api, cluster):
    """Enable authentication, with a user named ann who can read the namespace."""
    add_user(api, "root", "READWRITE", "")
    add_user(api, "ann", "READ", f"/{api.namespace}")
    api.publish({"size": 1})
    api.attempt("POST", "/v3/auth/enable", {})
    api.token = log_in(cluster, "root")


def open_streams(client, namespace):
    return {
        "kv_watch": client.do("kv_watch", prefix=f"/{namespace}/keys/"),
        "events": client.do("events", path="elections/raw/events"),
        "observe": client.do("observe", name="e"),
        "observe_group": client.do("observe_group", name="g"),
    }


def await_status(proxy, pattern, status):
    eventually(
        lambda: any(each.status == status for each in proxy.matching(pattern)),
        f"a {status} for a request like {pattern!r}",
    )


def test_stream_raises_when_first_connection_is_rejected(each_sdk, api, auth):
    def rejected_with(code, statuses):
        def scenario(client, proxy):
            for command, stream in open_streams(client, api.namespace).items():
                stream.fails("Problem", code=code)
                requests = proxy.matching(STREAMS[command])
                assert [each.status for each in requests if each.status] == statuses
            client.config().fails("Problem", code=code)

        return scenario

    each_sdk(rejected_with("unauthenticated", [401, 401]))
    api.request("POST", "/v3/auth/user/revoke", {"name": "ann", "role": "ann"})
    each_sdk(rejected_with("permission-denied", [403]), **ANN)


def test_stream_raises_when_response_is_not_a_stream(each_sdk, api):
    api.hold("a")

    def scenario(client, proxy):
        error = client.do("events", path="locks/a").fails("Invalid")
        assert "locks/a is not an event stream" in error["message"]
        assert [each.status for each in proxy.matching("locks/a")] == [200]

    each_sdk(scenario)


def test_stream_resumes_when_permission_is_restored(
    programs, connect, new_proxy, api, auth
):
    patterns = [*STREAMS.values(), CONFIG_STREAM]
    runs = []
    for program in programs:
        proxy = new_proxy()
        client = connect(program.name, proxy, program, **ANN)
        streams = open_streams(client, api.namespace) | {"config": client.config()}
        runs.append((client, proxy, streams))
    for _, proxy, _ in runs:
        for pattern in patterns:
            await_status(proxy, pattern, 200)

    api.request("POST", "/v3/auth/user/revoke", {"name": "ann", "role": "ann"})
    for client, proxy, _ in runs:
        for pattern in patterns:
            await_status(proxy, pattern, 403)
        client.await_log("watch")
        client.await_log("permission")
    api.request("POST", "/v3/auth/user/grant", {"user": "ann", "role": "ann"})

    key = f"/{api.namespace}/keys/a"
    api.request("POST", "/v3/kv/put", {"key": data(key), "value": data("one")})
    for path in (
        "elections/raw/candidates",
        "elections/e/candidates",
        "groups/g/members",
    ):
        api.request("POST", path, {"ttl": "300s", "value": "one"})
    api.publish({"size": 2})
    for _, _, streams in runs:
        streams["kv_watch"].expect("change", key=key, data=data("one"))
        assert (
            streams["events"].skip_to("event", event="leader")["body"]["value"] == "one"
        )
        streams["observe"].skip_to("leader", value="one")
        streams["observe_group"].skip_to("members", values=["one"])
        streams["config"].skip_to("applied", values={"size": 2})


def test_background_stream_retries_rejected_first_connection(each_sdk, api):
    """These streams have no caller to raise the error to."""
    api.publish({"size": 1})

    def scenario(client, proxy):
        lock = client.driver.sdk
        rival = api.hold(lock)
        for name, pattern in {
            "session": SESSION_STREAM,
            "config": CONFIG_STREAM,
        }.items():
            proxy.inject(Action.FAIL, pattern, status=401, code="token-expired")
            proxy.inject(Action.FAIL, pattern, status=403, code=f"{name}-denied")
        waiter = client.do("lock", name=lock)
        client.config().expect("ready")
        proxy.await_success(SESSION_STREAM)
        proxy.await_success(CONFIG_STREAM)
        api.request("DELETE", rival)
        waiter.held()
        client.await_log("session-denied")
        client.await_log("config-denied")
        assert "token-expired" not in client.log(), "a single 401 is routine"

    each_sdk(scenario)
