"""A client leaves a member that cannot get the keys of its token's issuer."""

import json
import subprocess
import time
from base64 import urlsafe_b64encode

import pytest
from quorate_harness import eventually, fetch

from harness.cluster import new_cluster

NAMESPACE = "pay"


def encode(data):
    return urlsafe_b64encode(data).decode().rstrip("=")


def openssl(*arguments, data=b""):
    command = ["openssl", *arguments]
    return subprocess.run(command, input=data, check=True, capture_output=True).stdout


def write_issuer(directory):
    """Writes the files `issuers` and `keys`, and a `token` of that issuer."""
    private = directory / "private.pem"
    private.write_bytes(openssl("genrsa", "2048"))
    _, modulus = openssl("rsa", "-in", private, "-noout", "-modulus").split(b"=")
    key = {"kty": "RSA", "e": "AQAB", "n": encode(bytes.fromhex(modulus.decode()))}
    (directory / "keys").write_text(json.dumps({"keys": [key]}))
    issuer = {
        "issuer": "login",
        "audiences": ["quorate"],
        "jwks_file": "keys",
        "subjects": {"billing": {"namespace": NAMESPACE}},
    }
    (directory / "issuers").write_text(json.dumps([issuer]))

    header = {"alg": "RS256", "typ": "at+jwt"}
    expiry = time.time() + 3600
    claims = {"iss": "login", "aud": "quorate", "sub": "billing", "exp": expiry}
    message = ".".join(encode(json.dumps(part).encode()) for part in (header, claims))
    signature = openssl("dgst", "-sha256", "-sign", private, data=message.encode())
    (directory / "token").write_text(f"{message}.{encode(signature)}")


@pytest.fixture
def cluster(tmp_path):
    """Three members. The first one has restarted after the keys were gone."""
    write_issuer(tmp_path)
    (tmp_path / "password").write_text("secret")
    flags = [
        f"--jwt-issuers={tmp_path}/issuers",
        f"--initial-root-password-file={tmp_path}/password",
        "--bcrypt-cost=4",
    ]
    headers = {"authorization": f"Bearer {(tmp_path / 'token').read_text()}"}

    def statuses():
        return [fetch("GET", f"{url}/v1/me", None, headers)[0] for url in cluster.urls]

    with new_cluster(tmp_path, flags=flags) as cluster:
        cluster.start()
        eventually(lambda: statuses() == [200, 200, 200], "members with keys")
        (tmp_path / "keys").unlink()
        cluster.members[0].kill()
        cluster.start()
        eventually(lambda: statuses() == [503, 200, 200], "a member without keys")
        yield cluster


def test_client_takes_a_lock_although_its_first_member_has_no_keys(each_sdk, tmp_path):
    def scenario(client, _proxy):
        held = client.hold(client.driver.sdk)
        held.check()
        held.release()

    token_file = str(tmp_path / "token")
    each_sdk(
        scenario, endpoints_in_order=True, namespace=NAMESPACE, token_file=token_file
    )
