"""Checks the test helper that each SDK provides for applications' own tests."""

import os
import re
import signal
import socket
import time
from base64 import b64decode
from datetime import datetime
from urllib.parse import urlsplit

import pytest
from quorate_harness import eventually

from harness.driver import Call, Client, data

# Each of these would break a client or a server that read it.
STRAY_SETTINGS = {
    "QUORATE": "user@example.invalid",
    "QUORATE_ENDPOINTS_IN_ORDER": "sometimes",
    "QUORATE_NAMESPACE": "stray",
    "QUORATE_TOKEN": "",
    "QUORATE_CA_FILE": "/nonexistent/ca.pem",
    "QUORATE_CONFIG_FILE": "/nonexistent/quorate.yaml",
    "ETCD_ELECTION_TIMEOUT": "soon",
}
NAME = "a job/1"


class Helper:
    """A driver whose SDK has started a test member."""

    def __init__(self, driver):
        self.driver = driver
        self.url = urlsplit(Call(driver).do("start_member").expect("member")["url"])

    def connect(self, **options):
        client = Client(self.driver, options)
        client.opening.expect("open")
        return client

    def do(self, action, **fields):
        return Call(self.driver).do("member", action=action, **fields)

    def is_listening(self):
        with socket.socket() as probe:
            return probe.connect_ex((self.url.hostname, self.url.port)) == 0


@pytest.fixture
def helper(start_driver, tmp_path):
    return Helper(start_driver(TMPDIR=str(tmp_path), **STRAY_SETTINGS))


def data_directories(tmp_path):
    return list(tmp_path.glob("quorate-test-*"))


def test_member_uses_free_ports_and_ignores_the_environment(helper):
    client = helper.connect()
    client.hold("job")
    lock = client.do("request", method="GET", path="/v1/ns/default/locks/job")
    assert lock.expect("response")["body"]["holder"]

    members = client.do(
        "request", method="POST", path="/v3/cluster/member/list", body={}
    )
    [member] = members.expect("response")["body"]["members"]
    assert member["peerURLs"] == ["http://127.0.0.1:0"]
    assert helper.url.hostname == "127.0.0.1"
    assert helper.url.port != 2379


def test_member_stores_secrets(helper):
    client = helper.connect()
    values = {"password": "hunter2"}
    publish = client.do("publish", set="shop/prod", values=values, secret=["password"])
    publish.expect("published")
    client.config(secrets=True).expect("ready", values=values)
    client.config().expect("ready", values={})


def test_actions_apply_to_the_namespace_of_the_client(helper):
    client = helper.connect(namespace="shop")
    held = client.hold(NAME)
    term = client.do("elect", name=NAME, value="me").held()
    worker = client.do("every", name=NAME, cron="0 0 29 2 *", mode="done")
    worker.expect("working")

    helper.do("lose_lock", name=NAME).expect("done")
    held.expect("lost")
    term.check()
    helper.do("lose_leadership", name=NAME).expect("done")
    term.expect("lost")

    helper.do("fire_tick", name=NAME, due=1_900_000_000).expect("done")
    worker.expect("message", data=data("2030-03-17T17:46:40.000Z"))
    before = int(time.time())
    helper.do("fire_tick", name=NAME).expect("done")
    tick = b64decode(worker.expect("message")["data"]).decode()
    assert re.fullmatch(r"[\d-]{10}T[\d:]{8}\.000Z", tick)
    assert before <= datetime.fromisoformat(tick).timestamp() <= time.time()


def test_unknown_names_are_errors(helper):
    client = helper.connect(namespace="shop")
    for action, reason in [
        ("lose_lock", "is not held"),
        ("lose_leadership", "has no leader"),
        ("fire_tick", "does not exist"),
    ]:
        message = helper.do(action, name="typo").fails("Invalid")["message"]
        assert re.search(f"typo. {reason} in this namespace", message)
    queues = client.do("request", method="GET", path="queues").expect("response")
    assert queues["body"]["items"] == []


def test_outage_cuts_clients_off_until_it_ends(helper):
    client = helper.connect()
    held = client.hold("job")
    client.do("counter_set", name="n", value=7).expect("done")

    for _ in range(2):
        helper.do("start_outage").expect("done")
    client.do("lock", name="other", wait=0).fails("Unavailable")
    for action in ("lose_lock", "lose_leadership", "fire_tick"):
        error = helper.do(action, name="job").fails("Invalid")
        assert "during an outage" in error["message"]
    pending = client.do("counter_get", name="n")

    for _ in range(2):
        helper.do("end_outage").expect("done")
    pending.expect("counter", value=7)
    held.check()
    held.release()


def test_closing_stops_the_member_and_deletes_its_data(helper, tmp_path):
    assert data_directories(tmp_path)
    helper.connect().hold("job")
    helper.do("start_outage").expect("done")
    helper.do("close").expect("done")
    assert not data_directories(tmp_path)
    assert not helper.is_listening()


@pytest.mark.parametrize("ending", ["returns", "is-killed"])
def test_member_exits_with_its_parent(helper, tmp_path, ending):
    assert data_directories(tmp_path)
    parent = helper.driver.process
    # A member that was frozen for the outage wouldn't notice that its parent is gone.
    helper.do("start_outage").expect("done")
    if ending == "returns":
        parent.stdin.close()
    else:
        os.killpg(parent.pid, signal.SIGKILL)
    eventually(lambda: parent.poll() is not None, "the driver to exit")
    eventually(lambda: not data_directories(tmp_path), "the data to be deleted")
    assert not helper.is_listening()


@pytest.fixture
def path_with_failing_binary(tmp_path):
    binary = tmp_path / "quorate"
    binary.write_text("#!/bin/sh\necho no space left >&2\nexit 1\n")
    binary.chmod(0o755)
    return f"{tmp_path}:{os.environ['PATH']}"


def test_failure_of_binary_on_the_path_is_reported(
    start_driver, path_with_failing_binary
):
    driver = start_driver(QUORATE_PROGRAM="", PATH=path_with_failing_binary)
    error = Call(driver).do("start_member").fails("Invalid")
    assert "no space left" in error["message"]


def test_error_for_missing_binary_says_how_to_get_it(
    start_driver, path_with_failing_binary
):
    missing = "/nonexistent/quorate"
    driver = start_driver(QUORATE_PROGRAM=missing, PATH=path_with_failing_binary)
    message = Call(driver).do("start_member").fails("Invalid")["message"]
    for hint in (missing, "release files", "docs/install.md", "QUORATE_PROGRAM"):
        assert hint in message
