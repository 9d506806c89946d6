#!/bin/sh
# Stands in for RKE2's installer: it replaces the binary and killall, reloads systemd and restarts
# nothing. It fails before any change if the release is not available.
set -eu
release=/usr/local/lib/machines-lab/releases/$INSTALL_RKE2_VERSION
install --mode=0755 "$release/rke2" /usr/local/bin/rke2.new
mv /usr/local/bin/rke2.new /usr/local/bin/rke2
install --mode=0755 /usr/local/lib/machines-lab/rke2-killall.sh /usr/local/bin
systemctl daemon-reload
