"""What the lab knows about the current roll, and the faults that wait for one of its steps."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from rke2_acceptance.lab.components.rolls.history import History

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path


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
