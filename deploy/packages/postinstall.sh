#!/bin/sh
# Creates the user of the service. It restarts no member: an upgrade of all machines at once must
# not cost the quorum.
set -e
getent passwd quorate >/dev/null ||
    useradd --system --user-group --no-create-home --shell /usr/sbin/nologin quorate
# systemd creates this folder at the first start, but a restore on a new machine comes before that.
[ -e /var/lib/quorate ] || install -d -m 700 -o quorate -g quorate /var/lib/quorate
[ ! -d /run/systemd/system ] || systemctl daemon-reload
