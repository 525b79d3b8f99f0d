#!/bin/sh
# Creates the user of the service. It restarts no member: an upgrade of all machines at once must
# not cost the quorum.
set -e
getent passwd quorate >/dev/null ||
    useradd --system --user-group --no-create-home --shell /usr/sbin/nologin quorate
[ ! -d /run/systemd/system ] || systemctl daemon-reload
