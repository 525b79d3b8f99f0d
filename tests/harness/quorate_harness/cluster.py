"""Clusters: plain ones from flags, and secure ones from `quorate init`."""

import os
import re
import ssl
import subprocess
from pathlib import Path

from .member import Address, Member
from .network import reserve_port
from .waiting import TIMEOUT, Failure, eventually


class Cluster:
    """The members n1, n2, ... `start` starts them; `close` or `with` kills them.

    Args:
        program: Quorate or etcd, as a path or as a name on the PATH.
        directory: The members' working directory. Each has its data in `NAME/data`.
        size: The number of members. They get reserved ports of 127.0.0.1.
        addresses: An `Address` for each member, instead of `size`.
        flags: More flags for all members. They override those of the harness.
        env: More variables. The caller's own QUORATE* and ETCD* are left out, because
            they would change the settings.
        certificates: A directory with ca.pem, cert.pem and key.pem, for TLS to clients.
        logs: The directory for `NAME.log`, if it is not `directory`.
    """

    def __init__(
        self,
        program,
        directory,
        size=3,
        *,
        addresses=None,
        flags=(),
        env=None,
        certificates=None,
        logs=None,
    ):
        self.program = os.path.abspath(program) if "/" in str(program) else program
        self.directory = Path(directory).absolute()
        self.directory.mkdir(parents=True, exist_ok=True)
        self.logs = Path(logs or directory).absolute()
        self.env = without_settings(os.environ) | (env or {})
        self.ca = self.tls = None
        addresses = addresses or [
            Address("127.0.0.1", reserve_port(2)) for _ in range(size)
        ]
        if certificates:
            folder = Path(certificates).absolute()
            cert, key = folder / "cert.pem", folder / "key.pem"
            flags = [f"--cert-file={cert}", f"--key-file={key}", *flags]
            self._trust(folder / "ca.pem")
            # With --client-cert-auth, the check of readiness needs a certificate too.
            self.tls.load_cert_chain(cert, key)
        self._peer_scheme = "https" if "--peer-auto-tls" in flags else "http"
        named = {f"n{n}": address for n, address in enumerate(addresses, 1)}
        self.members = list(self._create_members(named))
        for member in self.members:
            member.flags.extend(flags)
        self.urls = [member.url for member in self.members]

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    def start(self, *members):
        """Starts or thaws these members, or all. Waits until each of them is ready."""
        members = members or self.members
        for member in members:
            member.start()

        def are_ready():
            # A member that has ended is the reason why another one is not ready.
            for member in members:
                member.process.assert_running()
            return all(member.is_ready() for member in members)

        eventually(are_ready, f"ready members; their logs are in {self.logs}")

    def close(self):
        """Kills all members. Their data stay, so they can start again."""
        for member in self.members:
            member.kill()

    def running(self):
        """Returns the members that the test has not stopped, killed or frozen."""
        return [member for member in self.members if member.is_running]

    def leader(self):
        """Waits until exactly one running member leads, and returns it."""

        def sole_leader():
            leaders = [member for member in self.running() if member.is_leader()]
            return len(leaders) == 1 and leaders[0]

        return eventually(sole_leader, "a leader")

    def environment(self, token=None):
        """Returns the variables of a client that knows all members."""
        urls = ",".join(self.urls)
        values = {"QUORATE": urls, "QUORATE_CA_FILE": self.ca, "QUORATE_TOKEN": token}
        return {name: value for name, value in values.items() if value}

    def run(self, *arguments, **variables):
        """Runs a command of the program. Returns its output, or raises `Failure`."""
        env = self.env | self.environment()
        if running := self.running():
            env["QUORATE"] = ",".join(member.url for member in running)
        env["QUORATE_COMMAND_TIMEOUT"] = env["QUORATE_DIAL_TIMEOUT"] = f"{TIMEOUT}s"
        return self._execute(arguments, env | variables)

    def is_etcd(self):
        return self._execute(["--version"], self.env).startswith("etcd")

    def _create_members(self, addresses):
        scheme = self._peer_scheme
        peers = {
            name: f"{scheme}://{each.peer_name or each.host}:{each.port + 1}"
            for name, each in addresses.items()
        }
        for name, address in addresses.items():
            member = Member(self, name, address)
            peer_host = address.peer_host or address.host
            member.flags = [
                f"--name={name}",
                f"--data-dir={member.data_dir}",
                f"--listen-client-urls={member.url}",
                f"--advertise-client-urls={member.url}",
                f"--listen-peer-urls={scheme}://{peer_host}:{address.port + 1}",
                f"--initial-advertise-peer-urls={peers[name]}",
            ]
            # A sole member starts as a user starts it, without a list of members.
            if len(peers) > 1:
                cluster = ",".join(f"{peer}={url}" for peer, url in peers.items())
                member.flags.append(f"--initial-cluster={cluster}")
            yield member

    def _trust(self, ca):
        self.ca = str(ca)
        self.tls = ssl.create_default_context(cafile=ca)

    def _execute(self, arguments, env):
        result = subprocess.run(
            [self.program, *arguments],
            cwd=self.directory,
            env=env,
            capture_output=True,
            text=True,
            check=False,
            timeout=2 * TIMEOUT,
        )
        if result.returncode != 0:
            raise Failure(f"{result.args} failed:\n{result.stderr}")
        return result.stdout.strip()


class SecureCluster(Cluster):
    """Members from `quorate init`, with TLS, mTLS for peers, and authentication.

    `sans` are more names for the certificates. If the test has run `init` itself in
    `directory`, with the names n1, n2, ..., the cluster uses those files.
    """

    def __init__(self, *arguments, sans=(), **options):
        self._sans = sans
        super().__init__(*arguments, **options)

    def create_token(self, name, *flags):
        """Returns a new service token. The flags are those of `token create`."""
        return self.run("token", "create", name, *flags)

    def run(self, *arguments, **variables):
        """Runs a command of the program as root."""
        password = (self.directory / "admin/root-password").read_text().strip()
        return super().run(*arguments, QUORATE_USER=f"root:{password}", **variables)

    def _create_members(self, addresses):
        if not (self.directory / "admin").exists():
            flags = [f"--member={n}={a.host}:{a.port}" for n, a in addresses.items()]
            flags += [f"--san={san}" for san in self._sans]
            self._execute(["init", self.directory, *flags], self.env)
        self._trust(self.directory / "admin/ca.pem")
        for name, address in addresses.items():
            settings = self.directory / name / "quorate.yaml"
            pattern = r'advertise-client-urls: "https://(.+):(\d+)"'
            host, port = re.search(pattern, settings.read_text()).groups()
            member = Member(self, name, Address(host, int(port), prefix=address.prefix))
            member.flags = [f"--config-file={settings}"]
            yield member


def without_settings(variables):
    """Returns the variables that a member may inherit."""
    settings = ("QUORATE", "ETCD")
    return {k: v for k, v in variables.items() if not k.startswith(settings)}
