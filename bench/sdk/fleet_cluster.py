"""Three members of Quorate or etcd, with the certificates of `quorate init`."""

import json
import os
import ssl
import subprocess
import urllib.request
from contextlib import ExitStack, suppress
from pathlib import Path

from servers import free_port, process, wait_until

MEMBERS = (1, 2, 3)
STATUS_TIMEOUT = 5


class Cluster(ExitStack):
    """Runs `program` as `init` has configured it, or `etcd` without authentication."""

    def __init__(self, program, folder, etcd=None):
        super().__init__()
        self.processes = {}
        self._program = program
        self._folder = folder
        self._etcd = etcd
        self._port = free_port()
        self._headers = {}
        members = [f"--member=m{n}=127.0.0.{n}:{self._port}" for n in MEMBERS]
        command = [program, "init", "cluster", *members]
        subprocess.run(command, cwd=folder, check=True, stdout=subprocess.DEVNULL)
        ca_file = folder / "cluster/admin/ca.pem"
        self._tls = ssl.create_default_context(cafile=ca_file)
        self.client_variables = {
            "QUORATE": ",".join(map(self._client_url, MEMBERS)),
            "QUORATE_CA_FILE": str(ca_file),
        }

    def start(self):
        for member in MEMBERS:
            self._spawn(member)
        for member in MEMBERS:
            self._await_ready(member)
        if not self._etcd:
            admin = self._create_token("monitor", "--scope=cluster:admin")
            self._headers["Authorization"] = f"Bearer {admin}"
            self.client_variables["QUORATE_TOKEN"] = self._create_token(
                "fleet",
                "--namespace=fleet",
                "--scope=default,config:write,config:publish",
            )

    def restart(self, member):
        self.processes[member].kill()
        self.processes[member].wait()
        self._spawn(member)
        self._await_ready(member)

    def leader(self):
        def is_leader(member):
            status = self._status(member)
            return status and status.get("leader") == status["header"]["member_id"]

        return wait_until(lambda: next(filter(is_leader, MEMBERS), None), "a leader")

    def term(self, member):
        """Returns None if the member does not respond."""
        status = self._status(member)
        return status and int(status["raftTerm"])

    def usage(self):
        """Returns the CPU seconds and the resident bytes of all members."""
        ticks = pages = 0
        for member in self.processes.values():
            stat = Path(f"/proc/{member.pid}/stat").read_text()
            fields = stat.rpartition(")")[2].split()
            ticks += int(fields[11]) + int(fields[12])
            pages += int(fields[21])
        return ticks / os.sysconf("SC_CLK_TCK"), pages * os.sysconf("SC_PAGE_SIZE")

    def _client_url(self, member):
        return f"https://127.0.0.{member}:{self._port}"

    def _peer_url(self, member):
        return f"https://127.0.0.{member}:{self._port + 1}"

    def _command(self, member):
        files = f"cluster/m{member}"
        if not self._etcd:
            return [self._program, f"--config-file={files}/quorate.yaml"]
        peers = ",".join(f"m{n}={self._peer_url(n)}" for n in MEMBERS)
        return [
            self._etcd,
            f"--name=m{member}",
            f"--listen-client-urls={self._client_url(member)}",
            f"--advertise-client-urls={self._client_url(member)}",
            f"--listen-peer-urls={self._peer_url(member)}",
            f"--initial-advertise-peer-urls={self._peer_url(member)}",
            f"--initial-cluster={peers}",
            f"--cert-file={files}/cert.pem",
            f"--key-file={files}/key.pem",
            "--peer-auto-tls",
        ]

    def _spawn(self, member):
        with (self._folder / f"m{member}.log").open("a") as log:
            self.processes[member] = self.enter_context(
                process(self._command(member), cwd=self._folder, stdout=log, stderr=log)
            )

    def _await_ready(self, member):
        def is_ready():
            if self.processes[member].poll() is not None:
                log = (self._folder / f"m{member}.log").read_text()
                raise RuntimeError(f"a member has ended:\n{log}")
            return self._request(member, "/readyz")

        wait_until(is_ready, "a ready member", interval=0.2)

    def _create_token(self, *arguments):
        script = '. cluster/admin/env && "$0" token create "$@"'
        command = ["bash", "-c", script, self._program, *arguments]
        result = subprocess.run(
            command, cwd=self._folder, text=True, capture_output=True, check=False
        )
        if result.returncode:
            raise RuntimeError(f"no token: {result.stderr}")
        return result.stdout.strip()

    def _status(self, member):
        body = self._request(member, "/v3/maintenance/status", b"{}")
        return body and json.loads(body)

    def _request(self, member, path, body=None):
        url = self._client_url(member) + path
        request = urllib.request.Request(url, body, self._headers)
        with (
            suppress(OSError),
            urllib.request.urlopen(
                request, timeout=STATUS_TIMEOUT, context=self._tls
            ) as response,
        ):
            return response.read()
        return None
