"""Clusters of three servers, with TLS for clients and mTLS for peers."""

import json
import os
import socket
import ssl
import subprocess
import urllib.request
from contextlib import ExitStack, contextmanager

from servers import TIMEOUT, free_port, java, process, wait_until

MEMBERS = (1, 2, 3)
PASSWORD = "bench"


def make_certificate(folder):
    """Writes the certificate of all servers, which is its own CA."""
    command = (
        "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes "
        "-subj /O=bench -addext subjectAltName=IP:127.0.0.1,DNS:localhost "
        "-addext basicConstraints=CA:false -keyout key.pem -out cert.pem"
    )
    subprocess.run(command.split(), cwd=folder, check=True, capture_output=True)
    pair = (folder / "key.pem").read_text() + (folder / "cert.pem").read_text()
    (folder / "pair.pem").write_text(pair)


@contextmanager
def quorate(program, folder):
    """Gives the command and the environment of a contender at a follower."""
    clients = {member: f"https://127.0.0.1:{free_port()}" for member in MEMBERS}
    peers = {member: f"https://127.0.0.1:{free_port()}" for member in MEMBERS}
    cluster = ",".join(f"m{member}={url}" for member, url in peers.items())
    tls = ssl.create_default_context(cafile=folder / "cert.pem")

    def command(member):
        return [
            program,
            f"--name=m{member}",
            f"--listen-client-urls={clients[member]}",
            f"--advertise-client-urls={clients[member]}",
            f"--listen-peer-urls={peers[member]}",
            f"--initial-advertise-peer-urls={peers[member]}",
            f"--initial-cluster={cluster}",
            "--cert-file=cert.pem",
            "--key-file=key.pem",
            "--peer-cert-file=cert.pem",
            "--peer-key-file=key.pem",
            "--peer-trusted-ca-file=cert.pem",
            "--peer-client-cert-auth",
        ]

    def post(member, path, **fields):
        url = f"{clients[member]}/v3/{path}"
        body = json.dumps(fields).encode()
        with urllib.request.urlopen(url, body, TIMEOUT, context=tls) as response:
            return json.load(response)

    def is_follower(member):
        status = post(member, "maintenance/status")
        return status.get("leader") not in (None, status["header"]["member_id"])

    with _cluster(command, is_follower, folder) as follower:
        for name in ("root", "bench"):
            post(follower, "auth/role/add", name=name)
            post(follower, "auth/user/add", name=name, password=PASSWORD)
            post(follower, "auth/user/grant", user=name, role=name)
        all_keys = {"permType": "READWRITE", "key": "AA==", "range_end": "AA=="}
        post(follower, "auth/role/grant", name="bench", perm=all_keys)
        post(follower, "auth/enable")
        login = post(follower, "auth/authenticate", name="bench", password=PASSWORD)
        variables = {"QUORATE_CA_FILE": "cert.pem", "QUORATE_TOKEN": login["token"]}
        yield java("bench.Contender", "sdk", clients[follower]), os.environ | variables


@contextmanager
def zookeeper(folder):
    """Gives the command and the environment of a contender at a follower."""
    ports = {member: free_port() for member in MEMBERS}
    peers = [f"server.{n}=127.0.0.1:{free_port()}:{free_port()}" for n in MEMBERS]
    tls = ssl.create_default_context(cafile=folder / "cert.pem")

    def command(member):
        data = folder / f"zookeeper-{member}"
        data.mkdir()
        (data / "myid").write_text(str(member))
        settings = [
            *peers,
            f"dataDir={data}",
            "forceSync=yes",
            "initLimit=10",
            "syncLimit=5",
            # A new leader needs time to open its port with TLS.
            "leaderConnectDelayDuringRetryMs=1000",
            "admin.enableServer=false",
            "secureClientPortAddress=127.0.0.1",
            f"secureClientPort={ports[member]}",
            "serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory",
            "ssl.clientAuth=none",
            "ssl.keyStore.location=pair.pem",
            "sslQuorum=true",
            "ssl.quorum.keyStore.location=pair.pem",
            "ssl.quorum.trustStore.location=cert.pem",
        ]
        file = data / "zoo.cfg"
        file.write_text("\n".join(settings))
        return java("org.apache.zookeeper.server.quorum.QuorumPeerMain", file)

    def is_follower(member):
        plain = socket.create_connection(("127.0.0.1", ports[member]), TIMEOUT)
        with tls.wrap_socket(plain, server_hostname="127.0.0.1") as connection:
            connection.sendall(b"srvr")
            return "Mode: follower" in connection.makefile().read()

    with _cluster(command, is_follower, folder) as follower:
        contender = java(
            "-Dzookeeper.client.secure=true",
            "-Dzookeeper.clientCnxnSocket=org.apache.zookeeper.ClientCnxnSocketNetty",
            "-Dzookeeper.ssl.trustStore.location=cert.pem",
            "bench.Contender",
            "curator",
            f"127.0.0.1:{ports[follower]}",
        )
        yield contender, os.environ


@contextmanager
def _cluster(command, is_follower, folder):
    """Runs the servers, and gives a follower once all have a leader."""
    log = folder / "servers.log"

    def is_formed():
        if any(server.poll() is not None for server in servers):
            raise RuntimeError(f"a server has ended:\n{log.read_text()}")
        try:
            return sum(map(is_follower, MEMBERS)) == len(MEMBERS) - 1
        except OSError:
            return False

    with log.open("a") as output, ExitStack() as stack:
        servers = [
            stack.enter_context(
                process(command(member), cwd=folder, stdout=output, stderr=output)
            )
            for member in MEMBERS
        ]
        wait_until(is_formed, "a leader", interval=0.5)
        yield next(filter(is_follower, MEMBERS))
