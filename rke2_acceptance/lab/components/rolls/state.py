"""What rolls have done to the cluster, and the faults that wait for one of their steps."""

from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path

from rke2_acceptance.lab.components.rolls.history import History
lazy from rke2_acceptance.lab.api.objects import KubeObject
lazy from rke2_acceptance.lab.components.etcd.etcd import EtcdMember


@dataclass(slots=True)
class RollState:
    """The lab's side of a roll. In the names of nodes, an empty string stands for every node."""

    history: History = field(default_factory=History)
    roll_id: str = ""
    # The node that the operator began to change most recently.
    current_node: str = ""
    # The nodes that the operator has changed in this roll.
    changed_nodes: set[str] = field(default_factory=set)
    # Each function gets the name of a changed node, and returns whether it has taken effect.
    pending_effects: list[Callable[[str], bool]] = field(default_factory=list)
    # The workstation's directory for copies of snapshots, if there is no other host for them.
    workstation_snapshots: Path | None = None
    # Nodes that the operator does not restart.
    skipped_restarts: set[str] = field(default_factory=set)
    # The version that the operator installs instead of the target, by node name.
    wrong_versions: dict[str, str] = field(default_factory=dict)
    # The additional seconds that RKE2 takes to restart, by node name.
    restart_seconds: dict[str, float] = field(default_factory=dict)
    # What goes wrong with the operator's snapshot, by step.
    snapshot_outcomes: dict[str, str] = field(default_factory=dict)
    # Charts whose installation keeps failing after an upgrade.
    failing_charts: set[str] = field(default_factory=set)
    # The labels of `apiserver_requested_deprecated_apis`, with the node that reports them.
    deprecated_apis: list[tuple[str, str]] = field(default_factory=list)
    servers_change_together: bool = False
    agent_goes_first: bool = False
    # For how long the bastion is down while a node is checked, or None if it stays up.
    bastion_reboot_seconds: float | None = None
    rollout_seconds: float | None = None


@dataclass(slots=True)
class MaintenanceState:
    """The results of maintenance. Most fields are by node name."""

    # How often a node's certificates were replaced.
    certificate_generations: Counter[str] = field(default_factory=Counter)
    # The generation that a node's service serves, by node name and port.
    served_generations: Counter[tuple[str, int]] = field(default_factory=Counter)
    # The roll in which a node's certificates were last renewed.
    renewed_in_roll: dict[str, str] = field(default_factory=dict)
    # The key with which the Secrets in etcd are encrypted, if it was ever rotated.
    encryption_key: str = ""
    previous_encryption_key: str = ""
    # The roll in which the key was last rotated, and the server that did it.
    key_rotated_in_roll: str | None = None
    key_rotated_on: str = ""
    # The objects that went with a deleted Node, and come back when the node registers again.
    removed_objects: dict[str, list[KubeObject]] = field(default_factory=dict)
    removed_members: dict[str, EtcdMember] = field(default_factory=dict)
    rebuild_counts: Counter[str] = field(default_factory=Counter)
    rebuilt_in_roll: dict[str, str] = field(default_factory=dict)
    # The hosts that were rebuilt, and on which RKE2 has not started yet.
    wiped_hosts: set[str] = field(default_factory=set)
    # Each function gets the name of a rebuilt host.
    rebuild_effects: list[Callable[[str], None]] = field(default_factory=list)
    # The server on which the operator rotates the key. None means that the operator forgets it.
    rotating_server: str | None = ""
    reencryption_hangs: bool = False
    # Whether the operator adds `secrets-encryption: true` before a key rotation.
    declares_encryption: bool = True


@dataclass(slots=True)
class UpgradeControllerState:
    """Whether the controller runs, and the faults that wait for its jobs."""

    is_running: bool = False
    failing_nodes: set[str] = field(default_factory=set)
    hanging_nodes: set[str] = field(default_factory=set)
    # The version that the operator writes into the Plans instead of the target.
    wrong_version: str = ""
