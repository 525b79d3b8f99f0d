"""Real members, which a test can kill, pause and restart."""

import json
import os
import secrets
import signal
import ssl
import subprocess

from .api import fetch
from .processes import Process, reserve_port
from .waiting import TIMEOUT, eventually


class Member:
    """A member that keeps its ports and its data over restarts."""

    def __init__(self, directory, scheme):
        self._directory = directory
        self.name = directory.name
        self.port = reserve_port()
        self.url = f"{scheme}://127.0.0.1:{self.port}"
        self.peer_url = f"http://127.0.0.1:{reserve_port()}"
        self.process = None
        self.is_running = False

    def start(self, flags):
        """Starts the member, or resumes it."""
        command = [
            os.environ["QUORATE_PROGRAM"],
            f"--name={self.name}",
            f"--data-dir={self._directory}",
            f"--listen-client-urls={self.url}",
            f"--advertise-client-urls={self.url}",
            f"--listen-peer-urls={self.peer_url}",
            f"--initial-advertise-peer-urls={self.peer_url}",
            *flags,
        ]
        if self.process:
            self.process.send_signal(signal.SIGCONT)
        else:
            self.process = Process(command, self._directory.with_suffix(".log"))
        self.is_running = True

    def pause(self):
        self.process.send_signal(signal.SIGSTOP)
        self.is_running = False

    def terminate(self):
        self.process.terminate()
        self.process.wait(TIMEOUT)
        self.kill()

    def kill(self):
        if self.process:
            self.process.end()
        self.process = None
        self.is_running = False


class Cluster:
    """Members on the loopback interface. `start` starts them, `close` ends them."""

    def __init__(self, directory, size=3, scheme="http", flags=()):
        self.members = [Member(directory / f"n{n}", scheme) for n in range(size)]
        peers = ",".join(f"{each.name}={each.peer_url}" for each in self.members)
        key = directory / "secrets.key"
        key.touch(0o600)
        key.write_text(secrets.token_hex(32))
        self._flags = [f"--initial-cluster={peers}", f"--config-secret-key-file={key}"]
        self._flags.extend(flags)
        self.urls = [member.url for member in self.members]
        self.ca = None
        self.tls = None
        if scheme == "https":
            self.ca = make_certificates(directory / "tls")
            self.tls = ssl.create_default_context(cafile=self.ca)
            self._flags.append(f"--cert-file={directory}/tls/member.pem")
            self._flags.append(f"--key-file={directory}/tls/member.key")

    def start(self):
        """Starts or resumes all members, and waits until each is healthy."""
        for member in self.members:
            member.start(self._flags)
        eventually(lambda: all(map(self._is_healthy, self.members)), "healthy members")

    def start_alone(self, member):
        """Starts one member, and does not wait for a quorum."""
        member.start(self._flags)

    def running(self):
        return [member for member in self.members if member.is_running]

    def leader(self):
        return eventually(
            lambda: next(filter(self._is_leader, self.running()), None), "a leader"
        )

    def close(self):
        for member in self.members:
            member.kill()

    def _is_healthy(self, member):
        member.process.assert_running()
        return fetch("GET", f"{member.url}/health", tls=self.tls)[0] == 200

    def _is_leader(self, member):
        status, body = fetch("POST", f"{member.url}/v3/maintenance/status", {})
        if status != 200:
            return False
        document = json.loads(body)
        return document.get("leader") == document["header"]["member_id"]


def make_certificates(directory):
    """Writes a new CA and a member's certificate. Returns the path of the CA."""
    directory.mkdir()
    (directory / "leaf.conf").write_text(
        "subjectAltName=IP:127.0.0.1,DNS:localhost\nextendedKeyUsage=serverAuth\n"
    )

    def openssl(*arguments):
        command = ["openssl", *" ".join(arguments).split()]
        subprocess.run(command, cwd=directory, check=True, capture_output=True)

    new_key = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
    openssl(
        f"req -x509 {new_key} -days 2 -subj /CN={directory.name} -keyout ca.key",
        "-out ca.pem -addext keyUsage=critical,keyCertSign",
    )
    openssl(f"req {new_key} -subj /CN=member -keyout member.key -out member.csr")
    openssl(
        "x509 -req -in member.csr -CA ca.pem -CAkey ca.key -CAcreateserial -days 2",
        "-extfile leaf.conf -out member.pem",
    )
    return str(directory / "ca.pem")
