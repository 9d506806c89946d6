#!/bin/sh
# Stands in for RKE2's installer: it replaces the binary, reloads systemd and restarts nothing.
set -eu
release=/usr/local/lib/machines-lab/releases/$INSTALL_RKE2_VERSION
install --mode=0755 "$release/rke2" /usr/local/bin/rke2.new
mv /usr/local/bin/rke2.new /usr/local/bin/rke2
systemctl daemon-reload
