"""Run `cilium status` on the bastion and check its JSON report.

The CLI exits 0 whatever it finds, and 1 only if it could not collect everything. With an agent in
CrashLoopBackOff, v0.19 sometimes cancels its own requests or deadlocks. Each call therefore has a
short timeout and is retried, and the errors in an incomplete report still count.
"""

from __future__ import annotations

from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from rke2_acceptance.components.cilium.agents import list_joined_nodes
from rke2_acceptance.components.cilium.status_report import (
    CiliumStatusReport,
    ReportedProblems,
    iter_error_messages,
    parse_cilium_status,
    separate_collection_errors,
)
from rke2_acceptance.components.pods.placement import check_node_names_registered
from rke2_acceptance.inventory.text import format_count
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries import fields
from rke2_acceptance.queries.findings import Finding, Findings, PermanentFinding, combine_findings
from rke2_acceptance.queries.host import bastion_tools
from rke2_acceptance.queries.kube import kubectl as kube
from rke2_acceptance.queries.query import Observer, Query, Uncached, query
from rke2_acceptance.queries.requests import CommandResult, HostCommand, NoResponse
from rke2_acceptance.queries.results import (
    ParseError,
    Unknown,
    excerpt,
    parse_stdout,
    require_executed,
    stderr_reason,
    value_or_unknown,
)

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.queries.kube.nodes import NodeList
    from rke2_acceptance.queries.requests import Result

AGENT_DAEMONSET: Final = "cilium"
OPERATOR_DEPLOYMENT: Final = "cilium-operator"
RELAY_DEPLOYMENT: Final = "hubble-relay"

_UNHEALTHY_STATES: Final = frozenset({"Warning", "Failure"})
_AGENT_SUBSYSTEMS: Final[tuple[str, ...]] = ("cilium", "kubernetes", "kvstore", "hubble")
_MAX_DETAIL_LINES: Final = 3
_MAX_ATTEMPTS: Final = 3
_TIMEOUT_STATUS: Final = 124  # the exit status of timeout(1)


class CiliumStatus(Observer):
    """The state of Cilium according to its CLI."""

    @query
    def report(self) -> Query[CiliumStatusReport]:
        """Return a report that is complete, or that shows an error in Cilium.

        Raises:
            InconclusiveError: no attempt produced such a report.
        """
        cluster, limits = self.cluster, self.cluster.limits
        command = (
            f"KUBECONFIG={bastion_tools.get_kubeconfig_path(cluster)} timeout "
            f"{limits.cilium_status_call:g} "
            f"{bastion_tools.get_tool_path(cluster, 'cilium')} status -o json --interactive=false"
        )
        limit = limits.cilium_status_call + limits.connect
        request = HostCommand(cluster.bastion.name, command, limit)
        answer = yield request
        for _ in range(_MAX_ATTEMPTS - 1):
            if not self.or_placeholder(partial(self._should_retry, answer), False):
                break
            answer = yield Uncached(request)
        return self._parse_report(answer)

    def _has_timed_out(self, result: Result) -> bool:
        if isinstance(result, NoResponse):
            return result.seconds >= self.cluster.limits.cilium_status_call
        return isinstance(result, CommandResult) and result.rc == _TIMEOUT_STATUS

    def _should_retry(self, result: Result) -> bool:
        """Return whether the CLI deadlocked, or cancelled itself before it found an error."""
        if self._has_timed_out(result):
            return True
        if (
            not isinstance(result, CommandResult)
            or b"context canceled" not in result.stdout + result.stderr
        ):
            return False
        return isinstance(value_or_unknown(partial(self._parse_report, result)), Unknown)

    def _parse_report(self, result: Result) -> CiliumStatusReport:
        cluster, host = self.cluster, self.cluster.bastion.name
        if self._has_timed_out(result):
            seen = (
                f"`cilium status` timed out after "
                f"{cluster.limits.cilium_status_call:g} s (limits.cilium_status_call)"
            )
            rows = [
                f"it was tried {_MAX_ATTEMPTS} times; it can hang while agents are crash-looping"
            ]
            look = "kubectl -n kube-system get pods -l k8s-app=cilium -o wide"
            raise InconclusiveError(Finding(seen, where=host, details=rows, hint=look))
        output = require_executed(result)
        seen = f"`cilium status` exited {output.rc}"
        if not output.rc or output.stdout.strip():
            status = separate_collection_errors(
                parse_stdout(output, parse_cilium_status), failed=bool(output.rc)
            )
            if status.is_complete or any(trouble.errors for _, _, trouble in status.problems):
                return status
            seen += (
                f" and could not collect "
                f"{format_count(len(status.collection_errors or ()), 'part')}"
            )
        rows = [stderr_reason(output)] if output.stderr_text else []
        raise InconclusiveError(
            Finding(seen, where=host, details=rows, hint=format_cilium_status_hint(cluster))
        )


def _list_agent_problems(agent_status: object) -> Iterator[str]:
    """What an agent says is wrong with it. Nothing is decided by it, so nothing is demanded."""
    with suppress(ParseError):
        status = fields.require_object(agent_status, "status")
        parts = [
            (name, kube.get_object_field(status, name))
            for name in _AGENT_SUBSYSTEMS
            if name in status
        ]
        parts.append(
            (
                "health",
                kube.get_object_field(kube.get_object_field(status, "cluster"), "ciliumHealth"),
            )
        )
        for name, part in parts:
            if part.get("state") in _UNHEALTHY_STATES:
                yield f"{name}: {part.get('msg', '')}"
        for row in kube.get_object_list(status, "controllers"):
            last = kube.get_object_field(row, "status")
            if last.get("consecutive-failure-count"):
                yield f"controller {row.get('name', '')}: {last.get('last-failure-msg', '')}"


def check_cilium_status(
    status: CiliumStatusReport, registered: NodeList, cluster: Cluster
) -> Findings:
    """Return a finding for each error, warning, missing component and missing agent."""
    found = (
        *check_no_reported_problems(status, cluster),
        *(finding for _, finding in check_cilium_deployments(status)),
        *_check_agent_count(status, registered, cluster),
    )
    told = RELAY_DEPLOYMENT in (status.pod_state or {}) or RELAY_DEPLOYMENT in (status.errors or {})
    silent = Finding(
        f"`cilium status` says nothing of {RELAY_DEPLOYMENT}",
        hint=format_cilium_status_hint(cluster),
    )
    return combine_findings(found, [] if told else [silent])


def check_agent_on_every_node(status: CiliumStatusReport, cluster: Cluster) -> Findings:
    """Every node of the inventory has an agent, once all have joined."""
    agents, wanted = dict(status.pod_counts).get(AGENT_DAEMONSET), len(cluster.nodes)
    if agents is None or agents.desired >= wanted:
        return ()
    seen = f"Cilium has agents for {agents.desired} of {wanted} nodes: some have not joined"
    return (Finding(seen, hint="kubectl get nodes"),)


def summarize_cilium_status(status: CiliumStatusReport) -> dict[str, Any]:
    """Desired, Ready and Available of each component, for the record."""
    return {
        name: f"{counts.desired} desired, {counts.ready} ready, {counts.available} available"
        for name, counts in status.pod_counts
    }


def format_cilium_status_hint(cluster: Cluster) -> str:
    """How an operator asks the same."""
    return f"on {cluster.bastion.name}: {bastion_tools.build_cilium_command(cluster)} status"


def check_no_reported_problems(status: CiliumStatusReport, cluster: Cluster) -> Iterator[Finding]:
    """Yield a finding for each pod or component of which the CLI reports errors or warnings."""
    for component, pod, trouble in status.problems:
        if trouble.errors or trouble.warnings:
            yield describe_problems(status, component, pod, trouble, cluster)


def describe_problems(
    status: CiliumStatusReport,
    component: str,
    pod: str,
    problems: ReportedProblems,
    cluster: Cluster,
) -> Finding:
    """Return the finding for one entry of `errors`."""
    errors, warnings = problems.errors or [], problems.warnings or []
    whose = excerpt(component if pod == component else f"{component} {pod}")
    says = [*iter_error_messages(errors + warnings)] or [
        *_list_agent_problems((status.cilium_status or {}).get(pod))
    ]
    counts = ((len(errors), "error"), (len(warnings), "warning"))
    seen = f"{whose} has {' and '.join(format_count(*each) for each in counts if each[0])}"
    return Finding(
        seen,
        details=map(excerpt, says[:_MAX_DETAIL_LINES]),
        hint=format_cilium_status_hint(cluster),
    )


def check_cilium_deployments(status: CiliumStatusReport) -> Iterator[tuple[str, Finding]]:
    """Yield the operator and the relay, with a finding, if they are absent or scaled to 0.

    The CLI reports neither as an error.
    """
    disabled = {component for component, _, trouble in status.problems if trouble.disabled}
    for name in (OPERATOR_DEPLOYMENT, RELAY_DEPLOYMENT):
        counts = (status.pod_state or {}).get(name)
        if name == RELAY_DEPLOYMENT and name in disabled:
            values = "`hubble:` in kubernetes/cilium/values.yaml"
            yield (
                name,
                PermanentFinding(
                    f"{RELAY_DEPLOYMENT} is disabled", expected="must be on", hint=values
                ),
            )
        elif name in disabled:
            look = "kubectl -n kube-system get deployments; then run Cilium's playbook again"
            yield name, Finding(f"the Deployment {name} does not exist", hint=look)
        elif counts is not None and not counts.desired:
            look = f"kubectl -n kube-system describe deployment {name}"
            yield (
                name,
                Finding(f"{name} is scaled to 0", expected="must have a Ready pod", hint=look),
            )


def is_uninstalled(status: CiliumStatusReport) -> bool:
    """Return whether the report shows that the agents' DaemonSet does not exist."""
    errors = (
        text for _, _, each in status.problems for text in iter_error_messages(each.errors or ())
    )
    not_found = f'daemonsets.apps "{AGENT_DAEMONSET}" not found' in errors
    return AGENT_DAEMONSET not in (status.pod_state or {}) and (status.is_complete or not_found)


def describe_uninstalled(cluster: Cluster) -> Finding:
    """Return the finding for a cluster without the agents' DaemonSet."""
    helm = (
        f"KUBECONFIG={bastion_tools.get_kubeconfig_path(cluster)} "
        f"{bastion_tools.get_tool_path(cluster, 'helm')}"
    )
    look = f"on {cluster.bastion.name}: {helm} list -A"
    return Finding(f"`cilium status` knows no DaemonSet {AGENT_DAEMONSET}", hint=look)


def _check_agent_count(
    status: CiliumStatusReport, registered: NodeList, cluster: Cluster
) -> Iterator[str]:
    """`Desired` alone follows the DaemonSet, which knows only the nodes that it was shown."""
    if (agents := dict(status.pod_counts).get(AGENT_DAEMONSET)) is None:
        if is_uninstalled(status):
            yield describe_uninstalled(cluster)
        return
    ours = {node.name for node in list_joined_nodes(registered, cluster)}
    yield from check_node_names_registered(cluster.control_planes, ours)
    told = {"Desired": agents.desired, "Ready": agents.ready, "Available": agents.available}
    if wrong := ", ".join(f"{word} {count}" for word, count in told.items() if count != len(ours)):
        rows = [
            f"the inventory has not {excerpt(name)}" for name in sorted(registered.names - ours)
        ]
        differ = f"Cilium: {wrong} agents, but {len(ours)} nodes are registered"
        yield Finding(
            differ, details=rows[:_MAX_DETAIL_LINES], hint=format_cilium_status_hint(cluster)
        )
