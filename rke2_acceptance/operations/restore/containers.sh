# Finds and ends containers through runc, which also works after RKE2 has stopped its containerd.
# A container is known by the annotations of its bundle. A tenant's etcd has the same process name.
CONTROL_PLANE="kube-apiserver|kube-controller-manager|kube-scheduler|cloud-controller-manager"
PLATFORM_NAMESPACES="kube-system|calico-system|tigera-operator|kube-flannel|cilium|cilium-system"
PLATFORM_NAMESPACES="$PLATFORM_NAMESPACES|ingress-nginx|traefik|kube-vip|kube-vip-system|metallb-system"
PLATFORM_PODS="kube-proxy|canal|calico|tigera-operator|flannel|kube-flannel|cilium|multus|coredns"
PLATFORM_PODS="$PLATFORM_PODS|node-local-dns|ingress-nginx|traefik|kube-vip|metallb"
PLATFORM_PODS="$PLATFORM_PODS|metrics-server|snapshot-controller"

run_runc() { timeout 30 "$DATA_DIR/bin/runc" --root "$RUNC_ROOT" "$@"; }
# runc fails if a container is deleted while it lists them.
list_bundles() {
    { BUNDLES=$(run_runc list 2>/dev/null) || BUNDLES=$(run_runc list); } &&
        echo "$BUNDLES" | sed -n -E "s/^([^ ]+) +[0-9]+ +(running|paused) +([^ ]+).*/\\1 \\3/p"
}
# Prints `ID TYPE NAMESPACE/POD` for each live container in a namespace of the platform.
list_containers() {
    KEYS="io[.]kubernetes[.]cri[.](container-type|sandbox-name|sandbox-namespace)"
    LIVE=$(list_bundles) && echo "$LIVE" | while read -r CONTAINER BUNDLE; do
        set -- $(grep -soE "\"$KEYS\": ?\"[a-z0-9.-]+\"" "$BUNDLE/config.json" | sort | cut -d '"' -f 4)
        echo "$CONTAINER $1 $3/$2 $#"
    done | sed -n -E "s,^([^ ]+ [^ ]+ ($PLATFORM_NAMESPACES)/[^ ]+) 3\$,\\1,p"
}
# A shim also shows a container that this runc does not know. Status 1 means that there is none.
has_no_containers() {
    pgrep containerd-shim >/dev/null 2>&1
    [ $? = 1 ] && [ -z "$(list_bundles 2>/dev/null)" ]
}
# The first argument is the time limit in seconds. The others are the command.
retry() {
    DEADLINE=$(date -d "+$1 seconds" +%s) || exit
    shift
    IS_LATE=
    until [ "$IS_LATE" ] || "$@"; do
        if [ "$(date +%s)" -lt "$DEADLINE" ]; then sleep 1; else IS_LATE=yes; fi
    done
    [ -z "$IS_LATE" ]
}
have_ended() {
    LIVE=$(list_bundles) && ! echo "$LIVE" | grep -qE "^($(echo "$@" | tr " " "|")) "
}
signal_containers() {
    SIGNAL=$1
    shift
    for CONTAINER in "$@"; do run_runc kill "$CONTAINER" "$SIGNAL" 2>/dev/null; done
}
# The first argument is the seconds until SIGKILL. The others are containers.
end_containers() {
    GRACE_SECONDS=$1
    shift
    signal_containers TERM "$@"
    retry "$GRACE_SECONDS" have_ended "$@" || {
        signal_containers KILL "$@"
        retry 10 have_ended "$@"
    }
}
# The arguments are those seconds and a pattern of components. The kubelet names a static pod after
# its component and its node.
end_static_pods() {
    NAMES="kube-system/($2)-$NODE"
    CONTAINERS=$(list_containers) &&
        end_containers "$1" $(echo "$CONTAINERS" | grep -E " container $NAMES\$" | cut -d " " -f 1)
}
# Manifests, shims, sandboxes and mounts stay, because RKE2's own cleanup needs them.
# An API server with open watches outlasts any short wait, and only etcd has data to write.
end_control_plane() { end_static_pods 10 "$CONTROL_PLANE" && end_static_pods 30 etcd; }

# Cilium's Envoy does not watch the API, and a restart would cut the connections that it carries.
select_platform_containers() {
    grep -E " container [^/]+/(rke2-)?($PLATFORM_PODS)-" | grep -v /cilium-envoy-
}
# Reads lines that end in `NAMESPACE/POD`, and prints their parts of the platform, such as coredns.
list_parts() { sed -n -E "s,^.*/(rke2-)?($PLATFORM_PODS)-.*,\\2,p" | sort -u; }
# Prints `NAMESPACE/POD READY ID...` for each pod of this node. An agent has no other credentials.
list_pod_statuses() {
    TEMPLATE='{range .items[*]}{.metadata.namespace}/{.metadata.name}'
    TEMPLATE=$TEMPLATE' {.status.conditions[?(@.type=="Ready")].status}'
    TEMPLATE=$TEMPLATE' {.status.containerStatuses[*].containerID}'
    TEMPLATE=$TEMPLATE' {.status.initContainerStatuses[*].containerID}{"\n"}{end}'
    "$DATA_DIR/bin/kubectl" --kubeconfig "$DATA_DIR/agent/kubelet.kubeconfig" --request-timeout=10s \
        get pods -A --field-selector "spec.nodeName=$NODE" -o "jsonpath=$TEMPLATE"
}
# The arguments are a pod and the lines of the containers that were ended. The API can still have
# the status from the snapshot, so Ready counts only together with the IDs of the new containers.
is_pod_ready() {
    NEW_IDS=$(echo "$CONTAINERS" | grep " container $1\$" | cut -d " " -f 1)
    [ "$(echo "$NEW_IDS" | grep -c .)" -ge "$(echo "$2" | grep -c " $1\$")" ] &&
        ! echo "$2" | grep -qE "^($(echo $NEW_IDS | tr " " "|")) " &&
        # A static pod runs even if the API has no mirror of it.
        if POD_STATUS=$(echo "$POD_STATUSES" | grep "^$1 "); then
            [ -z "$(for NEW_ID in $NEW_IDS; do
                echo "$POD_STATUS" | grep -q "^[^ ]* True .*://$NEW_ID" || echo "$NEW_ID"
            done)" ]
        fi
}
# The argument has the lines of the containers that were ended. This sets UNREADY_PODS. A pod that
# is not in the snapshot loses its sandbox instead of coming back.
are_pods_ready() {
    UNREADY_PODS=$(echo "$1" | cut -d " " -f 3 | sort -u)
    if CONTAINERS=$(list_containers); then
        UNREADY_PODS=$(for POD in $UNREADY_PODS; do
            if echo "$CONTAINERS" | grep -q " sandbox $POD\$"; then echo "$POD"; fi
        done)
        if [ "$UNREADY_PODS" ] && POD_STATUSES=$(list_pod_statuses); then
            UNREADY_PODS=$(for POD in $UNREADY_PODS; do is_pod_ready "$POD" "$1" || echo "$POD"; done)
        fi
    fi
    [ -z "$UNREADY_PODS" ]
}
