"""How long things take in the lab, in seconds: the real ones, scaled down."""

from dataclasses import dataclass


@dataclass(slots=True)
class Delays:
    """The simulated delays, which faults can change. Infinity means never."""

    # Until keepalived considers its check failed (really interval x fall).
    keepalived_fall: float = 0.3
    keepalived_rise: float = 0.15  # keepalived's check script has succeeded often enough
    vip_takeover: float = 0.3  # a backup misses the master's advertisements (really about 3 s)
    # Until a higher priority takes the VIP from a running master (really about 1 s).
    vip_preempt: float = 0.1
    etcd_election: float = 0.1  # etcd is without a leader after the leader died (really about 1 s)
    supervisor_start: float = 0.1  # rke2-server listens on 9345, kubelet and containerd run
    etcd_start: float = 0.1  # the etcd static pod runs
    api_start: float = 0.1  # kube-apiserver runs
    server_ready: float = 0.05  # the unit tells systemd READY=1
    server_restart: float = 0.5  # RestartSec of a server that ended by itself (really 5 s)
    join_retry: float = 0.1  # between two attempts to reach a server that can be joined
    learner_promotion: float = 0.2  # a learner has caught up and becomes a voter (really 2 to 15 s)
    reset_flag_removal: float = 0.5  # a normal start removes the reset-flag (really about 11 s)
    # Until the leader sets the node's EtcdIsVoter condition (really about 15 s).
    voter_condition_update: float = 0.2
    node_monitor_grace: float = 1.0  # a node without kubelet turns Unknown (really 40 s)
    service_account_creation: float = 0.02  # a new namespace has its default service account
    pod_scheduling: float = 0.02  # a pod is bound to a node
    # Until a pod's image is pulled.
    image_pull: float = 0.03
    container_start: float = 0.05  # its containers run and are ready
    # Until the volume of a claim is provisioned.
    volume_provisioning: float = 0.1
    # Until a container that exited is restarted (really 10 s, then longer).
    restart_backoff: float = 0.3
    # Until containers that handle SIGTERM have exited.
    graceful_termination: float = 0.05
    # Until containers that ignore SIGTERM are killed (really the grace period of 30 s).
    forced_termination: float = 0.2
    # Until a controller replaces a missing pod.
    pod_replacement: float = 0.03
    # Between two checks of whether a terminating namespace is empty.
    namespace_purge_interval: float = 0.1
    cni_start: float = 0.3  # a node's Cilium agent runs and the node is Ready
    eviction_retry: float = 0.25  # kubectl tries an eviction that was refused again (really 5 s)
    flap_interval: float = 0.3  # a node that flaps is Ready, or not, for so long (really 3 s)
    # From `reboot` until the host is unreachable.
    shutdown: float = 0.05
    # Until a rebooted host is reachable again (really a minute or two).
    boot: float = 0.7
    lease_renewal: float = 0.5  # between two renewals of a node's Lease (really 10 s)
    connectivity_test: float = 0.01  # one test of a connectivity test (really some 10 s)
    # How long a connectivity test waits for its pods (really 10 min).
    connectivity_pod_timeout: float = 8.0
    cluster_reset: float = 0.4  # a cluster-reset that succeeds (really 3 to 7 s)
    cluster_reset_failure: float = 0.15  # a cluster-reset that fails early (really 1.4 s)
    # Until Argo CD detects that an object differs from Git (really a second or two).
    argocd_drift_detection: float = 0.1
    # Until Argo CD has reverted the drift (really about 5 s).
    argocd_self_heal: float = 0.5
