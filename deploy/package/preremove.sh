#!/bin/sh
# Runs before a removal, where dpkg passes "remove" and rpm passes 0, and before an upgrade.
set -e

case "$1" in
remove | 0)
  if [ -d /run/systemd/system ]; then systemctl stop 'wpd-pg@*.service' wpd.service; fi
  if command -v systemctl >/dev/null; then systemctl disable --quiet wpd-pg@.service wpd.service; fi
  ;;
esac
