#!/bin/sh
# Runs after a removal, a purge or an upgrade. The data stays, because it may be the only
# copy of acknowledged entries. So does the user, whose id would otherwise pass to another.
set -e

if [ -d /run/systemd/system ]; then systemctl daemon-reload; fi

case "$1" in
remove | purge | 0) [ ! -d /var/lib/wpd ] || echo "The data in /var/lib/wpd and the user wpd were kept." ;;
esac
