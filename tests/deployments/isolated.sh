#!/usr/bin/env bash
# The part of run.sh inside its namespaces: isolated.sh WORK [systemd|compose]
# It is their first process, so all machines, mounts and links end with it.
set -euo pipefail
[ $$ = 1 ] || { echo "start run.sh instead" >&2 && exit 2; }
. tests/clients/s3.sh

# These mounts hide the host's systemd, devices and cgroups.
mount -t tmpfs none /run
mount -t sysfs none /sys
mount -t cgroup2 none /sys/fs/cgroup

ip link set lo up
# Without an address of its own, the bridge would change it whenever a machine boots.
ip link add lan address 02:00:00:00:00:01 type bridge
ip address add 10.0.0.254/24 dev lan
ip link set lan up

start_s3 "$1/s3" 10.0.0.254:9000
PYTHONPATH=$PYTHONPATH:$PWD/tests/clients/docs python3 -u tests/deployments/main.py "$@"
