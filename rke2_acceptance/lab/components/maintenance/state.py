"""What maintenance has done to the cluster, and the faults that wait for one of its actions."""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Callable

    from rke2_acceptance.lab.api.objects import KubeObject
    from rke2_acceptance.lab.components.etcd.etcd import EtcdMember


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
