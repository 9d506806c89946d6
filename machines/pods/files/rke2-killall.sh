#!/bin/sh
# As RKE2's own script: stops the units, then kills every container, and removes the manifests.
[ "$(id -u)" -eq 0 ] || exec sudo "$0" "$@"
systemctl stop rke2-server.service rke2-agent.service
shims=$(pgrep --delimiter , containerd-shim)
if [ -n "$shims" ]; then
    pkill -KILL --parent "$shims"
    pkill -KILL containerd-shim
fi
rm -f /var/lib/rancher/rke2/agent/pod-manifests/*.yaml
