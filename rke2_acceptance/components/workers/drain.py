"""How a `kubectl drain` that goes on by itself has ended, by its unit and its own words (W-1)."""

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
from rke2_acceptance.queries.findings import Finding, Findings
from rke2_acceptance.queries.query import Observer, Query, by_request, query
from rke2_acceptance.queries.results import excerpt

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from rke2_acceptance.components.pods.budgets import Budget
    from rke2_acceptance.inventory.cluster import Node
    from rke2_acceptance.queries.kube.pod import Pod

_MAX_TEXT_LENGTH: Final = 160
_BLOCKED_BY_BUDGET_PATTERN = re.compile(
    r'error when evicting pods/"(?P<name>[^"]+)" -n "(?P<namespace>[^"]+)"[^:]*: '
    r"(?:Cannot evict pod as it would violate the pod's disruption budget"
    # That is a 500, at which the drain ends at once.
    r"|This pod has more than one PodDisruptionBudget)"
)
_EVICTION_REFUSED_PATTERN = re.compile(r"\bcannot delete (?:[\w-]+ )*Pods\b.*: .+", re.IGNORECASE)
_TIMED_OUT_PATTERN = re.compile(r"global timeout reached|drain did not complete within")
# kubectl goes on from these, or only lists what it has said.
_PROGRESS_LINE_PATTERN = re.compile(
    r"\(will retry after|^There are pending|^(?:pod|node)/|^ \S|^evicting |^W"
)


@dataclass(frozen=True, slots=True)
class DrainRun:
    """One drain: where kubectl runs, its transient unit, and what it has printed so far."""

    host: str
    unit: TransientUnit
    lines: tuple[str, ...]


class Drains(Observer):
    """The drains of this suite."""

    @query
    def for_unit(self, node: Node, unit_name: str) -> Query[DrainRun]:
        """The drain that runs on that node under that unit's name, without suffix."""
        unit, show = (
            f"{unit_name}.service",
            build_transient_unit_request(self.cluster, node.name, unit_name),
        )
        log = self.command_on(node.name, f"sudo -n journalctl -u {unit} -o json --all --no-pager")
        answers = yield by_request([show, log])
        entries = read_journal(answers, log, unit)
        texts = [
            entry.text or "(a line too long to be shown)" for entry in entries if entry.is_from_unit
        ]
        lines = [line for text in texts for line in text.splitlines() if line.strip()]
        return DrainRun(node.name, read_transient_unit(answers, show, unit_name), tuple(lines))


def check_drain_succeeded(
    run: DrainRun, node: Node, remaining_pods: Sequence[Pod], budgets: Sequence[Budget]
) -> Findings:
    """The drain has ended well; else which of the pods `remaining_pods` kept it, and by which budgets.

    Its limit is over if it has not ended. What is no pod's fault decides nothing: no unit, a
    signal, an API that kubectl could not ask.
    """
    unit = run.unit
    if unit.progress is UnitProgress.DONE:
        return ()
    if unit.progress is UnitProgress.ABSENT:
        seen = f"{run.host} has lost the drain of {node.name}: was it restarted?"
        raise InconclusiveError(Finding(seen, where=run.host, hint=f"on {run.host}: uptime"))
    ended = unit.progress is UnitProgress.FAILED
    over = not ended or any(map(_TIMED_OUT_PATTERN.search, run.lines))
    found = list(_list_drain_blockers(run, node, remaining_pods, budgets, timed_out=over))
    how = f"ended with exit status {unit.status} ({unit.result})"
    telling = [line for line in run.lines if not _PROGRESS_LINE_PATTERN.search(line)] or run.lines
    end = Finding(
        f"the drain of {node.name} {how if ended else 'has not ended within its limit'}",
        where=node.name,
        hint=f"on {run.host}: sudo journalctl -u {unit.name}",
        details=[f"its last words: {excerpt(line)}" for line in telling[-1:]],
    )
    if ended and (unit.result != "exit-code" or not (found or over)):
        raise InconclusiveError(Finding(end, expected="not because of a pod"))
    return (*found, end)


def _list_drain_blockers(
    run: DrainRun,
    node: Node,
    remaining_pods: Sequence[Pod],
    budgets: Sequence[Budget],
    *,
    timed_out: bool,
) -> Iterator[str]:
    """Pods that the same budget holds, what kubectl refuses at all, and pods that are too slow."""
    held = {
        (m["namespace"], m["name"])
        for line in run.lines
        for m in _BLOCKED_BY_BUDGET_PATTERN.finditer(line)
    }
    because: dict[str, list[Pod]] = {}
    for pod in remaining_pods:
        if (pod.namespace, pod.name) in held:
            because.setdefault(_describe_blocking_budgets(pod, budgets), []).append(pod)
    look = "change budget or replicas with their owner: kubectl get pdb -A"
    for why, pods in because.items():
        seen = f"a disruption budget keeps pods on {node.name}"
        yield Finding(seen, where=node.name, hint=look, details=[why, format_pod_names(pods)])
    refusals = filter(None, map(_EVICTION_REFUSED_PATTERN.search, run.lines))
    for words in dict.fromkeys(e[0].removesuffix(", continuing command...") for e in refusals):
        look = f"kubectl get pods -A --field-selector spec.nodeName={node.name}"
        yield Finding(
            "kubectl refuses to evict pods", where=node.name, details=[excerpt(words)], hint=look
        )
    if timed_out and (
        slow := [pod for pod in remaining_pods if (pod.namespace, pod.name) not in held]
    ):
        yield build_not_evicted_finding(slow, node)


def _describe_blocking_budgets(pod: Pod, budgets: Sequence[Budget]) -> str:
    mine = [each for each in budgets if each.covers(pod)]
    names = ", ".join(sanitize(str(each), _MAX_TEXT_LENGTH) for each in mine)
    if len(mine) > 1:
        return f"several PodDisruptionBudgets cover it ({names}): the API evicts no such pod"
    if not mine:
        return "no PodDisruptionBudget covers it now"
    (budget,) = mine
    counts = f"{budget.healthy} of {budget.expected} pods healthy, {budget.desired} must stay so"
    return f"PodDisruptionBudget {names} allows {budget.allowed} disruptions ({counts})"
