"""Runs `cilium status` on the bastion, and parses and checks its JSON report.

The CLI exits 0 whatever it finds, and 1 only if it could not collect everything. With an agent in
CrashLoopBackOff, v0.19 sometimes cancels its own requests or deadlocks. Each call therefore has a
short timeout and is retried, and the errors in an incomplete report still count.
"""

import re
import shlex
from collections.abc import Iterable, Iterator
from contextlib import suppress
from functools import partial
from typing import Any, Final

from msgspec import structs

from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.cluster.queries import commands, json_models
from rke2_acceptance.cluster.queries.finding_catalog import get_repair
from rke2_acceptance.cluster.queries.findings import (
    Diagnose,
    Finding,
    Findings,
    Hint,
    PermanentFinding,
    combine_findings,
)
from rke2_acceptance.cluster.queries.identities import identify, identify_pod
from rke2_acceptance.cluster.queries.json_models import JsonModel, as_json
from rke2_acceptance.cluster.queries.kube import kubectl as kube
from rke2_acceptance.cluster.queries.kube import objects
from rke2_acceptance.cluster.queries.kube.pods import parse_selected_pods
from rke2_acceptance.cluster.queries.query import Observer, Query, Uncached, query
from rke2_acceptance.cluster.queries.requests import CommandResult, HostCommand, NoResponse
from rke2_acceptance.cluster.queries.results import (
    ParseError,
    Unknown,
    excerpt,
    parse_stdout,
    require_executed,
    stderr_reason,
    value_or_unknown,
)
from rke2_acceptance.cluster.queries.subjects import Kind, Subject
from rke2_acceptance.common.findings.causes import Cause
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.messages.incidentals import mask_counters
from rke2_acceptance.common.messages.text import format_count, sanitize
from rke2_acceptance.components.cilium.agents import list_joined_nodes
from rke2_acceptance.components.pods.placement import check_node_names_registered
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.cluster.queries.kube.nodes import NodeList
lazy from rke2_acceptance.cluster.queries.requests import Result

_REQUEST_FAILED: Final = re.compile(
    r'context canceled|deadline exceeded|(?:Get|Post) "http|dial tcp|Unauthorized|forbidden'
    r"|provide credentials|rate limiter|etcdserver:|the server (?:is|was|has)|\bEOF\b"
)
"""Errors that are about the CLI's own requests to the API, and say nothing about Cilium."""
_APPENDED_LOG: Final = re.compile(r"(?<=\d): [^\n]*\blevel=.*", re.DOTALL)
"""The piece of a crashed agent's log that follows its exit code. It begins and ends in mid-line."""

AGENT_DAEMONSET: Final = "cilium"
OPERATOR_DEPLOYMENT: Final = "cilium-operator"
RELAY_DEPLOYMENT: Final = "hubble-relay"

_UNHEALTHY_STATES: Final = frozenset({"Warning", "Failure"})
_AGENT_SUBSYSTEMS: Final[tuple[str, ...]] = ("cilium", "kubernetes", "kvstore", "hubble")
_MAX_DETAIL_LINES: Final = 3
_MAX_ATTEMPTS: Final = 3
_TIMEOUT_STATUS: Final = 124  # the exit status of timeout(1)


class PodCounts(JsonModel, frozen=True, rename="pascal"):
    """The pod counts that a DaemonSet or Deployment reports."""

    desired: int
    ready: int
    available: int


class ReportedProblems(JsonModel, frozen=True, rename="pascal"):
    """The errors and warnings that the CLI reports for one pod or for a whole component."""

    errors: list[Any] | None = None
    warnings: list[Any] | None = None
    disabled: bool = False


class CiliumStatusReport(JsonModel, frozen=True, rename="lower"):
    """The report by component, with `errors` also by pod. Empty maps are null or missing."""

    errors: dict[str, dict[str, ReportedProblems] | None] | None
    pod_state: dict[str, PodCounts] | None = None
    cilium_status: dict[str, Any] | None = None
    cilium_endpoints: dict[str, Any] | None = None
    collection_errors: list[Any] | None = None
    phase_count: dict[str, dict[str, int] | None] | None = None
    pod_identities: dict[str, str] | None = None  # by name; the suite adds these

    @property
    def is_complete(self) -> bool:
        """Return whether the CLI collected everything that it requested."""
        return not self.collection_errors

    @property
    def problems(self) -> list[tuple[str, str, ReportedProblems]]:
        """Return each entry of `errors` as (component, pod, problems).

        An entry for a whole component has the component's name in place of the pod's.
        """
        by_component = (self.errors or {}).items()
        return [(name, *entry) for name, pods in by_component for entry in (pods or {}).items()]

    @property
    def pod_counts(self) -> list[tuple[str, PodCounts]]:
        """Return each component's name with its pod counts."""
        return list((self.pod_state or {}).items())


parse_cilium_status = as_json(CiliumStatusReport)
"""Parse the output of `cilium status -o json` (cilium-cli v0.19)."""


def _separate_collection_errors(status: CiliumStatusReport, *, failed: bool) -> CiliumStatusReport:
    """Move the CLI's own failed requests from `errors` to `collection_errors`."""
    uncollected = list(status.collection_errors or ([{}] if failed else []))
    incomplete, errors = bool(uncollected), dict[str, Any]()
    for component, pod, problems in status.problems:
        cilium_errors: list[Any] = []
        for error in problems.errors or ():
            # Further lines are the agent's own log.
            text = "".join(iter_error_messages([error])).partition("\n")[0]
            if incomplete and (not text or _REQUEST_FAILED.search(text)):
                continue
            (uncollected if "context canceled" in text else cilium_errors).append(error)
        errors.setdefault(component, {})[pod] = structs.replace(problems, errors=cilium_errors)
    return structs.replace(status, errors=errors, collection_errors=uncollected)


def _exclude_replaced_pods(status: CiliumStatusReport) -> CiliumStatusReport:
    """Remove the errors about failed pods that have been replaced, such as evicted ones.

    The CLI reports an error for every Failed pod, often without a text. If a fully available
    workload has as many pods with errors as Failed pods, they are therefore the same pods.
    """
    errors = dict(status.errors or {})
    for component, counts in status.pod_counts:
        by_pod = errors.get(component) or {}
        phases = (status.phase_count or {}).get(component) or {}
        pods = {pod for pod, problems in by_pod.items() if pod != component and problems.errors}
        is_available = counts.desired == counts.ready == counts.available
        if pods and is_available and len(pods) == phases.get("Failed"):
            errors[component] = {pod: by_pod[pod] for pod in by_pod if pod not in pods}
    return structs.replace(status, errors=errors)


def iter_error_messages(errors: Iterable[Any]) -> Iterator[str]:
    """Yield the text of each error. Older CLIs print most errors as `{}`, without one."""
    for error in errors:
        match error:
            case str(text) | {"ErrStatus": {"message": str(text)}}:
                yield text


class CiliumStatus(Observer):
    """Queries for the state of Cilium according to its CLI."""

    @query
    def report(self) -> Query[CiliumStatusReport]:
        """Return a report that is complete, or that shows an error in Cilium.

        Raises:
            InconclusiveError: no attempt produced such a report.
        """
        cluster, limits = self.cluster, self.cluster.limits
        command = (
            f"KUBECONFIG={commands.get_kubeconfig_path(cluster)} timeout "
            f"{limits.cilium_status_call:g} "
            f"{commands.get_tool_path(cluster, 'cilium')} status -o json --interactive=false"
        )
        timeout = limits.cilium_status_call + limits.connect
        request = HostCommand(cluster.admin_host, command, timeout)
        result = yield request
        for _ in range(_MAX_ATTEMPTS - 1):
            if not self.or_placeholder(partial(self._should_retry, result), False):
                break
            result = yield Uncached(request)
        status = self._parse_report(result)
        affected = {
            component
            for component, pod, problems in status.problems
            if pod != component and (problems.errors or problems.warnings)
        }
        # The report does not name the node of a DaemonSet's pod, which identifies its successor.
        identities: dict[str, str] = {}
        for daemonset in sorted(affected & {AGENT_DAEMONSET, "cilium-envoy"}):
            listing = yield objects.build_list_request(
                cluster,
                "/api/v1/namespaces/kube-system/pods",
                label_selector=f"k8s-app={daemonset}",
            )
            with suppress(InconclusiveError):
                pods = objects.parse_response(listing, parse_selected_pods).pods
                identities |= {pod.name: identify_pod(pod) for pod in pods}
        return structs.replace(status, pod_identities=identities or None)

    def _has_timed_out(self, result: Result) -> bool:
        """Return whether the `cilium status` command timed out."""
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
        """Parse the result, or raise `InconclusiveError` if it contains no usable report."""
        cluster, host = self.cluster, self.cluster.admin_host
        if self._has_timed_out(result):
            message = (
                f"`cilium status` timed out after "
                f"{cluster.limits.cilium_status_call:g} s (limits.cilium_status_call)"
            )
            details = [
                f"it was tried {_MAX_ATTEMPTS} times; it can hang while agents are crash-looping"
            ]
            hint = "kubectl -n kube-system get pods -l k8s-app=cilium -o wide"
            raise InconclusiveError(
                Finding(message, where=host, details=details, hint=Diagnose(hint))
            )
        output = require_executed(result)
        message = f"`cilium status` exited {output.rc}"
        if not output.rc or output.stdout.strip():
            status = _separate_collection_errors(
                parse_stdout(output, parse_cilium_status), failed=bool(output.rc)
            )
            status = _exclude_replaced_pods(status)
            if status.is_complete or any(problems.errors for _, _, problems in status.problems):
                return status
            message += (
                f" and could not collect "
                f"{format_count(len(status.collection_errors or ()), 'part')}"
            )
        details = [stderr_reason(output)] if output.stderr_text else []
        raise InconclusiveError(
            Finding(message, where=host, details=details, hint=format_cilium_status_hint(cluster))
        )


def _list_agent_problems(agent_status: object) -> Iterator[str]:
    """Yield the unhealthy subsystems and failing controllers in an agent's own status.

    They only add detail to a finding, so a status that cannot be parsed is ignored.
    """
    with suppress(ParseError):
        status = json_models.require_object(agent_status, "status")
        subsystems = [
            (name, kube.get_object_field(status, name))
            for name in _AGENT_SUBSYSTEMS
            if name in status
        ]
        subsystems.append(
            (
                "health",
                kube.get_object_field(kube.get_object_field(status, "cluster"), "ciliumHealth"),
            )
        )
        for name, subsystem in subsystems:
            if subsystem.get("state") in _UNHEALTHY_STATES:
                yield f"{name}: {subsystem.get('msg', '')}"
        for controller in kube.get_object_list(status, "controllers"):
            controller_status = kube.get_object_field(controller, "status")
            if controller_status.get("consecutive-failure-count"):
                yield (
                    f"controller {controller.get('name', '')}: "
                    f"{controller_status.get('last-failure-msg', '')}"
                )


def check_cilium_status(
    status: CiliumStatusReport, registered: NodeList, cluster: Cluster
) -> Findings:
    """Return a finding for each error, warning, missing component and missing agent."""
    findings = (
        *check_no_reported_problems(status, cluster),
        *(
            finding
            if isinstance(finding, PermanentFinding)
            else Finding(finding, symptom_of=[name], may_be_effect=True)
            for name, finding in check_cilium_deployments(status, cluster)
        ),
        *_check_agent_count(status, registered, cluster),
    )
    reports_relay = RELAY_DEPLOYMENT in (status.pod_state or {}) or RELAY_DEPLOYMENT in (
        status.errors or {}
    )
    not_reported = Finding(
        f"`cilium status` does not mention {RELAY_DEPLOYMENT}",
        hint=format_cilium_status_hint(cluster),
    )
    return combine_findings(
        findings, [not_reported] if cluster.has(Part.HUBBLE) and not reports_relay else []
    )


def check_agent_on_every_node(status: CiliumStatusReport, cluster: Cluster) -> Findings:
    """Return a finding if the DaemonSet wants fewer agents than the inventory has nodes."""
    agents, node_count = dict(status.pod_counts).get(AGENT_DAEMONSET), len(cluster.nodes)
    if agents is None or agents.desired >= node_count:
        return ()
    message = f"Cilium has agents for {agents.desired} of {node_count} nodes in the inventory"
    return (Finding(message, hint=Diagnose("kubectl get nodes")),)


def summarize_cilium_status(status: CiliumStatusReport) -> dict[str, Any]:
    """Return each component's desired, ready and available pod counts, for the apply log."""
    return {
        name: f"{counts.desired} desired, {counts.ready} ready, {counts.available} available"
        for name, counts in status.pod_counts
    }


def format_cilium_status_hint(cluster: Cluster) -> Hint:
    """Return a hint to run `cilium status` on the bastion."""
    return Diagnose(f"on {cluster.admin_host}: {commands.build_cilium_command(cluster)} status")


def check_no_reported_problems(status: CiliumStatusReport, cluster: Cluster) -> Iterator[Finding]:
    """Yield a finding for each pod or component of which the CLI reports errors or warnings."""
    for component, pod, problems in status.problems:
        if problems.errors or problems.warnings:
            finding = describe_problems(status, component, pod, problems, cluster)
            # The causes have the names of the workloads. Each agent is a cause of its own.
            is_about_agent = component == AGENT_DAEMONSET and pod != component
            cause = Cause.CILIUM_AGENT.on(pod) if is_about_agent else component
            yield Finding(finding, symptom_of=[cause], may_be_effect=True)


def describe_problems(
    status: CiliumStatusReport,
    component: str,
    pod: str,
    problems: ReportedProblems,
    cluster: Cluster,
) -> Finding:
    """Return the finding for one error that `cilium status` reports."""
    errors, warnings = problems.errors or [], problems.warnings or []
    subject = excerpt(component if pod == component else f"{component} {pod}")
    messages = [*iter_error_messages(errors + warnings)] or [
        *_list_agent_problems((status.cilium_status or {}).get(pod))
    ]
    counts = ((len(errors), "error"), (len(warnings), "warning"))
    message = f"{subject} has {' and '.join(format_count(*count) for count in counts if count[0])}"
    hint = format_cilium_status_hint(cluster)
    kind = Kind.WORKLOAD if pod == component else Kind.POD
    if pod != component:
        # The status has already been quoted, and it does not name the pod's node.
        hint = Diagnose(f"kubectl -n kube-system describe pod {shlex.quote(sanitize(pod, 253))}")
    name = (status.pod_identities or {}).get(pod, pod)
    # Further lines of an error are the agent's own log.
    faults = [mask_counters(text.partition("\n")[0].replace(pod, name)) for text in messages]
    faults += [noun for count, noun in counts for _ in range(count)]
    finding = Finding(
        message,
        details=[excerpt(_APPENDED_LOG.sub("", text)) for text in messages[:_MAX_DETAIL_LINES]],
        hint=hint,
        subjects=[Subject(kind, f"kube-system/{pod}")],
    )
    return identify(finding, faults, summary=f"`cilium status` reports {name}")


def check_cilium_deployments(
    status: CiliumStatusReport, cluster: Cluster
) -> Iterator[tuple[str, Finding]]:
    """Yield the operator and the relay, with a finding, if they are absent or scaled to 0.

    The CLI reports neither as an error. The relay is expected only in a cluster with Hubble.
    """
    disabled = {component for component, _, problems in status.problems if problems.disabled}
    is_runbook = cluster.has(Part.RUNBOOK_SITE)
    relay = [RELAY_DEPLOYMENT] if cluster.has(Part.HUBBLE) else []
    for name in (OPERATOR_DEPLOYMENT, *relay):
        counts = (status.pod_state or {}).get(name)
        if name == RELAY_DEPLOYMENT and name in disabled:
            values = "kubernetes/cilium/values.yaml" if is_runbook else "Cilium's Helm values"
            values_hint = Hint(f"check `hubble:` in {values}")
            yield (
                name,
                PermanentFinding(
                    f"{RELAY_DEPLOYMENT} is disabled",
                    expected="expected it to be enabled",
                    hint=values_hint,
                    may_be_effect=is_uninstalled(status),
                ),
            )
        elif name in disabled:
            hint = get_repair("H25.missing")
            yield name, Finding(f"the Deployment {name} does not exist", hint=hint)
        elif counts is not None and not counts.desired:
            describe = f"kubectl -n kube-system describe deployment {name}"
            yield (
                name,
                Finding(
                    f"{name} is scaled to 0",
                    expected="expected a Ready pod",
                    diagnose=[describe],
                    fix=[get_repair("H25.missing")],
                ),
            )


def is_uninstalled(status: CiliumStatusReport) -> bool:
    """Return whether the report shows that the agents' DaemonSet does not exist."""
    errors = (
        text
        for _, _, problems in status.problems
        for text in iter_error_messages(problems.errors or ())
    )
    not_found = f'daemonsets.apps "{AGENT_DAEMONSET}" not found' in errors
    return AGENT_DAEMONSET not in (status.pod_state or {}) and (status.is_complete or not_found)


def describe_uninstalled(cluster: Cluster) -> Finding:
    """Return the finding for a cluster without the agents' DaemonSet."""
    helm = (
        f"KUBECONFIG={commands.get_kubeconfig_path(cluster)} "
        f"{commands.get_tool_path(cluster, 'helm')}"
    )
    hint = f"on {cluster.admin_host}: {helm} list -A"
    if not cluster.has(Part.RUNBOOK_SITE):
        hint = "kubectl get daemonsets,helmcharts -A"
    return Finding(
        f"`cilium status` finds no DaemonSet {AGENT_DAEMONSET}",
        hint=Diagnose(hint),
        may_be_effect=True,
    )


def _check_agent_count(
    status: CiliumStatusReport, registered: NodeList, cluster: Cluster
) -> Iterator[Finding]:
    """Yield findings unless there is one ready agent for each registered inventory node.

    The DaemonSet's `Desired` count is not enough, because it covers only the nodes that the
    DaemonSet can be scheduled on.
    """
    if (agents := dict(status.pod_counts).get(AGENT_DAEMONSET)) is None:
        if is_uninstalled(status):
            yield describe_uninstalled(cluster)
        return
    joined_names = {node.name for node in list_joined_nodes(registered, cluster)}
    yield from check_node_names_registered(cluster.control_planes, joined_names)
    counts = {"Desired": agents.desired, "Ready": agents.ready, "Available": agents.available}
    if mismatches := ", ".join(
        f"{label} {count}" for label, count in counts.items() if count != len(joined_names)
    ):
        details = [
            f"{excerpt(name)} is not in the inventory"
            for name in sorted(registered.names - joined_names)
        ]
        message = f"Cilium: {mismatches} agents, but {len(joined_names)} nodes are registered"
        yield Finding(
            message,
            details=details[:_MAX_DETAIL_LINES],
            identity=[message, *details],
            hint=format_cilium_status_hint(cluster),
            symptom_of=[] if details else [Cause.CILIUM_AGENT],
            may_be_effect=True,
            subjects=[Subject(Kind.WORKLOAD, f"kube-system/{AGENT_DAEMONSET}")],
        )
