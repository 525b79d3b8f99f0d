"""Tests which scheme a client picks for an endpoint that doesn't have one."""

import pytest

from harness.driver import Client


@pytest.fixture
def host(program):
    """Return a host that the SDK considers remote, but that leads to loopback.

    Java would replace 0.0.0.0 with the machine's own address.
    """
    return "[::ffff:127.0.0.1]" if program.name == "java" else "0.0.0.0"


@pytest.fixture
def port(cluster):
    """Return the port of a member that doesn't use TLS."""
    return cluster.members[0].port


def assert_tries_tls(client):
    error = client.do("counter_get", name="x").fails("Invalid")
    assert "start the address with http://" in error["message"]


def test_password_makes_only_bare_remote_endpoint_use_https(
    connect, program, host, port
):
    def client(endpoint, **credentials):
        return connect(program=program, endpoints=[endpoint], **credentials)

    login = {"user": "ann", "password": "secret"}
    assert_tries_tls(client(f"{host}:{port}", **login))
    for plain in (
        client(f"{host}:{port}"),
        client(f"http://{host}:{port}", **login),
        client(f"127.0.0.1:{port}", **login),
        client(f"LocalHost:{port}", **login),
    ):
        plain.do("counter_get", name="x").expect("counter")


def test_token_makes_bare_remote_endpoint_use_https(start_driver, host, port):
    driver = start_driver(QUORATE_TOKEN="secret")
    client = Client(driver, {"endpoints": [f"{host}:{port}"]})
    client.opening.expect("open")
    assert_tries_tls(client)
    client.close()
