"""A planned disruption, and the questions that are asked about it."""

from collections.abc import Callable, Collection, Generator, Iterable, Sequence
from dataclasses import KW_ONLY, dataclass
from enum import StrEnum
from typing import Any

from rke2_acceptance.cluster.inventory.cluster import Node, Role
from rke2_acceptance.components.nodes.start_rules.each_node import check_nodes
from rke2_acceptance.drills.health import DisruptionKind
lazy from rke2_acceptance.cluster.queries.findings import Finding, Findings
lazy from rke2_acceptance.cluster.queries.query import Query
lazy from rke2_acceptance.procedures.rolls.version import Rke2Version


class Question(StrEnum):
    """What is measured before a node goes down. If a roll has a gate for it, that is its value."""

    WAY_IN = "the suite's way in"
    KILLALL = "the killall script"
    QUORUM = "next.quorum"
    OUTAGE = "next.outage"
    API = "next.api"
    VIP = "next.vip"
    DATASTORE = "the datastore"
    CONFIGURATION = "next.configuration"
    PREREQUISITES = "next.prerequisites"
    REJOIN = "next.rejoin"
    SAME_VERSION = "next.same-version"
    VOLUMES = "next.volumes"
    PORTS = "the servers' ports"
    OTHER_AGENTS = "the other agents"
    LAST_AGENT = "next.nodes"
    MOUNTS = "mounted volumes"

    @property
    def reported_as(self) -> Question:
        """Return the question whose id stands for this one in messages and in `--accept`."""
        others = {Question.DATASTORE: Question.CONFIGURATION, Question.PORTS: Question.REJOIN}
        return others.get(self, self)


@dataclass(frozen=True, slots=True)
class Disruption:
    """Nodes that are about to go down, and what the caller knows about them.

    Attributes:
        nodes: The nodes. The questions about the remaining servers need exactly one.
        kind: How they go down.
        may_be_broken: Whether the node is being repaired or replaced, and may be down already.
        is_resumed: Whether a comparison with the API may be left out if the API is down.
        skipped: The names of the nodes that may be switched off at any time.
        target: The version with which the nodes will start, if they are being upgraded.
        versions: The versions that the binary may have. The default is the running version.
        can_read_secrets: False while a rotated key keeps some servers from reading Secrets.
        has_kubeconfig: False if the kubeconfig that the inventory names may not exist yet.
        probes_all_agents: Whether every agent tests its connections before a server goes down.
        is_unknown_accepted: Returns whether the operator accepts that a node cannot be checked.
        list_hosts_behind: Returns the hosts whose SSH connection passes through the named node.
        record_observed: Receives a sentence about what was read, and the question that read it.
    """

    nodes: Sequence[Node]
    kind: DisruptionKind
    _: KW_ONLY
    may_be_broken: bool = False
    is_resumed: bool = False
    skipped: Collection[str] = ()
    target: Rke2Version | None = None
    versions: Sequence[str] = ()
    can_read_secrets: bool = True
    has_kubeconfig: bool = True
    probes_all_agents: bool = True
    is_unknown_accepted: Callable[[str, Finding], bool] = lambda _name, _finding: False
    list_hosts_behind: Callable[[str], Iterable[str]] = lambda _name: ()
    record_observed: Callable[[str, Question], None] = lambda _sentence, _question: None

    @property
    def node(self) -> Node:
        """Return the only node."""
        (node,) = self.nodes
        return node

    @property
    def has_server(self) -> bool:
        """Return whether a server goes down."""
        return any(node.role is Role.CONTROL_PLANE for node in self.nodes)

    @property
    def will_reboot(self) -> bool:
        """Return whether the hosts go down, and not only RKE2."""
        return self.kind in {DisruptionKind.REBOOT, DisruptionKind.REBOOT_IN_UNDO}

    def check_each_node(self, check: Callable[[Node], Generator[Any, Any]]) -> Query[Findings]:
        """Run a check on the nodes, and report each problem once with all its nodes."""
        return check_nodes(self.nodes, check, self.is_unknown_accepted)
