"""Test clients that authenticate with OIDC tokens or keys-only service tokens."""

import json
import subprocess
import time
import uuid
from base64 import urlsafe_b64encode

import pytest
from quorate_harness import eventually, fetch

from harness.api import Api
from harness.cluster import new_cluster
from harness.driver import data

NAMESPACE = "pay"


def encode(data):
    return urlsafe_b64encode(data).decode().rstrip("=")


def openssl(*arguments, data=b""):
    command = ["openssl", *arguments]
    return subprocess.run(command, input=data, check=True, capture_output=True).stdout


def write_issuer(directory):
    """Write the `issuers` and `keys` files, plus a `token` file signed by that
    issuer.
    """
    private = directory / "private.pem"
    private.write_bytes(openssl("genrsa", "2048"))
    _, modulus = openssl("rsa", "-in", private, "-noout", "-modulus").split(b"=")
    key = {"kty": "RSA", "e": "AQAB", "n": encode(bytes.fromhex(modulus.decode()))}
    (directory / "keys").write_text(json.dumps({"keys": [key]}))
    issuer = {
        "issuer": "login",
        "audiences": ["quorate"],
        "jwks_file": "keys",
        "rules": [{"match": {"sub": "billing"}, "namespace": NAMESPACE}],
    }
    (directory / "issuers").write_text(json.dumps([issuer]))

    header = {"alg": "RS256", "typ": "at+jwt"}
    expiry = time.time() + 3600
    claims = {"iss": "login", "aud": "quorate", "sub": "billing", "exp": expiry}
    message = ".".join(encode(json.dumps(part).encode()) for part in (header, claims))
    signature = openssl("dgst", "-sha256", "-sign", private, data=message.encode())
    (directory / "token").write_text(f"{message}.{encode(signature)}")


@pytest.fixture(scope="module")
def directory(tmp_path_factory):
    return tmp_path_factory.mktemp("issuer")


@pytest.fixture(scope="module")
def cluster(directory):
    """Start three members that have authentication enabled and trust the issuer."""
    write_issuer(directory)
    (directory / "password").write_text("secret")
    flags = [
        f"--jwt-issuers={directory}/issuers",
        f"--initial-root-password-file={directory}/password",
        "--bcrypt-cost=4",
    ]
    with new_cluster(directory, flags=flags) as cluster:
        cluster.start()
        await_statuses(cluster, directory, [200, 200, 200])
        yield cluster


def await_statuses(cluster, directory, expected):
    headers = {"authorization": f"Bearer {(directory / 'token').read_text()}"}

    def statuses():
        return [fetch("GET", f"{url}/v1/me", None, headers)[0] for url in cluster.urls]

    eventually(lambda: statuses() == expected, f"statuses {expected} for the token")


@pytest.fixture
def token_file(directory):
    return str(directory / "token")


@pytest.fixture
def root(cluster):
    api = Api(cluster, NAMESPACE)
    login = {"name": "root", "password": "secret"}
    api.token = api.request("POST", "/v3/auth/authenticate", login)["token"]
    return api


@pytest.fixture
def first_member_without_keys(cluster, directory):
    hidden = (directory / "keys").rename(directory / "hidden")
    cluster.members[0].kill()
    cluster.start()
    await_statuses(cluster, directory, [503, 200, 200])
    yield
    hidden.rename(directory / "keys")
    await_statuses(cluster, directory, [200, 200, 200])


def test_oidc_client_can_lock_write_and_subscribe(each_sdk, root, token_file):
    def scenario(client, _proxy):
        name = uuid.uuid4().hex
        held = client.hold(name)
        key = f"/{NAMESPACE}/kv/{name}"
        client.do("kv_put", key=key, data=data("x"), fence=held.id).expect("written")
        root.expect(f"locks/{name}", {"holder.token": held.token})
        held.release()

        root.publish({"size": 1}, f"shop/{name}")
        config = client.config(set=f"shop/{name}")
        config.expect("applied", values={"size": 1})
        root.publish({"size": 2}, f"shop/{name}")
        config.expect("applied", values={"size": 2})

    each_sdk(scenario, namespace=NAMESPACE, token_file=token_file)


@pytest.mark.parametrize(
    "command, fields",
    [
        ("lock", {"name": "x"}),
        ("config", {"set": "shop/prod"}),
        ("counter_get", {"name": "x"}),
        ("observe", {"name": "x"}),
    ],
)
def test_oidc_client_without_namespace_fails_without_retrying(
    each_sdk, cluster, directory, token_file, command, fields
):
    api = Api(cluster, None)
    api.token = (directory / "token").read_text()
    status, problem = api.attempt("GET", "/v1/locks/x")
    assert status == 400

    def scenario(client, proxy):
        error = client.do(command, **fields).fails("Problem", code=problem["code"])
        assert problem["detail"] in error["message"]
        # A hedged read may reach several members, but never the same member twice.
        rejected = [(r.member, r.line) for r in proxy.requests if r.status == 400]
        assert len(rejected) == len(set(rejected))
        assert not proxy.matching("/ns/default/")

    each_sdk(scenario, namespace=None, token_file=token_file, timeout=600)


def test_keys_only_token_supports_key_value_calls(each_sdk, root, tmp_path):
    request = {"name": uuid.uuid4().hex, "keys": ["services/"]}
    token_file = tmp_path / "token"
    token_file.write_text(root.request("POST", "/v1/tokens", request)["token"])

    def scenario(client, _proxy):
        key = f"services/{uuid.uuid4().hex}"
        client.do("kv_put", key=key, data=data("x"), if_revision=0).expect("written")
        client.do("kv_get", key=key).expect("entry", data=data("x"))
        watch = client.do("kv_watch", prefix=key)
        watch.expect("change", key=key, data=data("x"))
        client.do("kv_delete", key=key).expect("done")
        watch.expect("change", key=key, data=None)
        client.do("kv_get", key="other").fails("Problem", code="permission-denied")

    each_sdk(scenario, namespace=None, token_file=str(token_file))


@pytest.mark.usefixtures("first_member_without_keys")
def test_client_fails_over_when_member_lacks_issuer_keys(each_sdk, token_file):
    def scenario(client, _proxy):
        held = client.hold(client.driver.sdk)
        held.check()
        held.release()

    each_sdk(
        scenario, endpoints_in_order=True, namespace=NAMESPACE, token_file=token_file
    )
