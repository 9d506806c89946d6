"""Evaluation of a background `kubectl drain` from its systemd unit and output (W-1)."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from rke2_acceptance.components.nodes.journal import read_journal
from rke2_acceptance.components.workers.evicted_pods import (
    build_not_evicted_finding,
    format_pod_names,
)
from rke2_acceptance.drills.units import (
    TransientUnit,
    UnitProgress,
    build_transient_unit_request,
    read_transient_unit,
)
from rke2_acceptance.inventory.text import sanitize
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Diagnose, Finding, Findings
from rke2_acceptance.queries.query import Observer, Query, by_request, query
from rke2_acceptance.queries.results import excerpt

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from rke2_acceptance.inventory.cluster import Node
    from rke2_acceptance.queries.kube.pod import Pod
    from rke2_acceptance.queries.kube.workloads import Budget

_MAX_TEXT_LENGTH: Final = 160
_BLOCKED_BY_BUDGET_PATTERN = re.compile(
    r'error when evicting pods/"(?P<name>[^"]+)" -n "(?P<namespace>[^"]+)"[^:]*: '
    r"(?:Cannot evict pod as it would violate the pod's disruption budget"
    # This is an HTTP 500, which makes the drain exit immediately.
    r"|This pod has more than one PodDisruptionBudget)"
)
_EVICTION_REFUSED_PATTERN = re.compile(r"\bcannot delete (?:[\w-]+ )*Pods\b.*: .+", re.IGNORECASE)
_TIMED_OUT_PATTERN = re.compile(r"global timeout reached|drain did not complete within")
# These lines report progress or repeat earlier output, so they do not explain a failure.
_PROGRESS_LINE_PATTERN = re.compile(
    r"\(will retry after|^There are pending|^(?:pod|node)/|^ \S|^evicting |^W"
)


@dataclass(frozen=True, slots=True)
class DrainRun:
    """One drain: the host that runs kubectl, its transient unit, and its output so far."""

    host: str
    unit: TransientUnit
    lines: tuple[str, ...]


class Drains(Observer):
    """Queries of the drains that this suite started."""

    @query
    def for_unit(self, node: Node, unit_name: str) -> Query[DrainRun]:
        """Return the state and output of the drain in the unit, named without its suffix."""
        unit, show = (
            f"{unit_name}.service",
            build_transient_unit_request(self.cluster, node.name, unit_name),
        )
        log = self.command_on(node.name, f"sudo -n journalctl -u {unit} -o json --all --no-pager")
        results = yield by_request([show, log])
        entries = read_journal(results, log, unit)
        texts = [
            entry.text or "(a line too long to be shown)" for entry in entries if entry.is_from_unit
        ]
        lines = [line for text in texts for line in text.splitlines() if line.strip()]
        return DrainRun(node.name, read_transient_unit(results, show, unit_name), tuple(lines))


def check_drain_succeeded(
    run: DrainRun, node: Node, remaining_pods: Sequence[Pod], budgets: Sequence[Budget]
) -> Findings:
    """Return findings unless the drain succeeded, naming the pods and budgets that blocked it.

    A drain that is still running counts as timed out.

    Raises:
        InconclusiveError: No pod is to blame, because the unit is missing, a signal killed it, or
            kubectl could not reach the API.
    """
    unit = run.unit
    if unit.progress is UnitProgress.DONE:
        return ()
    if unit.progress is UnitProgress.ABSENT:
        observed = (
            f"the unit that drains {node.name} is missing on {run.host}: was the host rebooted?"
        )
        raise InconclusiveError(
            Finding(observed, where=run.host, hint=Diagnose(f"on {run.host}: uptime"))
        )
    failed = unit.progress is UnitProgress.FAILED
    timed_out = not failed or any(map(_TIMED_OUT_PATTERN.search, run.lines))
    blockers = list(_list_drain_blockers(run, node, remaining_pods, budgets, timed_out=timed_out))
    exit_description = f"exited with status {unit.status} ({unit.result})"
    error_lines = [
        line for line in run.lines if not _PROGRESS_LINE_PATTERN.search(line)
    ] or run.lines
    summary = Finding(
        f"the drain of {node.name} {exit_description if failed else 'timed out'}",
        where=node.name,
        hint=Diagnose(f"on {run.host}: sudo journalctl -u {unit.name}"),
        details=[f"last output: {excerpt(line)}" for line in error_lines[-1:]],
    )
    if failed and (unit.result != "exit-code" or not (blockers or timed_out)):
        raise InconclusiveError(Finding(summary, expected="not because of a pod"))
    return (*blockers, summary)


def _list_drain_blockers(
    run: DrainRun,
    node: Node,
    remaining_pods: Sequence[Pod],
    budgets: Sequence[Budget],
    *,
    timed_out: bool,
) -> Iterator[str]:
    """Yield findings for pods blocked by a budget, refused by kubectl, or too slow to stop.

    Pods that the same budget blocks share one finding.
    """
    blocked = {
        (match["namespace"], match["name"])
        for line in run.lines
        for match in _BLOCKED_BY_BUDGET_PATTERN.finditer(line)
    }
    pods_by_reason: dict[str, list[Pod]] = {}
    for pod in remaining_pods:
        if (pod.namespace, pod.name) in blocked:
            pods_by_reason.setdefault(_describe_blocking_budgets(pod, budgets), []).append(pod)
    hint = Diagnose("ask the owner to change the budget or the replicas: kubectl get pdb -A")
    for reason, pods in pods_by_reason.items():
        observed = f"a disruption budget blocks evictions from {node.name}"
        yield Finding(
            observed, where=node.name, hint=hint, details=[reason, format_pod_names(pods)]
        )
    refusals = filter(None, map(_EVICTION_REFUSED_PATTERN.search, run.lines))
    for message in dict.fromkeys(
        match[0].removesuffix(", continuing command...") for match in refusals
    ):
        hint = Diagnose(f"kubectl get pods -A --field-selector spec.nodeName={node.name}")
        yield Finding(
            "kubectl refuses to evict pods", where=node.name, details=[excerpt(message)], hint=hint
        )
    if timed_out and (
        slow := [pod for pod in remaining_pods if (pod.namespace, pod.name) not in blocked]
    ):
        yield build_not_evicted_finding(slow, node)


def _describe_blocking_budgets(pod: Pod, budgets: Sequence[Budget]) -> str:
    """Describe the PodDisruptionBudgets that cover the pod and why they block its eviction."""
    labels = {label.key: label.value for label in pod.labels}
    covering = [budget for budget in budgets if budget.covers(pod.namespace, labels)]
    names = ", ".join(sanitize(str(budget), _MAX_TEXT_LENGTH) for budget in covering)
    if len(covering) > 1:
        return f"several PodDisruptionBudgets cover it ({names}): the API evicts no such pod"
    if not covering:
        return "no PodDisruptionBudget covers it now"
    (budget,) = covering
    allowed = budget.status.disruptions_allowed
    return f"PodDisruptionBudget {names} allows {allowed} disruptions ({budget.format_counts()})"
