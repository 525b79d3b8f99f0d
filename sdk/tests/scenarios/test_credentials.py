"""Tests how every SDK handles credentials.

An SDK must honor the CA setting, reject unusable access tokens, and keep tokens secret.
"""

from contextlib import closing
from pathlib import Path

import pytest
from quorate_harness import eventually
from quorate_harness.certificates import make_certificates

from harness.cluster import new_cluster
from harness.driver import Client
from harness.eavesdropper import Eavesdropper

TOKEN = "secret-access-token"
TLS_HANDSHAKE = b"\x16\x03"


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    directory = tmp_path_factory.mktemp("member")
    with new_cluster(directory, size=1, scheme="https") as cluster:
        cluster.start()
        yield cluster


@pytest.fixture
def eavesdropper():
    with closing(Eavesdropper()) as eavesdropper:
        yield eavesdropper


def assert_sends_only_tls(client, eavesdropper):
    def attempt():
        client.do("counter_get", name="x").expect("error")
        return eavesdropper.received

    for data in eventually(attempt, "a connection"):
        assert TOKEN.encode() not in data
        assert data.startswith(TLS_HANDSHAKE)


def refusal(driver, **options):
    """Return the error message from the SDK's refusal to create a client."""
    opening = Client(driver, options).opening
    eventually(lambda: opening.unread("open", "error"), "the result of open")
    assert not opening.unread("open"), f"{driver.sdk} accepts {options}"
    return opening.fails("Invalid")["message"]


def test_ca_option_prevents_sending_token_in_plaintext(
    connect, program, cluster, eavesdropper, tmp_path
):
    token_file = tmp_path / "token"
    token_file.write_text(TOKEN)
    options = {"ca": cluster.ca, "token_file": str(token_file), "timeout": 0.3}
    client = connect(program=program, endpoints=[eavesdropper.address], **options)
    assert_sends_only_tls(client, eavesdropper)


def test_ca_env_var_prevents_sending_token_in_plaintext(
    start_driver, cluster, eavesdropper
):
    driver = start_driver(QUORATE_CA_FILE=cluster.ca, QUORATE_TOKEN=TOKEN)
    client = Client(driver, {"endpoints": [eavesdropper.address], "timeout": 0.3})
    client.opening.expect("open")
    assert_sends_only_tls(client, eavesdropper)
    client.close()
    assert "http://n1:2379" in refusal(driver, endpoints=["http://n1:2379"])


def test_ca_enables_tls_for_endpoint_without_scheme(connect, program, cluster):
    address = cluster.urls[0].removeprefix("https://")
    client = connect(program=program, endpoints=[address], ca=cluster.ca)
    client.do("counter_add", name="x", by=1).expect("counter", value=1)


@pytest.mark.parametrize("order", [1, -1], ids=["first", "last"])
def test_ca_bundle_may_have_byte_order_marks(
    connect, program, cluster, tmp_path, order
):
    files = [Path(cluster.ca), make_certificates(tmp_path / "other") / "ca.pem"]
    bundle = tmp_path / "bundle.pem"
    texts = ["\ufeff" + file.read_text() for file in files[::order]]
    bundle.write_text("".join(texts), "utf-8", newline="\r\n")
    client = connect(program=program, ca=str(bundle))
    client.do("counter_add", name="x", by=1).expect("counter", value=1)


def test_utf16_ca_works_or_is_named_in_the_error(start_driver, cluster, tmp_path):
    ca = tmp_path / "ca.pem"
    ca.write_text(Path(cluster.ca).read_text(), "utf-16")
    client = Client(start_driver(), {"endpoints": cluster.urls, "ca": str(ca)})
    eventually(lambda: client.opening.unread("open", "error"), "the result of open")
    if client.opening.unread("open"):
        client.do("counter_add", name="utf16", by=1).expect("counter")
    else:
        assert "UTF-16" in client.opening.fails("Invalid")["message"]


def test_ca_with_http_endpoint_is_rejected(start_driver, cluster):
    endpoints = ["https://n1:2379", "http://n2:2379"]
    message = refusal(start_driver(), endpoints=endpoints, ca=cluster.ca)
    assert "http://n2:2379" in message
    assert "https" in message


@pytest.mark.parametrize("endpoint", ["http://ann:hunter2@n1:2379", "ann:hunter2@n1"])
def test_endpoint_password_is_rejected_without_leaking_it(start_driver, endpoint):
    message = refusal(start_driver(), endpoints=[endpoint])
    assert "credentials" in message
    assert "hunter2" not in message


def test_empty_token_env_var_is_rejected(start_driver):
    message = refusal(start_driver(QUORATE_TOKEN=""), endpoints=["n1:2379"])
    assert "token" in message.lower()


def test_empty_token_from_callback_is_rejected(connect, program, cluster, tmp_path):
    token_file = tmp_path / "token"
    token_file.touch()
    client = connect(program=program, ca=cluster.ca, token_file=str(token_file))
    error = client.do("counter_get", name="x").fails("Invalid")
    assert "token" in error["message"].lower()


def test_malformed_token_stays_out_of_errors_and_logs(
    connect, program, cluster, tmp_path
):
    token_file = tmp_path / "token"
    token_file.write_text(f"{TOKEN}\n{TOKEN}")
    client = connect(program=program, ca=cluster.ca, token_file=str(token_file))
    for call in client.do("lock", name="x"), client.config():
        message = call.fails("Invalid")["message"]
        assert "token" in message.lower()
        assert TOKEN not in message + client.log()
