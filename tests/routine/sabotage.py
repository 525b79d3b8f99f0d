"""Prove that the check for each promise we make to clients can actually fail.

Usage: sabotage.py PROGRAM

Each case gets its own member and one real client. The verdict must be clean to begin
with, and must name the violation after we've done real harm to the client.
"""

import hashlib
import json
import os
import shutil
import signal
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path

from quorate_harness import SecureCluster, eventually, work_directory

from clients import PROMISES, Access, history, kinds, probes
from clients.client import Client
from clients.store import KEY, Store
from oidc import ONE_TEAM, TWO_TEAMS, Provider


def main(program):
    program = os.path.abspath(program)
    lock, go, python = kinds.Lock(program), kinds.EtcdGo(), kinds.Sdk("Python")
    follower = kinds.ConfigExec(program)
    cases = [
        (move_a_replica_to_another_namespace, lock, history.ONE_HOLDER, "while"),
        (erase_the_cluster, go, history.TOKENS_RISE, "got the token"),
        (delete_the_claims, go, history.NO_LOSS, "has no claim"),
        (refuse_the_keepalives, kinds.Plain(), history.NO_LOSS, ""),
        (revoke_the_role, go, history.COMPLETE_WATCH, "the stream ended"),
        (compact_past_a_frozen_watcher, python, history.COMPLETE_WATCH, "skipped"),
        (revoke_the_token, follower, history.CURRENT_FOLLOWER, "has 1 instead of 2"),
    ]
    oidc_cases = [
        (move_the_first_team, lock, history.NO_LOSS, ""),
        (edit_the_rule, probes.RestWatch(), history.COMPLETE_WATCH, "interrupted"),
        (edit_the_rule, probes.EtcdWatch(), history.COMPLETE_WATCH, "interrupted"),
        (edit_the_rule, probes.ConfigStream(), history.CURRENT_FOLLOWER, "interrupted"),
    ]
    assert {promise for _, _, promise, _ in cases} == set(PROMISES)
    cases += [(*case, OidcSite) for case in oidc_cases]
    with work_directory() as work:
        go.build(work)
        python.build(work)
        # The cases spend most of their time waiting, for example for a session to
        # expire.
        with ThreadPoolExecutor(3) as threads:
            for line in threads.map(lambda case: check(program, work, *case), cases):
                print(line, flush=True)


def check(program, work, harm, kind, promise, words, site_class=None):
    with ExitStack() as stack:
        directory = work / f"{harm.__name__}-{type(kind).__name__}"
        site = (site_class or Site)(stack, program, directory)
        client = Client(kind, site.store, work)
        stack.callback(client.kill)
        client.deploy(site.access)
        assert not any(client.verdict().values()), client.verdict()
        harm(site, client)
        violation = client.verdict()[promise]
        assert violation and words in violation, (harm.__name__, violation)
        return f'ok {harm.__name__} violates "{promise}": {violation}'


class Site:
    """A member with a service token, a user, and a first release."""

    def __init__(self, stack, program, directory):
        cluster = SecureCluster(program, directory, 1, flags=["--bcrypt-cost=4"])
        self.cluster = stack.enter_context(cluster)
        self.member = cluster.members[0]
        cluster.start()
        self.add_user()
        token = self.issue_token("default")
        self.access = Access(cluster.urls, Path(cluster.ca), token, "app", "secret")
        self.store = stack.enter_context(Store(cluster, self.admin_token()))
        self.store.advance()

    def add_user(self):
        self.cluster.run("role", "add", "app")
        permission = ["readwrite", "--prefix=true", "/default/"]
        self.cluster.run("role", "grant-permission", "app", *permission)
        self.cluster.run("user", "add", "app:secret")
        self.cluster.run("user", "grant-role", "app", "app")

    def admin_token(self):
        return self.cluster.create_token("admin", "--scope=cluster:admin")

    def issue_token(self, namespace):
        file = self.cluster.directory / f"{namespace}.token"
        file.write_text(
            self.cluster.create_token(namespace, f"--namespace={namespace}")
        )
        return file

    def revoke_token(self):
        digest = hashlib.sha256(self.access.token_file.read_bytes()).hexdigest()
        self.cluster.run("token", "revoke", digest[:16])

    def revision(self):
        response = json.loads(self.cluster.run("get", KEY, "--write-out=json"))
        return response["header"]["revision"]


class OidcSite(Site):
    """A site whose client uses the first team's OIDC token."""

    def __init__(self, stack, program, directory):
        super().__init__(stack, program, directory)
        self._provider = Provider(self.cluster)
        self._provider.write_issuers(ONE_TEAM)
        self.member.flags.append(f"--jwt-issuers={self.member.name}/issuers.yaml")
        self.member.restart()
        self.access = replace(self.access, oidc_token_file=self._sign_in("payments"))

    def add_second_team(self, issuers):
        self._provider.write_issuers(issuers)
        self._sign_in("shop")

    def _sign_in(self, role):
        file = self._provider.issue_token(role)
        headers = {"authorization": f"Bearer {file.read_text()}"}
        eventually(
            lambda: self.member.fetch("GET", "/v1/me", None, headers)[0] == 200,
            f"the member to accept the {role} token",
        )
        return file


def move_a_replica_to_another_namespace(site, client):
    client.add_replica(replace(site.access, token_file=site.issue_token("payments")))


def erase_the_cluster(site, client):
    """Erase the data under an etcd client. Tokens from /v1 would keep rising."""
    # Further writes would advance the new cluster's revision, and on a slower run, they
    # would advance it further.
    site.store.stop_writing()
    client.reset()
    site.member.kill()
    shutil.rmtree(site.member.data_dir)
    site.cluster.start()
    site.add_user()
    site.issue_token("default")
    site.store.token = site.admin_token()
    client.deploy(site.access)


def delete_the_claims(site, client):
    """Delete the claims. etcd's client doesn't notice when that happens.

    We can only catch this by inspecting the cluster.
    """
    site.cluster.run("del", "--prefix", f"/default/{client.kind.resource}/")
    client.exercise_lock()


def refuse_the_keepalives(site, client):
    """Revoke a token that only the holder uses. The claim stays in place at first."""
    client.reset()
    client.add_replica(site.access)
    site.revoke_token()
    client.lock.await_keepalive()


def revoke_the_role(site, client):
    site.cluster.run("user", "revoke-role", "app", "app")
    site.store.advance()
    client.catch_up()


def compact_past_a_frozen_watcher(site, client):
    process = client.replicas[0].process
    process.signal_group(signal.SIGSTOP)
    # Without a restart, the events would simply queue up in the watcher's connection.
    site.member.kill()
    site.cluster.start()
    site.store.advance()
    site.store.advance()
    site.cluster.run("compaction", str(site.revision()))
    process.signal_group(signal.SIGCONT)
    client.catch_up()


def revoke_the_token(site, client):
    site.revoke_token()
    site.store.advance()
    # The program keeps running with its old values, so waiting any longer wouldn't
    # help.
    client.catch_up(within=3)


def move_the_first_team(site, client):
    """Move the team while there's no rival, so only the holder can report the loss."""
    client.reset()
    client.add_replica(site.access)
    site.add_second_team(TWO_TEAMS.replace("namespace: default", "namespace: shop"))
    client.lock.await_keepalive()


def edit_the_rule(site, client):
    """Edit the first team's rule without taking away its access.

    A client that reconnects wouldn't notice the change.
    """
    site.add_second_team(TWO_TEAMS.replace("roles: payments", "roles: pay*"))
    site.store.advance()
    client.catch_up()


if __name__ == "__main__":
    main(*sys.argv[1:])
