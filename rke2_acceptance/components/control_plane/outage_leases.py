"""Checks that the other nodes still reach the API while one server is stopped.

A kubelet renews its Lease every 10 s, whereas its Node stays Ready for most of a minute without it.
Two readings of a Lease are compared only with each other, so no clock has to be right.
"""

from collections.abc import Sequence
from datetime import datetime
from typing import Final

from rke2_acceptance.cluster.inventory.limits import format_timeout
from rke2_acceptance.cluster.queries.findings import Finding, Findings, Level, split_into_findings
from rke2_acceptance.cluster.queries.kube.kubectl import build_kubectl_get, parse_kubectl_result
from rke2_acceptance.cluster.queries.subjects import Kind, Subject
from rke2_acceptance.cluster.transport.adaptation import DATA_DIR
from rke2_acceptance.common.findings.verdicts import CheckFailedError, InconclusiveError
from rke2_acceptance.common.messages.text import format_first_names
from rke2_acceptance.components.nodes.readiness import parse_lease_renew_times
from rke2_acceptance.drills.advice import adapt_advice
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
lazy from rke2_acceptance.drills.context import DrillContext

MAX_NAMED_NODES: Final = 20


def check_leases_renewed(context: DrillContext, stopped: Node, names: Sequence[str]) -> Findings:
    """Wait until each named node has renewed its Lease, and return a finding if some do not.

    The server must already be down, so that no renewal that it has served can count. If the Leases
    cannot be read, the finding is UNKNOWN, so that the drill still makes its other checks.
    """
    allowance = context.cluster.limits.outage_lease
    baseline: dict[str, datetime | None] = {}

    def read_baseline() -> Findings:
        baseline.update(_read_renewal_times(context, stopped))
        return ()

    def compare_with_baseline() -> Findings:
        current = _read_renewal_times(context, stopped)
        silent = [name for name in names if current.get(name) in {None, baseline.get(name)}]
        return (_build_finding(context.cluster, stopped, silent),) if silent else ()

    try:
        # The first requests can fail while etcd elects a new leader.
        context.wait_until_passes(read_baseline, "the nodes' Leases can be read", within=allowance)
        context.wait_until_passes(
            compare_with_baseline, "every other Ready node has renewed its Lease", within=allowance
        )
    except CheckFailedError as error:
        return tuple(split_into_findings(error))
    except InconclusiveError as error:
        context.raise_if_interrupted()
        return tuple(Finding(reason, level=Level.UNKNOWN) for reason in split_into_findings(error))
    return ()


def _read_renewal_times(context: DrillContext, stopped: Node) -> dict[str, datetime | None]:
    """Return when each node last renewed its Lease, according to an API server that still runs."""
    server = next(node for node in context.cluster.api_servers if node != stopped)
    request = build_kubectl_get(context.cluster, "leases -n kube-node-lease", server.name)
    return parse_kubectl_result(context.client.send([request])[request], parse_lease_renew_times)


def _build_finding(cluster: Cluster, stopped: Node, silent: Sequence[str]) -> Finding:
    """Return the finding about the nodes that did not renew their Leases."""
    leases = "its Lease" if len(silent) == 1 else "their Leases"
    ports = f"{cluster.network.api_port} and {cluster.network.supervisor_port}"
    command = f"sudo grep -iw lease {DATA_DIR}/agent/logs/kubelet.log | tail -n 5"
    return Finding(
        f"{format_first_names(silent, MAX_NAMED_NODES)} did not renew {leases} "
        f"while {stopped.name} was stopped",
        where=", ".join(silent[:MAX_NAMED_NODES]),
        expected=f"expected a renewal within {format_timeout(cluster.limits.outage_lease)}",
        details=[f"the other servers may be unreachable from there on ports {ports}"],
        diagnose=[adapt_advice(cluster, f"on {silent[0]}: {command}")],
        subjects=[Subject(Kind.RKE2, name) for name in silent],
    )
