"""Record a `quorate init` directory, and check that a later binary can use it.

We also record the peer certificate that a member derived from the directory's cluster
secret. It stands in for a member that hasn't been upgraded yet. The keys and passwords
in these archives don't protect anything else.
"""

import re
import socket
import ssl
import subprocess

from fixtures import extract, pack
from quorate_harness import TIMEOUT, Address, Failure, SecureCluster, reserve_port

FILES = ["init.tar.xz", "peer-certificate.tar.xz"]
# OpenSSL's X509_V_FLAG_NO_CHECK_TIME, which Python has no name for.
IGNORE_EXPIRY = 0x200000
# The HTTP/2 preface, followed by an empty SETTINGS frame.
HTTP2_GREETING = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + bytes(
    [0, 0, 0, 4, 0, 0, 0, 0, 0]
)


def record(program, folder):
    directory = folder / "init"
    members = ["--member=n1=127.0.0.1", "--member=n2=127.0.0.1:2381"]
    command = [program, "init", directory, *members, "--san=quorate.example.com"]
    subprocess.run(command, check=True, stdout=subprocess.DEVNULL)
    # This is the only file that contains an absolute path.
    env = directory / "admin/env"
    env.write_text(env.read_text().replace(str(folder), "/srv"))
    pack(directory, folder / "init.tar.xz")

    move_to_free_ports(directory)
    with open_cluster(program, directory, size=2) as cluster:
        cluster.start()
        derived = cluster.members[0].data_dir / "fixtures/peer"
        pack(derived, folder / "peer-certificate.tar.xz")


def check(program, release, folder):
    for name in FILES:
        extract(release / name, folder)
    directory = folder / "init"
    move_to_free_ports(directory)
    with open_cluster(program, directory, size=2) as cluster:
        cluster.start()
        connect_as_peer(cluster.members[0], folder / "peer")

    # The CLI checks expiry dates, so it needs fresh certificates.
    extend_ca(directory)
    cluster.run("init", "renew", directory)
    cluster.run("init", "add-member", directory, f"n3=127.0.0.1:{reserve_port(2)}")
    with open_cluster(program, directory, size=3) as cluster:
        cluster.start()
        # Only root can list users, and only a member with a key can store a secret.
        users = run_as_admin(cluster, "user", "list")
        if users != "root":
            raise Failure(f"expected only the user root, got {users!r}")
        run_as_admin(cluster, "config", "set", "shop/prod", "--secret=key", stdin="x")


def move_to_free_ports(directory):
    """Replace the recorded ports, which may be in use on this machine."""
    first = reserve_port(4)

    def moved(match):
        return f"127.0.0.1:{int(match[1]) - 2379 + first}"

    for file in [*directory.glob("*/*.yaml"), directory / "admin/env"]:
        file.write_text(re.sub(r"127\.0\.0\.1:(\d+)", moved, file.read_text()))


def extend_ca(directory):
    """Give the CA's certificate new dates, and keep everything else about it."""
    command = ["openssl", "x509", "-in", "ca.pem", "-signkey", "ca-key.pem"]
    extended = subprocess.check_output(command, cwd=directory / "admin")
    for file in directory.glob("*/ca.pem"):
        file.write_bytes(extended)


def open_cluster(program, directory, size):
    # The harness reads the real ports from the members' config files.
    addresses = [Address("127.0.0.1", 0)] * size
    cluster = SecureCluster(
        program, directory, addresses=addresses, logs=directory.parent
    )
    # The members' certificates only last for two years, and the CA's for twenty.
    cluster.tls.verify_flags |= IGNORE_EXPIRY
    return cluster


def connect_as_peer(member, certificates):
    """Fail unless the member and the recorded peer trust each other."""
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    tls.load_verify_locations(certificates / "ca.pem")
    tls.load_cert_chain(certificates / "cert.pem", certificates / "key.pem")
    tls.set_alpn_protocols(["h2"])
    host = member.address.host
    try:
        with (
            socket.create_connection((host, member.port + 1), TIMEOUT) as plain,
            tls.wrap_socket(plain, server_hostname=host) as connection,
        ):
            # In TLS 1.3, a client only learns that it was rejected when it reads.
            connection.sendall(HTTP2_GREETING)
            if not connection.recv(1):
                raise ConnectionError("the member closed the connection")
    except OSError as error:
        raise Failure(
            f"a peer with the same cluster secret failed to connect: {error}"
        ) from error


def run_as_admin(cluster, *arguments, stdin=""):
    """Run a CLI command with only the settings from admin/env."""
    timeouts = [f"--command-timeout={TIMEOUT}s", f"--dial-timeout={TIMEOUT}s"]
    command = [cluster.program, *arguments, *timeouts]
    result = subprocess.run(
        ["bash", "-c", '. admin/env && exec "$@"', "bash", *command],
        cwd=cluster.directory,
        env=cluster.env,
        input=stdin,
        capture_output=True,
        text=True,
        check=False,
    )
    if result.returncode != 0:
        raise Failure(f"{arguments} failed:\n{result.stderr}")
    return result.stdout.strip()
