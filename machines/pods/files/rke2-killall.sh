#!/bin/sh
# Stands in for RKE2's script. It stops the units, kills every container, and removes the pods'
# mounts, the overlay, the rules of kube-proxy and the manifests. It exits 0 even if a part fails.
if [ "$(id -u)" -ne 0 ]; then
    echo "rke2-killall.sh: must be run as root" >&2
    exit 1
fi
RKE2_DATA_DIR=${RKE2_DATA_DIR:-/var/lib/rancher/rke2}

list_with_descendants() {
    for process; do
        echo "$process"
        list_with_descendants $(pgrep --parent "$process")
    done
}

# The suite reads the calls of this function to decide whether the script is safe to run.
do_unmount_and_remove() {
    MOUNTS=$(cut -d ' ' -f 2 /proc/self/mounts | grep "^$1" | sort -r)
    [ -n "$MOUNTS" ] || return 0
    umount $MOUNTS && rm -rf --one-file-system $MOUNTS
}

systemctl stop rke2-server.service rke2-agent.service
shims=$(pgrep --full "^$RKE2_DATA_DIR/data/[^/]*/bin/containerd-shim")
list_with_descendants $shims | xargs -r kill -KILL
do_unmount_and_remove /run/k3s
do_unmount_and_remove /var/lib/kubelet/pods
do_unmount_and_remove /run/netns/cni-
ip link delete flannel.1
iptables-save | grep -vE 'KUBE-|CNI-' | iptables-restore
manifests=$RKE2_DATA_DIR/agent/pod-manifests
for component in etcd kube-apiserver kube-controller-manager kube-scheduler kube-proxy; do
    rm -f "$manifests/$component.yaml"
done
exit 0
