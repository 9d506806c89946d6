"""Faults that take effect only on a later action, such as a stop, save, reset or rejoin."""

from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import datetime
from enum import StrEnum

from rke2_acceptance.lab.api.objects import KubeObject, ObjectStore, has_labels


class SnapshotSaveOutcome(StrEnum):
    """The outcome of `etcd-snapshot save`."""

    SUCCESS = "well"
    SILENT = "silent"
    EMPTY = "empty"
    NO_LINE = "no-line"
    LEARNER = "learner"
    IN_PROGRESS = "in-progress"
    TIMEOUT = "timeout"
    OTHER_NAME = "other-name"
    DAMAGED_DATABASE = "damaged-database"
    COMPRESSED = "compressed"


class ClusterResetOutcome(StrEnum):
    """The outcome of a cluster reset that would otherwise succeed."""

    SUCCESS = "well"
    OLD_WORDING = "old-wording"
    ERRORS_FIRST = "errors-first"
    LOOPS = "loops"
    HANGS = "hangs"
    NO_MESSAGE = "no-message"
    WITHOUT_RESTORE = "without-restore"
    FLAG_IGNORED = "flag-ignored"
    CLEANUP_TIMEOUT = "cleanup-timeout"
    OTHER_TOKEN = "other-token"
    PATH_GONE = "path-gone"
    FILE_EMPTY = "file-empty"
    FILE_TRUNCATED = "file-truncated"
    FILE_DAMAGED = "file-damaged"
    DIES_LATE = "dies-late"
    EMPTIED = "emptied"


class RejoinOutcome(StrEnum):
    """The outcome of restarting a peer whose database was moved aside."""

    SUCCESS = "well"
    STAYS_LEARNER = "stays-learner"
    NO_SERVER_FOUND = "finds-nobody"
    OLD_DATABASE = "old-database"
    SEPARATE_CLUSTER = "own-cluster"
    NEVER_READY = "never-ready"


class RebootOutcome(StrEnum):
    """The outcome of rebooting a node."""

    # The reboot command exits with status 0, but the node does not reboot.
    IGNORED = "ignored"
    # An inhibitor lock, such as that of a running apt, makes the reboot command fail.
    INHIBITED = "inhibited"
    # The node never becomes reachable again.
    NEVER_RETURNS = "gone"
    NOT_READY = "not-ready"
    # The reboot is so fast that the node is never reported NotReady.
    UNNOTICED = "unnoticed"
    # The node registers without its wetopi.io/role label.
    LABEL_LOST = "label-lost"
    # The node's Cilium agent does not become ready.
    AGENT_DOWN = "agent-down"
    TAINT_STAYS = "taint-stays"
    FLAPS = "flaps"


@dataclass(slots=True)
class InjectedFaults:
    """The injected faults that wait for the action that triggers them."""

    # Nodes where `rke2-killall.sh` silently does nothing.
    killall_ignored_nodes: set[str] = field(default_factory=set)
    # Nodes whose keepalived leaves the VIP behind when it stops.
    stale_vip_nodes: set[str] = field(default_factory=set)
    # Nodes where `systemctl stop rke2-server` fails.
    stop_failure_nodes: set[str] = field(default_factory=set)
    # Seconds that `systemctl stop rke2-server` takes on a node.
    stop_seconds: dict[str, float] = field(default_factory=dict)
    # Nodes whose rke2-server never becomes active again.
    start_failure_nodes: set[str] = field(default_factory=set)
    # For each node on which RKE2 never becomes ready, what happens instead when it is started.
    stalled_starts: dict[str, Callable[[], None]] = field(default_factory=dict)
    # The outcome of rejoining the cluster, by node name.
    rejoin_outcomes: dict[str, RejoinOutcome] = field(default_factory=dict)
    # Hosts where one byte of a copied snapshot is corrupted.
    corrupt_copy_hosts: set[str] = field(default_factory=set)
    # Hosts where a copy of another snapshot has the name and size of the next one.
    snapshot_name_clash_hosts: set[str] = field(default_factory=set)
    save_outcome: SnapshotSaveOutcome = SnapshotSaveOutcome.SUCCESS
    reset_outcome: ClusterResetOutcome = ClusterResetOutcome.SUCCESS
    # The name of a pod that exists in the container runtime but not in the API, by node name.
    orphaned_pods: dict[str, str] = field(default_factory=dict)
    # Pods whose containers crash, and pods that stay Terminating forever.
    crashing_pods: list[PodFilter] = field(default_factory=list)
    stuck_terminating_pods: list[PodFilter] = field(default_factory=list)
    # Substrings of the names of images that cannot be pulled.
    unpullable_images: list[str] = field(default_factory=list)
    # Seconds until each of these nodes becomes Ready.
    ready_delay_seconds: dict[str, float] = field(default_factory=dict)
    # Nodes that alternate between Ready and NotReady, with the seconds spent in each state.
    flapping_nodes: dict[str, tuple[float, float]] = field(default_factory=dict)
    # The failure that occurs when a node reboots, by node name.
    reboot_outcomes: dict[str, RebootOutcome] = field(default_factory=dict)
    # Seconds until each of these nodes is reachable after a reboot.
    boot_seconds: dict[str, float] = field(default_factory=dict)
    # Nodes where `kubectl uncordon` reports success but does nothing.
    uncordon_ignored_nodes: set[str] = field(default_factory=set)
    # Nodes that keep their automatic taints after becoming Ready again.
    stuck_taint_nodes: set[str] = field(default_factory=set)
    # Controllers (kind, namespace, name) that do not replace missing pods.
    stalled_controllers: set[tuple[str, str, str]] = field(default_factory=set)
    certificate_days: dict[str, int] = field(default_factory=dict)
    waivers: list[dict[str, str]] = field(default_factory=list)
    # Seconds until NetworkPolicies are enforced. Infinity means that they never are.
    policy_delay: float = 0.0
    # Nodes whose kubelet no longer renews its Lease, and the time of the last renewal.
    stale_leases: dict[str, datetime] = field(default_factory=dict)
    # Nodes whose kubelet reports, but learns of no change to its pods until it is restarted.
    stale_kubelets: set[str] = field(default_factory=set)
    # Servers whose API serves these objects from its cache, until its static pod is ended.
    stale_api_stores: dict[str, ObjectStore] = field(default_factory=dict)
    # Servers that are powered off, and boot once a restore has restarted the platform.
    late_servers: list[str] = field(default_factory=list)
    # Nodes that reach the API through only one server, and the name of that server.
    only_reachable_servers: dict[str, str] = field(default_factory=dict)
    # The lines that rke2-server logs repeatedly after each start, by node name.
    repeated_log_lines: dict[str, list[RepeatedLogLine]] = field(default_factory=dict)

    def should_crash(self, pod: KubeObject) -> bool:
        """Return whether a fault makes the pod's containers crash on every start."""
        return any(pods.matches(pod) for pods in self.crashing_pods)


@dataclass(frozen=True, slots=True)
class PodFilter:
    """Selects the pods that a fault applies to. An empty field matches every pod."""

    namespace: str = ""
    labels: dict[str, str] = field(default_factory=dict)
    node: str = ""

    def matches(self, pod: KubeObject) -> bool:
        """Return whether the pod matches the filter."""
        metadata = pod["metadata"]
        return (
            self.namespace in ("", metadata.get("namespace"))
            and has_labels(pod, self.labels)
            and self.node in ("", pod["spec"].get("nodeName"))
        )


@dataclass(frozen=True, slots=True)
class RepeatedLogLine:
    """A line that a unit logs repeatedly."""

    text: str
    # The number of times to log the line. Zero means that it repeats forever.
    times: int = 1
    # The number of seconds between repetitions.
    interval: float = 0.1
    # The log to write to: `rke2-server` for its journal, or `etcd` for the etcd pod's log.
    unit: str = "rke2-server"
