"""Three members of Quorate or etcd, with the certificates of `quorate init`.

The ports are fixed, because fleet.sh gives each run a network namespace of its own.
"""

import base64
import json
from contextlib import ExitStack

from quorate_harness import Address, Cluster, Process, SecureCluster, eventually, fetch
from servers import HERE

ROOT = HERE.resolve().parents[1]
ADDRESSES = [Address(f"127.0.0.{n}", 2379) for n in (1, 2, 3)]
PROXY = "127.0.0.1:2479"
CONFIGURATION = "fleet/prod"
REQUEST_TIMEOUT = 3
# The shipped file lacks this section, because a distribution's own file has it.
HAPROXY_GLOBAL = "global\n    maxconn 4000\n    log stdout format raw local0\n"


class FleetCluster(ExitStack):
    """Runs `program` as `init` has configured it, or `etcd` without authentication."""

    def __init__(self, program, etcd, folder, logs):
        super().__init__()
        sans = ["quorate.example.com"]
        cluster = SecureCluster(
            program, folder, addresses=ADDRESSES, sans=sans, logs=logs
        )
        self._cluster = self.enter_context(
            _etcd_cluster(etcd, folder, logs) if etcd else cluster
        )
        self.members = self._cluster.members
        self._etcd = etcd
        self._has_proxy = False
        self._admin_token = None
        self._fleet_token = None

    def start(self):
        self._cluster.start()
        if not self._etcd:
            create_token = self._cluster.create_token
            self._admin_token = create_token("monitor", "--scope=cluster:admin")
            scopes = "--scope=default,config:publish"
            self._fleet_token = create_token("fleet", "--namespace=fleet", scopes)
        eventually(lambda: self.publish(self.members[0], 0), "the first value")

    def start_behind_proxy(self):
        """Follows docs/operations/proxies.md. Only addresses and paths change."""
        for member in self.members:
            member.flags.append("--trusted-proxies=127.0.0.1")
        self.start()
        settings = _write_proxy_files(self._cluster.directory / "n1")
        log = self._cluster.logs / "haproxy.log"
        self.enter_context(Process(["haproxy", "-db", "-f", settings], log))
        url = f"https://{PROXY}/readyz"
        eventually(
            lambda: fetch("GET", url, tls=self._cluster.tls)[0] == 200, "HAProxy"
        )
        self._has_proxy = True

    def client_variables(self):
        variables = self._cluster.environment(self._fleet_token)
        if self._has_proxy:
            variables["QUORATE"] = f"https://{PROXY}"
        return variables

    def leader(self):
        """Returns the leader and its term, or None if no member responds as one."""
        for member in self.members:
            body = _post(
                member, "/v3/maintenance/status", {}, _bearer(self._admin_token)
            )
            status = body and json.loads(body)
            if status and status.get("leader") == status["header"]["member_id"]:
                return member, int(status["raftTerm"])
        return None

    def publish(self, member, value):
        """Returns whether the member has confirmed the new value."""
        if self._etcd:
            path = "/v3/kv/put"
            body = {"key": _base64(CONFIGURATION), "value": _base64(str(value))}
        else:
            path = f"/v1/configs/{CONFIGURATION}/releases"
            body = {"changes": {"value": value}}
        # Each further release would make all clients report again.
        headers = {"Idempotency-Key": f"value-{value}", **_bearer(self._fleet_token)}
        return _post(member, path, body, headers) is not None


def _etcd_cluster(etcd, folder, logs):
    """Each member gets its certificate from `folder`, which `init` has filled."""
    tls = {"certificates": folder / "n1", "flags": ["--peer-auto-tls"]}
    cluster = Cluster(etcd, folder, addresses=ADDRESSES, logs=logs, **tls)
    for member in cluster.members:
        files = folder / member.name
        member.flags += [f"--cert-file={files}/cert.pem", f"--key-file={files}/key.pem"]
    return cluster


def _write_proxy_files(folder):
    """Returns the path of HAProxy's settings. It uses the certificate in `folder`."""
    pair = (folder / "cert.pem").read_text() + (folder / "key.pem").read_text()
    (folder / "proxy.pem").write_text(pair)
    text = (ROOT / "deploy/proxies/haproxy.cfg").read_text()
    for shipped, actual in {
        "bind :2379": f"bind {PROXY}",
        " 10.0.0.": " 127.0.0.",
        "/etc/quorate-proxy": str(folder),
    }.items():
        assert shipped in text, f"haproxy.cfg lacks {shipped}"
        text = text.replace(shipped, actual)
    settings = folder / "haproxy.cfg"
    settings.write_text(HAPROXY_GLOBAL + text)
    return settings


def _post(member, path, body, headers):
    """Returns the body of a successful response, or None."""
    status, response = member.fetch("POST", path, body, headers, REQUEST_TIMEOUT)
    return response if status in range(200, 300) else None


def _bearer(token):
    return {"Authorization": f"Bearer {token}"} if token else {}


def _base64(text):
    return base64.b64encode(text.encode()).decode()
