"""All that a health run asks in its one batch."""

from __future__ import annotations

from itertools import chain
from typing import TYPE_CHECKING, Any, Final

from rke2_acceptance.asking.host.units import Units
from rke2_acceptance.asking.kube.nodes import Nodes
from rke2_acceptance.subjects.cilium.status import CiliumStatus
from rke2_acceptance.subjects.etcd.etcd import Etcd
from rke2_acceptance.subjects.etcd.status import EtcdStatus
from rke2_acceptance.subjects.health.certificates import AUTHORITIES, Certificates
from rke2_acceptance.subjects.health.etcd import Metrics
from rke2_acceptance.subjects.health.nodes import Machines
from rke2_acceptance.subjects.health.objects import Listed, Lists
from rke2_acceptance.subjects.health.snapshots import SnapshotFiles
from rke2_acceptance.subjects.nodes.identity import asked_first
from rke2_acceptance.subjects.nodes.node_heartbeat import NodeHeartbeat
from rke2_acceptance.subjects.pods.rollouts import Rollouts
from rke2_acceptance.subjects.secrets.encryption import Encryption
from rke2_acceptance.subjects.vip.keepalived import ask_facts
from rke2_acceptance.subjects.vip.vip import Vip

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rke2_acceptance.asking.question import Question
    from rke2_acceptance.asking.requests import Request
    from rke2_acceptance.inventory.cluster import Cluster, Node

_OF_NODES: Final[Sequence[Question[Any, [Node], Any]]] = (
    Machines.skew,
    Certificates.leaves,
    Machines.disks,
    Machines.memory,
    Machines.oom_kills,
    Machines.synchronized,
)
_OF_SERVERS: Final[Sequence[Question[Any, [Node], Any]]] = (
    *_OF_NODES,
    Units.keepalived,
    Certificates.served,
    Metrics.of,
)


def questions(cluster: Cluster) -> list[Request]:
    """Those of the checks, and those of the gates whose judgement they use."""
    found: list[Sequence[Request]] = [
        Certificates.of_kubeconfig.requests(cluster),
        asked_first(cluster),
        SnapshotFiles.copies.requests(cluster),
    ]
    for node in cluster.control_planes:
        found += [each.requests(cluster, node) for each in _OF_SERVERS]
        found += [Certificates.authority.requests(cluster, node, name) for name in AUTHORITIES]
        found.append(ask_facts(cluster, node.name))
    found += [each.requests(cluster, node) for node in cluster.workers for each in _OF_NODES]
    of_gates: Sequence[Question[Any, [], Any]] = (
        Etcd.membership,
        EtcdStatus.everywhere,
        Vip.holding,
        Vip.on_workers,
        Nodes.listed,
        Units.rke2_everywhere,
        NodeHeartbeat.of_all,
        Encryption.everywhere,
        CiliumStatus.told,
        Rollouts.cilium,
        Rollouts.csi,
    )
    found += [each.requests(cluster) for each in of_gates]
    found += [Lists.answer.requests(cluster, each) for each in Listed]
    return list(dict.fromkeys(chain(*found)))
