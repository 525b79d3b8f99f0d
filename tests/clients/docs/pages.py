"""Describe what the docs test needs to know about each page.

This includes the files and setup that a page assumes, as well as the commands that
can't run here and the reasons why.
"""

import re
from pathlib import Path

# The files that each page assumes the reader already has.
JOB = {"job.sh": "#!/bin/sh\necho working\n"}
FILES = {
    "docs/security/authentication.md": {"password-file": "PASSWORD\n"},
    "docs/config/basics.md": {"reload.sh": "#!/bin/sh\ncat\n"},
    "docs/config/programs.md": {
        "nginx.conf": "events {}\n",
        "server": "#!/bin/sh\nprintenv SHOP_POOL_SIZE\n",
        # This nginx stub only checks the path to the config file. The fleet test in
        # sdk/tests covers the real nginx.
        "bin/nginx": '#!/bin/sh\n[ "$1" != -t ] || shift\ngrep -q events "$2"\n',
    },
    "docs/clients/http.md": JOB,
    "docs/clients/shell.md": JOB,
    "docs/recipes/lock.md": JOB,
    "docs/recipes/queue.md": JOB,
    "docs/recipes.md": JOB,
    "docs/recipes/schedule.md": JOB,
    "docs/operations/membership.md": {
        "n4.env": """ETCD_NAME="n4"
ETCD_INITIAL_CLUSTER="n4=http://127.0.0.1:2386,n3=http://127.0.0.1:2384,n2=http://127.0.0.1:2382,n1=http://127.0.0.1:2380"
ETCD_INITIAL_ADVERTISE_PEER_URLS="http://127.0.0.1:2386"
ETCD_INITIAL_CLUSTER_STATE="existing"
"""
    },
}

# If a section needs something other than a single member, we give it a (setup command,
# expected output) pair. The expected output contains the IDs that the page uses.
ENDPOINTS = "export ETCDCTL_ENDPOINTS=127.0.0.1:2379,127.0.0.1:2381,127.0.0.1:2383"
CLUSTER = f"{ENDPOINTS}; deploy/local/cluster.sh start >cluster.log && quorate put greeting hello && quorate member list"
MEMBERS = "42b4c95db84f2660, started, n3, …\n9e85cc091d4d15bb, started, n2, …\nb71f75320dc06a6c, started, n1, …"
# This uses the etcd binary installed by scripts/install.sh.
FROM_ETCD = """member; command quorate --data-dir new --listen-client-urls http://127.0.0.2:2379 --listen-peer-urls http://127.0.0.2:2380 2>new.log &
etcd-3.5 --data-dir old --listen-client-urls http://127.0.0.3:2379 --advertise-client-urls http://127.0.0.3:2379 --listen-peer-urls http://127.0.0.3:2380 2>old.log &
until command curl -sf 127.0.0.3:2379/health && command curl -sf 127.0.0.2:2379/health; do kill -0 $! || break; sleep 0.05; done
kill -0 $! || { cat old.log; false; }"""
MIGRATION = f"""{FROM_ETCD}
etcd=$!; stop_etcd_when_asked() {{ while read -r line; do echo "$line"; [[ $line != *"Stop every etcd"* ]] || kill $etcd; done; }}
set -o pipefail; quorate init prod --member n1=10.0.0.1 && etcdctl --endpoints OLD:2379 snapshot save old.snap"""
CERTIFICATES = """openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=n1 -addext subjectAltName=IP:127.0.0.1 \
-keyout n1.key -out n1.pem && cp n1.pem ca.pem"""
# The page runs each member on its own machine. Here they're background processes, and
# the commands that follow wait for them.
PRODUCTION = """export QUORATE_ELECTION_TIMEOUT=5000; mkdir backups
member() { "$WORK/bin/quorate" "$@" >>member.log 2>&1 & }"""
FIRST_RELEASE = """member && curl localhost:2379/v1/configs/shop/prod/releases --json '{"changes": {"pool.size": 40}}'"""
WITH_FOLLOWER = FIRST_RELEASE + r"""
session=$(curl localhost:2379/v1/sessions --json '{"ttl": "1h"}' | grep -oP '"id":"\K\w+')
curl --fail -X PUT localhost:2379/v1/configs/shop/prod/clients/web-1 --json '{"session": "'$session'", "version": 1, "status": "applied"}'"""
WITH_ROOT = "echo secret >password; member --initial-root-password-file password --bcrypt-cost 4; export QUORATE_USER=root:secret"
WITH_USER = "member --bcrypt-cost 4 && quorate user add alice:secret && quorate role add payments && quorate user grant-role alice payments"
# The runbooks run against clusters created by `quorate init`. The shell only gets the
# variables that the runbooks tell the reader to set.
RUNBOOKS = (Path(__file__).resolve().parents[3] / "docs/operations/runbooks.md").read_text()
RUNBOOK_SHELL = RUNBOOKS.split("```sh\n")[1].split("```")[0]
ALERTS = [section.split()[0] for section in RUNBOOKS.split("\n## ") if section.startswith("Quorate") and "```sh" in section]
INIT = """declare -A pids
launch() { for name; do "$WORK/bin/quorate" --config-file prod/$name/quorate.yaml --bcrypt-cost 4 >$name.log 2>&1 & pids[$name]=$!; done; }
start() { launch "$@"; for name; do retry grep -s 'ready to serve client requests' $name.log; done; }
stop() { local signal=$1; shift; for name; do kill -$signal ${pids[$name]}; wait ${pids[$name]}; rm $name.log; done; }
restart_all() { for each in n1 n2 n3; do stop TERM $each; start $each; done; }
# Makes `retry` wait for a verdict, because the exit status is not 0 in an outage. With several verdicts, each call waits for the next one.
expect_verdict() {
    verdicts=("$@")
    retry() {
        local deadline=$((SECONDS + 110))
        until "$@" | tee verdict.out | grep -A 99 "^$verdicts"; do
            # The watchdog would end the shell without showing which verdict came instead.
            [ $SECONDS -lt $deadline ] || { cat verdict.out; exit; }
            sleep 0.1
        done
        [ ${#verdicts[@]} = 1 ] || verdicts=("${verdicts[@]:1}")
    }
}
quorate init prod --member n1=10.0.0.1"""
INIT_ONE = f"{INIT}\n{RUNBOOK_SHELL}start n1"
# We use a tmpfs because if the host's disk is nearly full, `status` reports that
# instead of the verdict shown on the page.
EMPTY_DISK = "mkdir disk && mount -t tmpfs tmpfs disk && cd disk"
INIT_THREE = f"{EMPTY_DISK}; {INIT} --member n2=10.0.0.2 --member n3=10.0.0.3\n{RUNBOOK_SHELL}"
NO_QUORUM = f"""{INIT_THREE}start n1 n2 n3; stop KILL n2 n3; expect_verdict 'No quorum'
until command curl -s $MEMBER/health | grep 'NO LEADER'; do sleep 0.1; done"""
INCIDENTS = {
    "QuorateInsufficientMembers": f"{NO_QUORUM}; stop TERM n1; launch n1",
    "QuorateNoLeader": NO_QUORUM,
    "QuorateMembersDown": f"{INIT_THREE}start n1 n2 n3; stop KILL n3; expect_verdict 'Degraded: n3 is unreachable'",
    "QuorateBackupOverdue": f"""{INIT_THREE}for name in n1 n2; do echo "backup-to: $WORK/$name.backups" >>prod/$name/quorate.yaml; done
start n1 n2 n3; expect_verdict 'Degraded: .*backup target'""",
    "QuorateAlarm": f"""{INIT_ONE}; expect_verdict 'Storage full'
curl $MEMBER/v3/maintenance/alarm -H "authorization: $(quorate token create a --scope cluster:admin)" -d '{{"action": "ACTIVATE", "alarm": "NOSPACE"}}'""",
}
WITH_SECRET = f"""{INIT_THREE}start n1 n2 n3; echo swordfish | quorate config set shop/prod --secret db.password"""
# The recovery guides show what a member logs when it starts.
RECOVERY = f"""export QUORATE_ELECTION_TIMEOUT=5000; {WITH_SECRET}
member() {{
    local name=$(basename "$(dirname "$2")")
    "$WORK/bin/quorate" "$@" >$name.log 2>&1 & pids[$name]=$!
    until grep -qs 'ready to serve client requests' $name.log || ! kill -0 $!; do sleep 0.1; done
    cat $name.log
}}
quorate token create billing --namespace payments && quorate snapshot save backups/"""
HEALTHY = "'Healthy.*can tolerate one'"
LOST_MAJORITY = f"{RECOVERY}; stop KILL n2 n3; rm -r prod/n[23]/data; expect_verdict 'No quorum' 'Degraded: The recovery' {HEALTHY}"
EXPIRED_HOLD = """member && curl localhost:2379/v1/locks/my-job/claims --json '{"ttl": "2s", "name": "billing-7"}' &&
curl localhost:2379/v1/locks/my-job/claims --json '{"ttl": "10m", "name": "billing-3", "wait": "60s"}'"""
# Provides the upstream etcdctl, a Python installation with grpcio-tools, and the etcd3
# npm package.
GRPC_TOOLS = 'PATH=$TOOLS/etcd-3.5:$TOOLS/python-protoc/bin:$PATH; ln -s "$NODE_PACKAGES"/node_modules/{etcd3,@grpc} node_modules'
SETTINGS = {
    ("docs/clients/grpc.md", "Connect with TLS and an access token"): (f"{GRPC_TOOLS}; {INIT}; start n1", None),
    ("docs/operations/troubleshooting.md", "A job lost its lock"): (EXPIRED_HOLD, None),
    **{("docs/operations/runbooks.md", alert): (INCIDENTS.get(alert, INIT_ONE), None) for alert in ALERTS},
    ("docs/operations/runbooks.md", "Prepare your shell"): (INIT, None),
    ("docs/security/tls.md", "Rotate keys and secrets"): (f"export QUORATE_ELECTION_TIMEOUT=5000; {WITH_SECRET}; echo marlin | quorate config set shop/prod --secret other", None),
    ("docs/operations/troubleshooting.md", "Members have different data"): ("member", None),
    ("docs/operations/troubleshooting.md", "Salvage a single-member cluster"): (f"{INIT_ONE}; stop TERM n1; ln -s prod/n1/data DATA", None),
    ("docs/operations/deploy.md", "Start under systemd"): ("true", None),
    ("docs/operations/deploy.md", "Start manually"): (PRODUCTION, None),
    ("docs/operations/proxies.md", "Set up the proxy"): ("true", None),
    ("docs/security/tokens.md", "Create a token"): (WITH_ROOT, None),
    ("docs/security/rate-limits.md", "Limit the write rate"): (WITH_ROOT, None),
    ("docs/security/authentication.md", "1. Give each service a token"): ("member", None),
    ("docs/security/authentication.md", "Users and roles"): (WITH_ROOT.replace("secret", "PASSWORD"), None),
    ("docs/security/authentication.md", "Change a running client's password"): (WITH_USER.replace("alice", "billing-1"), None),
    ("docs/security/tokens.md", "Revoke access after a leak"): (WITH_USER, None),
    ("docs/security/authentication.md", "Reset the root password"): (WITH_ROOT, None),
    ("docs/security/authentication.md", "With no credentials left"): (f"{WITH_ROOT}; unset QUORATE_USER", None),
    ("docs/config/rollouts.md", "Start a rollout"): (WITH_FOLLOWER, None),
    ("docs/reference/status-reports.md", "Report your status"): (FIRST_RELEASE, None),
    ("docs/config/streaming.md", "Handle outages"): (FIRST_RELEASE, None),
    ("docs/config/streaming.md", "Subscribe to releases"): (FIRST_RELEASE, None),
    ("docs/config/programs.md", "Configuring existing programs"): (FIRST_RELEASE, None),
    ("docs/config/files.md", "Publish from Git"): (f"{WITH_ROOT}; quorate config follow shop/prod --client shop-canary-1 true 2>follow.log & true", None),
    ("docs/reference/etcd.md", "Read a configuration as keys"): (FIRST_RELEASE, None),
    ("docs/config/secrets.md", "Store a secret"): ("true", None),
    ("docs/tutorial.md", "1. Start a server"): ("true", None),
    ("docs/tutorial.md", "8. Survive a server failure"): ("true", None),
    ("docs/install.md", "Start a server"): ("true", None),
    ("docs/operations/backup.md", "Schedule backups"): (INIT_ONE, None),
    ("docs/operations/migration.md", "Migrate from etcd"): (MIGRATION, None),
    ("docs/operations/migration.md", "Mirror a running etcd"): (FROM_ETCD, None),
    ("docs/operations/membership.md", "Add a member"): (RECOVERY, None),
    ("docs/operations/membership.md", "Manage membership manually"): (CLUSTER, MEMBERS),
    ("docs/operations/membership.md", "Remove a member"): (CLUSTER, MEMBERS),
    ("docs/operations/membership.md", "Replace a lost member"): (f"{RECOVERY}; stop KILL n3; expect_verdict 'Degraded: n3 is unreachable' {HEALTHY}", None),
    ("docs/operations/maintenance.md", "Move the leader"): (CLUSTER, MEMBERS),
    ("docs/operations/maintenance.md", "Upgrade"): ("member", None),
    ("docs/operations/recovery.md", "Recover from one member"): (LOST_MAJORITY, None),
    ("docs/operations/backup.md", "Restore a backup"): (f"{RECOVERY}; stop KILL n1 n2 n3; expect_verdict {HEALTHY}", None),
    ("docs/operations/recovery.md", "Raise the revision"): (INIT_ONE, None),
    ("docs/operations/backup.md", "Rehearse a restore"): (RECOVERY, None),
    ("docs/security/tls.md", "Peer TLS"): (CERTIFICATES, None),
    ("docs/security/tls.md", "Client TLS"): (CERTIFICATES, None),
}

# Maps each language to a file name, the command that runs the file, and the code that
# the reader is expected to supply.
PROGRAMS = {
    "python": ("program.py", "python3", "run_job = print"),
    "js": ("program.mjs", "node", "const runJob = console.log;"),
}

# The snippets that are meant to run until they're stopped, each identified by its page
# and a piece of its code. Later snippets on the page don't continue from them.
RUNS_FOREVER = {
    ("docs/recipes/queue.md", "stopped.wait()"),
    ("sdk/python/README.md", "while not stopped.wait(1):"),
    ("sdk/python/README.md", "await stopped.wait()"),
    # A configuration subscription keeps Node.js running.
    ("sdk/typescript/README.md", "await q.config("),
    ("sdk/typescript/README.md", "for (;;)"),
}

# Substring replacements to apply to commands. They take care of placeholders, paths,
# and commands that would otherwise run until they're stopped.
ALONE = "--name n1 --data-dir $(mktemp -d)"
INSTEAD = {
    "n2=10.0.0.2": "n2=10.0.0.1:2381",
    "n3=10.0.0.3": "n3=10.0.0.1:2383",
    "10.0.0.4:2379": "10.0.0.1:2385",
    "n4=10.0.0.4": "n4=10.0.0.1:2385",
    "d1=10.0.1.1": "d1=10.0.0.1:2385",
    "quorate snapshot save --data-dir prod/n1/data": "stop TERM n1; quorate snapshot save --data-dir prod/n1/data",
    "rm -r drill": "stop TERM d1; rm -r drill",
    "backup-to: s3://my-bucket/prod": "backup-to: scheduled",
    "s3://my-bucket/prod": "backups",
    "s3://bucket/prod": "backups",
    "from-etcd OLD:2379 --config-file prod/n1/quorate.yaml": "from-etcd OLD:2379 --config-file prod/n1/quorate.yaml --yes |& stop_etcd_when_asked",
    "/var/lib/etcd": "moved.etcd",
    "quorate user add root": "quorate user add root:PASSWORD",
    # This is the page's example revision. We later replace it with the revision from
    # the real output.
    "quorate compaction RAISED_REVISION": "quorate compaction 12630892652000",
    "quorate user passwd root": "echo NEW_PASSWORD | quorate user passwd root --interactive=false",
    "/var/lib/quorate": "moved",
    "etcdctl --endpoints OLD:2379 make-mirror": "until_stopped etcdctl --endpoints OLD:2379 make-mirror",
    "OLD:2379": "127.0.0.3:2379",
    "NEW:2379": "127.0.0.2:2379",
    "clients.pem": "ca.pem",
    "quorate …": f"quorate {ALONE}",
    "n1=https://127.0.0.1:2380,n2=https://127.0.0.1:2382,n3=https://127.0.0.1:2384": "n1=https://127.0.0.1:2380",
    "curl -f localhost:8008": "retry curl -f localhost:8008",
    "quorate unlock": "curl localhost:2379/v1/locks/my-job/claims --json '{\"ttl\": \"60s\"}' >claim.json; quorate unlock",
    "while true; do quorate queue take": "for _ in 1 2; do quorate queue send emails ann@example.com; quorate queue take",
    "retry emails 0000000000001842": 'retry emails "$(quorate queue send emails.dead ann@example.com)"',
    "quorate queue take emails.dead": "quorate queue send emails.dead ann@example.com; quorate queue take emails.dead",
    "quorate config follow shop/prod ./reload.sh": "until_output quorate config follow shop/prod ./reload.sh",
    "--to /etc/web --check": "--to /etc/web --once --check",
    "/etc/web": "$PWD/web",
    "$(cat deploy.token)": "$(cat deploy.token); until quorate config clients shop/prod | grep -q applied; do sleep 0.1; done",
    "--bake 1m": "--bake 0s",
    "quorate config set shop/prod pool.size=60 --canary": "until_stopped quorate config set shop/prod pool.size=60 --canary",
    # We retry because the command's test write times out if the machine stalls.
    "quorate status": "retry quorate status",
    "cluster-secret >/dev/null": "cluster-secret >/dev/null && restart_all",
    "config-secret-key >/dev/null": "config-secret-key >/dev/null && restart_all",
    "member list": "member list | sort -t, -k3 -r",
    "quorate member promote": "retry quorate member promote",
    # We retry because the leader rejects these commands while a voter is slow to
    # respond.
    "quorate member remove": "retry quorate member remove",
    "quorate move-leader b71f75320dc06a6c": "retry quorate move-leader $(etcdctl endpoint status | awk -F', ' '$5 == \"false\" { print $2; exit }')",
}

# The blocks and commands that we don't run here, keyed by prefix, with the reason for
# each.
NOT_RUN = {
    "cargo run": "the test has built the program",
    "cargo install ": "the test has built the program",
    "pip install dist/": "`make dist-check` installs the packages",
    "tar -xzf dist/": "`make dist-check` unpacks the archives",
    "curl localhost:8080/": "the suite `services` calls the example services",
    "curl -X POST localhost:8080/": "the suite `services` calls the example services",
    "consul ": "there is no Consul here",
    "docker ": "`make deployments` runs the compose file",
    "apt install ": "`make deployments` runs it",
    "install -d -m 700 -o quorate": "`make deployments` runs it",
    "helm ": "`make kubernetes` tests the chart",
    "keycloak=": "`make keycloak` runs it",
    "kubectl ": "there is no Kubernetes here",
    "systemctl ": "systemd does not run here",
    "openapi-generator-cli ": "the suite `generated-long` runs it",
    "openapi-python-client ": "the suite `generated` runs it",
    "npx openapi-typescript ": "the suite `generated` runs it",
    "from quorate_client import AuthenticatedClient": "the suite `generated` runs it",
    "python3 -m venv ": "needs the release files, and the suite `sdk-python` runs the test",
    "npm install DIST/": "needs the release files, and the suite `sdk-node` runs the test",
    "quorate check perf": "writes for a minute",
    "quorate member update": "no member moves here",
    "function follow(apply)": "the suite `sse` runs it",
    "# pip install httpx httpx-sse": "the suite `sse` runs it",
}
