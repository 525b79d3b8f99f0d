"""Define the operations in the order they run, each one following its guide.

The commands are extracted at import time, so even if the quick variant skips an
operation, it notices when one of that operation's commands disappears from the guide.

Our clients play the part of the guides' `billing` service, except that they use the
`default` namespace because they started without a token.
"""

import hashlib
import json
import re
import ssl
import threading
from collections.abc import Callable
from contextlib import contextmanager
from dataclasses import dataclass
from http.client import HTTPException, HTTPSConnection

from quorate_harness import TIMEOUT, Failure, eventually, reserve_port

from guides import block, command
from oidc import ONE_TEAM, TWO_TEAMS, Provider


@dataclass(frozen=True)
class Operation:
    title: str
    guide: str
    perform: Callable


OPERATIONS = {}


def operation(title, guide):
    def register(perform):
        OPERATIONS[perform.__name__] = Operation(title, guide, perform)
        return perform

    return register


FIRST_TOKEN = command("security/authentication.md", "quorate token create billing")
ADD_ROLE = block("security/authentication.md", "quorate role add payments").replace(
    "/payments/", "/default/"
)
ADD_USER = block("security/authentication.md", "quorate user add billing-2")


@operation(
    "deploy the first tokens", "security/authentication.md#enable-it-on-a-live-cluster"
)
def first_tokens(deployment):
    deployment.run(FIRST_TOKEN)
    deployment.run(ADD_ROLE)
    (deployment.work / "password-file").write_text("first")
    deployment.run(ADD_USER.replace("billing-2", "billing-1"))
    token_file = deployment.work / "billing.token"
    deployment.deploy(token_file=token_file, user="billing-1", password="first")


CHECK_AUTH = command("security/authentication.md", "quorate auth check")
ADD_ROOT = command("security/authentication.md", "quorate user add root")
GRANT_ROOT = command("security/authentication.md", "quorate user grant-role root")
ENABLE_AUTH = command("security/authentication.md", "quorate auth enable --force")


@operation(
    "enable authentication", "security/authentication.md#enable-it-on-a-live-cluster"
)
def enable_auth(deployment):
    check_sessions(deployment)
    deployment.run(ADD_ROOT.replace("add root", 'add "$QUORATE_USER"'))
    deployment.run(GRANT_ROOT)
    deployment.run(ENABLE_AUTH)
    wait_for_status(deployment, 401)


def check_sessions(deployment):
    """Check that enabling authentication won't break any sessions.

    The only client allowed in the report is etcd's Go client, whose password has no
    effect yet.
    """
    check = CHECK_AUTH.replace("check", "check -w json 2>/dev/null || [ $? = 1 ]")
    for session in json.loads(deployment.run(check))["sessions"]:
        # A REST session always has a key, so a lease without one belongs to an etcd
        # client.
        key = session.get("key")
        if "owner" in session or key and not key.startswith("/default/locks/etcd-go/"):
            raise Failure(f"enabling authentication would break {session}")


def wait_for_status(deployment, status, token=None, within=TIMEOUT, path="/v1/locks"):
    """Wait until every member returns `status` for a request with `token` (if any)."""
    headers = {"authorization": f"Bearer {token}"} if token else None

    def all_agree():
        members = deployment.cluster.members
        return all(m.fetch("GET", path, None, headers)[0] == status for m in members)

    eventually(all_agree, f"the status {status} at each member", within)


REPLACE_TOKEN = command(
    "security/tokens.md",
    "quorate token create billing --namespace payments >billing.new",
).replace("payments", "default")
REVOKE_TOKEN = command("security/tokens.md", "quorate token revoke")


@operation("rotate a token", "security/tokens.md#rotate-a-token")
def rotate_token(deployment):
    old = replace_token(deployment)
    old_id = hashlib.sha256(old.encode()).hexdigest()[:16]
    deployment.run(REVOKE_TOKEN.replace("6f1c0a9be2d47c35", old_id))
    wait_for_status(deployment, 401, old)


@operation("let a replaced token expire", "security/tokens.md#rotate-a-token")
def expire_token(deployment):
    # The token has to outlast two deployments, however fast or slow the machine is.
    seconds = round(10 + 3 * deployment.slowest_deploy_seconds)
    deployment.run(REPLACE_TOKEN.replace("create", f"create --expires {seconds}s"))
    # Restart all the clients so that they open their streams with this token.
    deployment.deploy()
    old = replace_token(deployment)
    wait_for_status(deployment, 401, old, within=seconds + TIMEOUT)


def replace_token(deployment):
    """Give the clients a new token and return the old one."""
    old = deployment.access.token_file.read_text().strip()
    deployment.run(REPLACE_TOKEN)
    deployment.deploy("token")
    return old


CHANGE_ROOT_PASSWORD = block("security/tls.md", "cp -p prod/admin/root-password")


@operation("change root's password", "security/tls.md#the-root-password")
def root_password(deployment):
    deployment.run(CHANGE_ROOT_PASSWORD)


DELETE_USER = block("security/authentication.md", "quorate user delete")


@operation(
    "change a client's password",
    "security/authentication.md#change-a-running-clients-password",
)
def password(deployment):
    (deployment.work / "password-file").write_text("second")
    deployment.run(ADD_USER)
    deployment.deploy("password", user="billing-2", password="second")
    deployment.run(DELETE_USER)


CHANGE_ROLE = block("security/authentication.md", "quorate role add billing")


@operation(
    "change a role", "security/authentication.md#change-a-running-clients-password"
)
def role(deployment):
    script = CHANGE_ROLE.replace("/payments/", "/default/")
    deployment.run(script.replace("billing-2", deployment.access.user))


RENEW = block("operations/deploy.md", "quorate init renew")


@operation("renew the certificates", "operations/deploy.md#renew-certificates")
def renew(deployment):
    def is_renewed(member):
        file = deployment.cluster.directory / member.name / "cert.pem"
        served = ssl.get_server_certificate((member.address.host, member.port))
        return served.split() == file.read_text().split()

    deployment.run(RENEW)
    members = deployment.cluster.members
    eventually(lambda: all(map(is_renewed, members)), "the new certificates")


TRUST_BOTH_CAS = block("security/tls.md", "quorate init next")
SWITCH_CA = block("security/tls.md", "mv next/admin/ca-key.pem")
CHECK_CA = block("security/tls.md", "quorate endpoint health --cacert")
DROP_OLD_CA = block("security/tls.md", "tee prod/*/ca.pem")


# Open connections keep using the old certificate, so we run the restarts right after
# this operation. That forces every client to verify the new certificate.
@operation("rotate the CA", "security/tls.md#the-ca")
def rotate_ca(deployment):
    deployment.run(TRUST_BOTH_CAS)
    deployment.distribute_ca()
    deployment.deploy("ca")
    deployment.run(SWITCH_CA)
    deployment.repeat(CHECK_CA)
    deployment.run(DROP_OLD_CA)
    deployment.distribute_ca()


SET_RATE = command("security/rate-limits.md", "quorate quota set payments")


@operation("set rate limits", "security/rate-limits.md")
def rate_limit(deployment):
    deployment.run(SET_RATE.replace("payments", "default"))
    for member in deployment.cluster.members:
        deployment.configure(member, "max-requests-per-second", 10)
    restart(deployment)
    # The clients now have to reconnect even though their address has already used up
    # its rate limit on the members.
    with noisy_neighbour(deployment.cluster):
        restart_each_member(deployment)
    # The limit stays in effect until the next restart.
    for member in deployment.cluster.members:
        deployment.configure(member, "max-requests-per-second", None)


@contextmanager
def noisy_neighbour(cluster):
    """Keep exceeding the rate limit on every member."""
    done = threading.Event()
    refusing = set()

    def send(member):
        # Reuse the connection. If every request needed a handshake, a heavily loaded
        # machine would be too slow to exceed the limit.
        connection = HTTPSConnection("127.0.0.1", member.port, context=cluster.tls)
        while not done.wait(0.02):
            try:
                connection.request("GET", "/v1/locks")
                response = connection.getresponse()
                response.read()
                if response.status == 429:
                    refusing.add(member)
            except OSError, HTTPException:
                connection.close()  # The next request reconnects.
        connection.close()

    for member in cluster.members:
        threading.Thread(target=send, args=[member], daemon=True).start()
    try:
        eventually(lambda: refusing == set(cluster.members), "a refusal by each member")
        yield
    finally:
        done.set()


STATUS = command("operations/maintenance.md", "quorate status")
CHECK_READY = command("operations/maintenance.md", "curl -sf --cacert")
CAN_LOSE_ONE = "can tolerate one member"


@operation("restart the members", "operations/maintenance.md#restart-the-cluster")
def restart(deployment):
    deployment.repeat(STATUS, until=CAN_LOSE_ONE)
    restart_each_member(deployment)


def restart_each_member(deployment):
    for member in deployment.cluster.members:
        member.stop()
        member.start()
        deployment.repeat(CHECK_READY.replace("https://10.0.0.1:2379", member.url))


MOVE_DATA_AWAY = block("operations/membership.md", "find prod/n3/data")


@operation("replace a member", "operations/membership.md#replace-a-lost-member")
def replace_member(deployment):
    deployment.repeat(STATUS, until=CAN_LOSE_ONE)
    member = deployment.cluster.leader()
    member.stop()
    deployment.repeat(STATUS, until=f"{member.name} is unreachable")
    if found := deployment.run(MOVE_DATA_AWAY.replace("n3", member.name)):
        raise Failure(f"the guide forbids the replacement, because of {found}")
    deployment.cluster.start(member)
    deployment.repeat(STATUS, until=CAN_LOSE_ONE)


MOVE_LEADER = command("operations/maintenance.md", "quorate move-leader")


@operation("move the leader", "operations/maintenance.md#move-the-leader")
def move_leader(deployment):
    leader = deployment.cluster.leader()
    follower = next(each for each in deployment.cluster.members if each is not leader)
    follower_id = deployment.id_of(follower)
    deployment.repeat(MOVE_LEADER.replace("b71f75320dc06a6c", follower_id))


ADD_MEMBER = command("operations/membership.md", "quorate init add-member")


@operation("add a member", "operations/membership.md#add-a-member")
def add_member(deployment):
    port = reserve_port(2)
    advice = deployment.run(ADD_MEMBER.replace("10.0.0.4", f"127.0.0.1:{port}"))
    deployment.start_new_member("n4", port)
    peers = re.search(r"initial-cluster: (.+)", advice)[1]
    for member in deployment.cluster.members:
        deployment.configure(member, "initial-cluster", peers)
    deployment.update_targets()
    deployment.distribute_endpoints()


REMOVE_MEMBER = command("operations/membership.md", "quorate member remove")


@operation("remove a member", "operations/membership.md#remove-a-member")
def remove_member(deployment):
    member = deployment.cluster.leader()
    member_id = deployment.id_of(member)
    deployment.repeat(REMOVE_MEMBER.replace("42b4c95db84f2660", member_id))
    eventually(lambda: member.process.poll() is not None, "the removed member to exit")
    member.stop()
    deployment.cluster.members.remove(member)
    # Check the clients first. Distributing new endpoints restarts them, and that would
    # hide a stuck client.
    deployment.check_clients()
    deployment.distribute_endpoints()
    deployment.update_targets()
    deployment.replace_line("prod/admin/cluster.yaml", f"- {member.name}=", "")


SAVE_BACKUP = command("operations/backup.md", "quorate snapshot save FILE")
CHECK_BACKUP = command("operations/backup.md", "quorate snapshot status FILE")


@operation("back up", "operations/backup.md#take-a-backup")
def back_up(deployment):
    deployment.run(SAVE_BACKUP)
    deployment.run(CHECK_BACKUP)


COMPACT = command("operations/runbooks.md", "quorate compaction")
DEFRAGMENT = command("operations/maintenance.md", "quorate defrag")


@operation(
    "compact and defragment", "operations/maintenance.md#compaction-and-disk-space"
)
def compact(deployment):
    header = deployment.read("get any")["header"]
    # The guide requires a revision that the watchers have already passed.
    deployment.check_clients()
    deployment.run(COMPACT.replace("REVISION", header["revision"]))
    deployment.run(DEFRAGMENT)


OIDC_LOCK = command("security/oidc.md", "QUORATE_TOKEN=$QUORATE_TOKEN")


@operation("add a second OIDC team", "security/oidc.md#change-the-issuers-file")
def second_team(deployment):
    provider = Provider(deployment.cluster)
    provider.write_issuers(ONE_TEAM)
    for member in deployment.cluster.members:
        deployment.configure(member, "jwt-issuers", "issuers.yaml")
    restart(deployment)
    try:
        deployment.deploy("oidc", oidc_token_file=provider.issue_token("payments"))
        with deployment.clients.probing():
            admit_second_team(deployment, provider)
            # Check the clients now, because switching back to service tokens restarts
            # them.
            deployment.check_clients()
    finally:
        deployment.deploy("oidc", oidc_token_file=None)


def admit_second_team(deployment, provider):
    token = provider.issue_token("shop").read_text()
    wait_for_status(deployment, 401, token, path="/v1/ns/shop/locks")
    provider.write_issuers(TWO_TEAMS)
    wait_for_status(deployment, 200, token, path="/v1/ns/shop/locks")
    wait_for_status(deployment, 403, token, path="/v1/ns/default/locks")
    lock = OIDC_LOCK.replace("payments", "shop").replace("$QUORATE_TOKEN", token)
    deployment.run(lock.replace("quorate lock", "env -u QUORATE_USER quorate lock"))


@operation("redeploy the clients", "clients/sdks.md#shut-down-cleanly")
def redeploy(deployment):
    deployment.deploy()


DISABLE_AUTH = command("security/authentication.md", "quorate auth disable")


@operation(
    "disable authentication", "security/authentication.md#enable-it-on-a-live-cluster"
)
def disable_auth(deployment):
    deployment.run(DISABLE_AUTH)
    wait_for_status(deployment, 200)
