"""What goes wrong only when something is changed: stops, saves, resets, rejoins."""

from __future__ import annotations

from dataclasses import dataclass, field
from enum import StrEnum

from rke2_acceptance.lab.api.objects import KubeObject, has_labels


class SnapshotSaveOutcome(StrEnum):
    """What becomes of `etcd-snapshot save`."""

    SUCCESS = "well"
    SILENT = "silent"
    EMPTY = "empty"
    NO_LINE = "no-line"
    LEARNER = "learner"
    IN_PROGRESS = "in-progress"
    TIMEOUT = "timeout"
    OTHER_NAME = "other-name"
    COMPRESSED = "compressed"


class ClusterResetOutcome(StrEnum):
    """What becomes of a cluster-reset that would succeed."""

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
    """How a peer comes up whose database was moved aside."""

    SUCCESS = "well"
    STAYS_LEARNER = "stays-learner"
    NO_SERVER_FOUND = "finds-nobody"
    OLD_DATABASE = "old-database"
    SEPARATE_CLUSTER = "own-cluster"
    NEVER_READY = "never-ready"


class RebootOutcome(StrEnum):
    """What becomes of a machine that is told to restart."""

    IGNORED = "ignored"  # the command's rc is 0, and nothing happens
    NEVER_RETURNS = "gone"  # it never comes back
    NOT_READY = "not-ready"
    UNNOTICED = "unnoticed"  # its node never reads NotReady, so fast it is
    LABEL_LOST = "label-lost"  # its node registers without wetopi.io/role
    AGENT_DOWN = "agent-down"  # its Cilium agent does not become ready
    TAINT_STAYS = "taint-stays"
    FLAPS = "flaps"


@dataclass(slots=True)
class InjectedFaults:
    """What waits to go wrong."""

    # Nodes whose `rke2-killall.sh` ends nothing and says nothing.
    killall_ignored_nodes: set[str] = field(default_factory=set)
    # Nodes whose keepalived leaves the VIP behind when it stops.
    stale_vip_nodes: set[str] = field(default_factory=set)
    # Nodes where `systemctl stop rke2-server` ends with an error.
    stop_failure_nodes: set[str] = field(default_factory=set)
    # Seconds that `systemctl stop rke2-server` takes on a node.
    stop_seconds: dict[str, float] = field(default_factory=dict)
    # Nodes whose rke2-server never becomes active again.
    start_failure_nodes: set[str] = field(default_factory=set)
    rejoin_outcomes: dict[str, RejoinOutcome] = field(default_factory=dict)  # per node
    # Hosts on which a byte of a copied snapshot gets lost.
    corrupt_copy_hosts: set[str] = field(default_factory=set)
    # Hosts where a copy of another snapshot has the name and size of the next one.
    snapshot_name_clash_hosts: set[str] = field(default_factory=set)
    save_outcome: SnapshotSaveOutcome = SnapshotSaveOutcome.SUCCESS
    reset_outcome: ClusterResetOutcome = ClusterResetOutcome.SUCCESS
    # Per node, a pod that only the container runtime knows.
    orphaned_pods: dict[str, str] = field(default_factory=dict)
    # Pods whose containers crash, and pods that never go once deleted.
    crashing_pods: list[PodFilter] = field(default_factory=list)
    stuck_terminating_pods: list[PodFilter] = field(default_factory=list)
    # Parts of names of images that no registry has.
    unpullable_images: list[str] = field(default_factory=list)
    # Nodes that become Ready only after so many seconds.
    ready_delay_seconds: dict[str, float] = field(default_factory=dict)
    # Nodes that are Ready and NotReady in turn, and for how many seconds each.
    flapping_nodes: dict[str, tuple[float, float]] = field(default_factory=dict)
    # Per node, what goes wrong when it restarts.
    reboot_outcomes: dict[str, RebootOutcome] = field(default_factory=dict)
    # Per node, seconds until a machine that restarts answers again.
    boot_seconds: dict[str, float] = field(default_factory=dict)
    # Nodes that `kubectl uncordon` leaves as they are, and says nothing.
    uncordon_ignored_nodes: set[str] = field(default_factory=set)
    # Nodes whose taints of the controllers stay when they are Ready again.
    stuck_taint_nodes: set[str] = field(default_factory=set)
    # Controllers (kind, namespace, name) that make up for nothing.
    stalled_controllers: set[tuple[str, str, str]] = field(default_factory=set)
    certificate_days: dict[str, int] = field(default_factory=dict)
    waivers: list[dict[str, str]] = field(default_factory=list)
    policy_delay: float = 0.0  # seconds until NetworkPolicies are enforced; infinity is never
    # Nodes whose kubelet no longer renews its Lease, and for how many seconds.
    stale_leases: dict[str, float] = field(default_factory=dict)
    # Per node, what rke2-server writes after each start: text and how often.
    repeated_log_lines: dict[str, list[RepeatedLogLine]] = field(default_factory=dict)

    def should_crash(self, pod: KubeObject) -> bool:
        """Whether the pod's containers crash as often as they are started."""
        return any(pods.matches(pod) for pods in self.crashing_pods)


@dataclass(frozen=True, slots=True)
class PodFilter:
    """Pods that a fault is about; what is empty does not matter."""

    namespace: str = ""
    labels: dict[str, str] = field(default_factory=dict)
    node: str = ""

    def matches(self, pod: KubeObject) -> bool:
        """Whether the pod is one of them."""
        metadata = pod["metadata"]
        return (
            self.namespace in ("", metadata.get("namespace"))
            and has_labels(pod, self.labels)
            and self.node in ("", pod["spec"].get("nodeName"))
        )


@dataclass(frozen=True, slots=True)
class RepeatedLogLine:
    """A line that a unit writes again and again."""

    text: str
    times: int = 1  # how often; 0 is for ever
    interval: float = 0.1  # seconds between two
    unit: str = "rke2-server"  # `rke2-server` for its journal, `etcd` for the etcd pod's log
