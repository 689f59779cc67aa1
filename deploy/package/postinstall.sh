#!/bin/sh
# Runs after an installation or an upgrade, for deb and rpm.
set -e

getent group wpd >/dev/null || groupadd --system wpd
getent passwd wpd >/dev/null ||
  useradd --system --gid wpd --home-dir /var/lib/wpd --no-create-home --shell /usr/sbin/nologin --comment "wpd daemon" wpd
[ -e /var/lib/wpd ] || install -d -o wpd -g wpd -m 0750 /var/lib/wpd

# A node is restarted only if it runs. The package never starts one, because the
# first start binds the data directory to the bucket in the configuration.
if [ -d /run/systemd/system ]; then
  systemctl daemon-reload
  if systemctl is-active --quiet wpd.service; then
    # Debian's wrapper obeys the administrator's policy-rc.d.
    "$(command -v deb-systemd-invoke || echo systemctl)" try-restart wpd.service ||
      echo "wpd did not restart: see journalctl -u wpd" >&2
  fi
fi

# dpkg passes "configure" and no previous version on a first installation, and rpm passes 1.
case "$1 ${2:-}" in
"configure " | "1 ") echo "To start wpd, edit /etc/wpd/wpd.yaml and run: systemctl enable --now wpd" ;;
esac
