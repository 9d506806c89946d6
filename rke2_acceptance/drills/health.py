"""Checks the cluster's health before and after a drill. The session supplies the checks."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from enum import Enum, auto
from typing import Any, NoReturn, Protocol

from rke2_acceptance.cluster.queries.findings import Findings, format_findings, require_no_findings
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.drills.step import build_display_fields
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
lazy from rke2_acceptance.cluster.inventory.parts import Part
lazy from rke2_acceptance.cluster.queries.requests import Client
lazy from rke2_acceptance.drills.node_return import NodeState

type _ReadStates = Callable[[Cluster, Client, Sequence[Node]], dict[Node, NodeState]]


class DisruptionKind(Enum):
    """How a node goes down."""

    STOP = auto()
    """RKE2 is stopped or restarted, while its containers keep running."""
    KILLALL = auto()
    """RKE2 is stopped, and `rke2-killall.sh` ends its containers."""
    DRAIN = auto()
    REBOOT = auto()
    RESET = auto()
    """All servers are stopped, and etcd is reset to one member."""
    RESTART_IN_UNDO = auto()
    """The fault leaves RKE2 running, but its undo restarts it."""
    REBOOT_IN_UNDO = auto()
    STOP_KEEPALIVED = auto()
    """RKE2 keeps running, but the server can no longer hold the VIP."""

    @property
    def stops_rke2(self) -> bool:
        """Return whether RKE2 stops, and so has to start again."""
        return self not in {DisruptionKind.DRAIN, DisruptionKind.STOP_KEEPALIVED}

    @property
    def is_in_undo(self) -> bool:
        """Return whether the node goes down in a drill's undo, and not in its fault."""
        return self in {DisruptionKind.RESTART_IN_UNDO, DisruptionKind.REBOOT_IN_UNDO}


class _Context(Protocol):
    """The part of a drill's context that `require_healthy` uses."""

    @property
    def clear_cache(self) -> Callable[[], None]:
        """Return the function that discards cached query results."""
        ...

    @property
    def log(self) -> Callable[..., bool]:
        """Return the function that writes a drill step to the apply log."""
        ...

    def evaluate(self, check: Callable[[], Findings]) -> Findings:
        """Run the check once and return its findings."""
        ...


def _raise_not_configured(*_arguments: object) -> NoReturn:
    """Raise InconclusiveError because the drill has no health check."""
    raise InconclusiveError("no health check is configured for this drill")


@dataclass(frozen=True, slots=True)
class HealthChecks:
    """The component checks that the drill engine needs but must not import.

    Attributes:
        check_health: Returns findings unless the servers are healthy.
        check_only_control_planes: Returns findings if the cluster has more than its control plane.
        check_no_restore_guard: Returns findings if the node has the guard of a restore.
        check_killall: Returns findings if the node's `rke2-killall.sh` could delete RKE2's data.
        check_disruption: Takes a drill's context, and returns findings if the nodes must not go
            down in this way or would not return.
        read_states: Returns the state of every server and of the given agents.
        read_service_states: Returns the same, but only for RKE2, the API server and etcd.
    """

    check_health: Callable[[Cluster, Client], Findings] = _raise_not_configured
    check_only_control_planes: Callable[[Cluster, Client], Findings] = _raise_not_configured
    check_no_restore_guard: Callable[[Cluster, Client, Node], Findings] = _raise_not_configured
    check_killall: Callable[[Cluster, Client, Node], Findings] = _raise_not_configured
    check_disruption: Callable[[Any, Sequence[Node], DisruptionKind], Findings] = (
        _raise_not_configured
    )
    read_states: _ReadStates = _raise_not_configured
    read_service_states: _ReadStates = _raise_not_configured


def require_healthy(
    context: _Context,
    check: Callable[[], Findings],
    when: str,
    description: str,
    missing_parts: Sequence[Part] = (),
) -> None:
    """Check the cluster's health with fresh queries, and log the result.

    Args:
        context: The drill's context.
        check: Returns the findings that make the cluster unhealthy.
        when: Either `before` or `after`.
        description: What follows that word in the message, such as `the drill`.
        missing_parts: The parts that the check leaves out, because the cluster lacks them.

    Raises:
        CheckFailedError: The cluster is unhealthy.
        InconclusiveError: Its health could not be determined.
    """
    context.clear_cache()
    findings = context.evaluate(check)
    fields: dict[str, object] = {}
    if missing_parts:
        names = " and no ".join(part.description for part in missing_parts)
        fields["left_out"] = message = f"left out of the health check: this cluster has no {names}"
        fields |= build_display_fields(message if when == "before" else "", "NOTE")
    state = "failed" if findings else "done"
    context.log(f"health {when}", state=state, why=format_findings(findings), **fields)
    suffix = ", so it was not started" if when == "before" else ""
    require_no_findings(findings, f"the cluster is unhealthy {when} {description}{suffix}")
