"""Data for the pages: their files, their settings, and the commands that cannot run here, with the reasons."""

# Files that a page expects, by page.
JOB = {"job.sh": "#!/bin/sh\necho working\n"}
FILES = {
    "docs/configuration.md": {"reload.sh": "#!/bin/sh\ncat\n"},
    "README.md": JOB,
    "docs/locks.md": JOB,
    "docs/queues.md": JOB,
    "docs/recipes.md": JOB,
    "docs/schedules.md": JOB,
    "docs/operations.md": {
        "n4.env": """ETCD_NAME="n4"
ETCD_INITIAL_CLUSTER="n4=http://127.0.0.1:2386,n3=http://127.0.0.1:2384,n2=http://127.0.0.1:2382,n1=http://127.0.0.1:2380"
ETCD_INITIAL_ADVERTISE_PEER_URLS="http://127.0.0.1:2386"
ETCD_INITIAL_CLUSTER_STATE="existing"
"""
    },
}

# Sections that need a setting other than one member: the command that creates it, and its expected output, which has the ids of the page.
ENDPOINTS = "export ETCDCTL_ENDPOINTS=127.0.0.1:2379,127.0.0.1:2381,127.0.0.1:2383"
CLUSTER = f"{ENDPOINTS}; deploy/local/cluster.sh start >cluster.log && etcdctl put greeting hello && etcdctl member list"
MEMBERS = "42b4c95db84f2660, started, n3, …\n9e85cc091d4d15bb, started, n2, …\nb71f75320dc06a6c, started, n1, …"
LOST_MAJORITY = f"""{CLUSTER} && deploy/local/cluster.sh stop n1 n2
until command curl -s 127.0.0.1:2383/health | grep 'NO LEADER'; do sleep 0.1; done"""
# The etcd that ../install.sh installs.
FROM_ETCD = """member; command quorate --data-dir new --listen-client-urls http://127.0.0.2:2379 --listen-peer-urls http://127.0.0.2:2380 2>new.log &
etcd-3.5 --data-dir old --listen-client-urls http://127.0.0.3:2379 --advertise-client-urls http://127.0.0.3:2379 --listen-peer-urls http://127.0.0.3:2380 2>old.log &
until command curl -sf 127.0.0.3:2379/health && command curl -sf 127.0.0.2:2379/health; do kill -0 $! || break; sleep 0.05; done
kill -0 $! || { cat old.log; false; }"""
MIGRATION = f"""{FROM_ETCD}
etcd=$!; stop_etcd_when_asked() {{ while read -r line; do echo "$line"; [[ $line != *"Stop every etcd"* ]] || kill $etcd; done; }}
set -o pipefail; quorate init prod --member n1=10.0.0.1 && etcdctl --endpoints OLD:2379 snapshot save old.snap"""
CERTIFICATES = """openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=n1 -addext subjectAltName=IP:127.0.0.1 \
-keyout n1.key -out n1.pem && cp n1.pem ca.pem"""
# Each member has its own machine on the page. Here they run in the background, and later commands wait for them.
PRODUCTION = """export QUORATE_COMMAND_TIMEOUT=60s QUORATE_DIAL_TIMEOUT=30s QUORATE_ELECTION_TIMEOUT=5000; mkdir backups
member() { "$WORK/bin/quorate" "$@" >>member.log 2>&1 & }
lose_all_disks() { kill -KILL $(jobs -p); wait; rm -r prod/n?/data; }"""
WITH_ROOT = "echo secret >password; member --initial-root-password-file password --bcrypt-cost 4; export QUORATE_USER=root:secret"
OPEN_PORTS = """member --name n1 --listen-client-urls http://0.0.0.0:2379 --listen-peer-urls http://10.0.0.1:2380
for port in client peer; do retry grep "every process that reaches the $port port" member.log; done"""
OPERATIONS = {
    "Starting a cluster": (f"{ENDPOINTS}; deploy/local/cluster.sh start n2 n3", None),
    "Growing": (CLUSTER, MEMBERS),
    "Adding a member": (CLUSTER, MEMBERS),
    "Shrinking": (CLUSTER, MEMBERS),
    "Replacing a member": (CLUSTER, MEMBERS),
    "Moving the leader": (CLUSTER, MEMBERS),
    "A lost majority": (LOST_MAJORITY, MEMBERS),
    "When the data of a majority are lost": (f"{CLUSTER}; deploy/local/cluster.sh stop; ln -s cluster.quorate/n3 DATA", None),
    "TLS between members": (CERTIFICATES, None),
}
SETTINGS = {
    ("docs/production.md", "Production in five commands"): (PRODUCTION, None),
    ("docs/production.md", "Warnings about open ports"): (OPEN_PORTS, None),
    ("README.md", "A cluster"): ("true", None),
    ("docs/tokens.md", "Tokens for services"): (WITH_ROOT, None),
    ("docs/access.md", "Quotas of namespaces"): ("member", None),
    ("docs/locks.md", "Protect what the job writes"): ("member && curl localhost:2379/v1/locks/my-job/claims --json '{\"ttl\": \"60s\"}'", None),
    ("docs/backups.md", "Backups and restores"): ("member && quorate snapshot save backups/ && quorate init prod --member n1=10.0.0.1", None),
    ("docs/migration.md", "With a short pause of writes"): (MIGRATION, None),
    ("docs/migration.md", "While both run"): (FROM_ETCD, None),
    **{("docs/operations.md", section): setting for section, setting in OPERATIONS.items()},
}

# Programs by language: file, command, and the code that a reader adds.
PROGRAMS = {
    "python": ("program.py", "python3", "run_job = print"),
    "js": ("program.mjs", "node", "const runJob = console.log;"),
}

# Parts of commands and their replacements: placeholders, paths, and commands that only end when they are stopped.
ALONE = "--name n1 --data-dir $(mktemp -d)"
INSTEAD = {
    "n2=10.0.0.2": "n2=10.0.0.1:2381",
    "n3=10.0.0.3": "n3=10.0.0.1:2383",
    "10.0.0.4:2379": "10.0.0.1:2385",
    "n4=10.0.0.4": "n4=10.0.0.1:2385",
    "quorate snapshot restore s3://my-bucket/prod": "lose_all_disks; quorate snapshot restore backups",
    "s3://my-bucket/prod": "backups",
    "s3://bucket/prod": "backups",
    "from-etcd OLD:2379 --config-file prod/n1/quorate.yaml": "from-etcd OLD:2379 --config-file prod/n1/quorate.yaml --yes |& stop_etcd_when_asked",
    "/var/lib/etcd": "moved.etcd",
    "$EDITOR": "touch",
    "etcdctl user add root": "etcdctl user add root:PASSWORD",
    "quorate user passwd root": "echo NEW_PASSWORD | quorate user passwd root --interactive=false",
    "/var/lib/quorate": "moved",
    "etcdctl --endpoints OLD:2379 make-mirror": "until_stopped etcdctl --endpoints OLD:2379 make-mirror",
    "OLD:2379": "127.0.0.3:2379",
    "NEW:2379": "127.0.0.2:2379",
    "clients.pem": "ca.pem",
    "quorate …": f"quorate {ALONE}",
    "n1=https://127.0.0.1:2380,n2=https://127.0.0.1:2382,n3=https://127.0.0.1:2384": "n1=https://127.0.0.1:2380",
    "quorate watch": "until_stopped quorate watch",
    "quorate unlock": "curl localhost:2379/v1/locks/my-job/claims --json '{\"ttl\": \"60s\"}' >claim.json; quorate unlock",
    "quorate queue take emails.dead": "quorate queue send emails.dead ann@example.com; quorate queue take emails.dead",
    "quorate config follow": "until_stopped quorate config follow",
    "quorate config publish shop/prod --steps canary=yes,10": "until_stopped quorate config publish shop/prod --steps canary=yes,10",
    "node examples": "until_stopped node examples",
    "examples/curl/watch_sse.sh": "until_stopped examples/curl/watch_sse.sh",
    "sleep 20": "true",
    "etcdctl member list": "etcdctl member list | sort -t, -k3 -r",
    "etcdctl member promote b401cad4bf803041": """deploy/local/cluster.sh stop n3; rm -r cluster.quorate/n3
ETCD_INITIAL_CLUSTER_STATE=existing deploy/local/cluster.sh start n3 >cluster.log; etcdctl member promote b401cad4bf803041""",
    "etcdctl member promote": "retry etcdctl member promote",
    "etcdctl move-leader b71f75320dc06a6c": "etcdctl move-leader $(etcdctl endpoint status | awk -F', ' '$5 == \"false\" { print $2; exit }')",
}

# Beginnings of blocks and commands that do not run here, with the reasons.
NOT_RUN = {
    "from openfeature": "needs OpenFeature's provider",
    "import { OpenFeature }": "needs OpenFeature's provider",
    "cargo run": "the test has built the program",
    "curl localhost:8080/": "the suite `services` calls the example services",
    "curl -X POST localhost:8080/": "the suite `services` calls the example services",
    "curl -L -O $RELEASES": "there is no release yet",
    "consul ": "there is no Consul here",
    "docker ": "there is no image yet",
    "make dist": "takes most of an hour",
    "apt install ": "installs a system package",
    "helm ": "`make kubernetes` tests the chart",
    "kubectl ": "there is no Kubernetes here",
    "systemctl ": "systemd does not run here",
    "quorate check perf": "writes for a minute",
    "etcdctl member update": "no member moves here",
    "const { url }": "runs in a browser",
}
