#!/bin/sh
# Stops the member at a removal, but not at an upgrade. Its data, settings and user stay.
set -e
# dpkg passes the action. rpm passes the number of versions that remain.
case $1 in
remove | 0) [ ! -d /run/systemd/system ] || systemctl disable --now quorate ;;
esac
