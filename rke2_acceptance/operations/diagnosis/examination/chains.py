"""Follows a failed subject to the end of its chain of causes, and explains what is there.

A chain continues to another object only if the API or that object's own log shows that it has
failed too.
"""

import re
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from typing import Final

import msgspec

from rke2_acceptance.cluster.queries.findings import Finding, Fix, Level
from rke2_acceptance.cluster.queries.known_causes import load_known_lines, normalize_line
from rke2_acceptance.cluster.queries.results import ParseError
from rke2_acceptance.common.findings.repairs import Effect, Precondition
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.messages.text import sanitize
from rke2_acceptance.operations.diagnosis.commands import adapt_commands
from rke2_acceptance.operations.diagnosis.examination import (
    component_steps,
    node_steps,
    pod_steps,
    storage_steps,
    workload_steps,
)
from rke2_acceptance.operations.diagnosis.examination.advice import (
    find_general_cause,
    interpret_line,
)
from rke2_acceptance.operations.diagnosis.examination.object_reader import is_platform_namespace
from rke2_acceptance.operations.diagnosis.examination.other_end import list_mentioned_nodes
from rke2_acceptance.operations.diagnosis.examination.steps import Quote, Step, follow_lookup
from rke2_acceptance.operations.diagnosis.examination.subjects import (
    Kind,
    Subject,
    list_subjects,
)
from rke2_acceptance.operations.diagnosis.repair_filter import filter_findings
from rke2_acceptance.records.applylog.explanations import Explanation
lazy from rke2_acceptance.cluster.inventory.cluster import Node
lazy from rke2_acceptance.operations.diagnosis.examination.object_reader import ObjectReader

MAX_SUBJECTS: Final = 50
"""The most findings of one check or gate whose subjects are examined."""
_MAX_VISITS: Final = 40
"""The most subjects that are visited in the search for one chain."""
_MAX_TEXT_LENGTH: Final = 800
_EXAMINERS: Final[dict[Kind, Callable[[ObjectReader, str], Step | None]]] = {
    Kind.POD: pod_steps.examine_pod,
    Kind.READY_POD: pod_steps.examine_ready_pod,
    Kind.WORKLOAD: workload_steps.examine_workload,
    Kind.RESTARTS: workload_steps.examine_restarts,
    Kind.DELETION: workload_steps.examine_deletion,
    Kind.COMPONENT: component_steps.examine_component,
    Kind.DNS: component_steps.examine_dns,
    Kind.KEEPALIVED: component_steps.examine_keepalived,
    Kind.SERVICE: workload_steps.examine_service,
    Kind.API_SERVICE: workload_steps.examine_api_service,
    Kind.CLAIM: storage_steps.examine_claim,
    Kind.VOLUME: storage_steps.examine_volume,
    Kind.ATTACHMENT: storage_steps.examine_attachment,
    Kind.NODE: node_steps.examine_node,
    Kind.TAINT: node_steps.examine_taint,
    Kind.NETWORK: node_steps.examine_network,
    Kind.STATE: node_steps.examine_state,
}


@dataclass
class ObjectExaminer:
    """Explains findings from the cluster's objects. Each subject is examined once."""

    reader: ObjectReader
    _steps: dict[Subject, Step | None] = field(default_factory=dict)
    _incomplete: set[Subject] = field(default_factory=set)

    def explain(self, findings: Iterable[Finding]) -> list[Explanation]:
        """Return the explanations of one check's failures, and of the platform's warnings."""
        self.reader.usage.requests_of_check = 0
        while self._incomplete:
            del self._steps[self._incomplete.pop()]
        failures = [
            finding
            for finding in findings
            if finding.level is Level.FAIL
            or (finding.level is Level.WARN and not self._is_about_tenant(finding))
        ]
        ids: dict[Explanation, list[str]] = {}
        for finding in sorted(failures, key=self._is_about_tenant)[:MAX_SUBJECTS]:
            if explanation := self._explain_finding(finding):
                ids.setdefault(explanation, []).append(finding.id)
        rows = sorted(ids, key=lambda row: row.is_waiting)
        return [msgspec.structs.replace(row, findings=tuple(ids[row])) for row in rows]

    def _is_about_tenant(self, finding: Finding) -> bool:
        """Return whether the finding is about an object outside the platform's namespaces."""
        namespace, slash, _ = finding.where.partition("/")
        return bool(slash) and not is_platform_namespace(self.reader.ctx.cluster, namespace)

    def _explain_finding(self, finding: Finding) -> Explanation | None:
        """Return the explanation of a finding, or None if nothing is known beyond it."""
        try:
            subjects = list_subjects(finding)
            if any(subject.kind is Kind.COMPONENT for subject in subjects):
                # A quoted error of a program can show that it depends on the cluster's DNS.
                subjects = [*follow_lookup(finding.lower()), *subjects]
            visited: list[Subject] = []
            chain = self._follow(subjects, visited)
            steps = list(filter(None, map(self._steps.get, visited)))
            unread = [note for step in steps for note in step.unread][:1]
            recurring = _select_recurring(chain, steps)
            if (unread or recurring) and not chain:
                chain = [Step(finding.where or visited[0].name, has_failed=False)]
            return self._describe(finding, chain, unread, recurring) if chain else None
        except InconclusiveError, ParseError:
            # The checks themselves report that the API does not answer.
            return None
        except Exception as error:
            # An examination must never change a verdict.
            return Explanation.from_bug(finding.where, error, chain=(finding.where,))

    def _follow(self, subjects: Iterable[Subject], visited: list[Subject]) -> list[Step]:
        """Return the chain of the first of these subjects that has failed or leads to a failure."""
        for subject in subjects:
            # The subjects on a host are left to `examine_nodes`.
            if subject.kind not in _EXAMINERS:
                continue
            if subject in visited or len(visited) >= _MAX_VISITS:
                continue
            visited.append(subject)
            if step := self._examine(subject):
                rest = self._follow(step.leads, visited)
                if rest or step.has_failed or step.quotes:
                    return [step, *rest]
        return []

    def _examine(self, subject: Subject) -> Step | None:
        """Return the subject's step, or None if it is healthy or cannot be listed."""
        if subject not in self._steps:
            try:
                self._steps[subject] = _examine_subject(self.reader, subject)
            except InconclusiveError, ParseError:
                self._steps[subject] = None
            if self.reader.usage.is_exhausted:
                self._incomplete.add(subject)
        return self._steps[subject]

    def _describe(
        self,
        finding: Finding,
        chain: Sequence[Step],
        unread: Sequence[str],
        recurring: Sequence[Quote],
    ) -> Explanation:
        """Return what a chain shows, starting with its end."""
        *effects, end = chain
        # The error of the nearest effect shows that it really depends on the end of the chain.
        earlier = [quote for step in effects for quote in step.quotes[:1]]
        quotes = [*end.quotes[: end.max_quotes], *recurring, *earlier[-1:]]
        # A Service, its workload and its pod count as one link, which is named after the pod.
        labels = list(
            {step.causes or step.label: step.label for step in chain if step.label}.values()
        )
        notes = [*end.notes, *unread]
        if len(labels) > 1:
            notes.insert(0, " -> ".join(labels))
        suspect, fix, measured = _find_suspect(chain)
        notes += [note for step in chain for note in step.chain_notes if note != suspect]
        if end.repair_note and suspect:
            fix += (Fix(end.repair_note, Effect.HARMLESS),)
        ctx = self.reader.ctx
        commands = [quote.command for quote in quotes if quote.command]
        if any(subject.is_temporary for subject in finding.subjects) and not effects:
            # The gate removes its objects before anyone could describe them.
            commands = []
        (advice,) = filter_findings(
            [Finding(suspect, diagnose=commands[:1], fix=fix)], ctx, measured
        )
        advice = adapt_commands(advice, ctx.cluster)
        mentioned = list_mentioned_nodes(ctx.cluster, (quote.line.quote for quote in quotes))
        for node in map(ctx.cluster.node, mentioned):
            if node.name != end.host and any(_fails_to_reach(quote, node) for quote in quotes):
                notes.append(f"{node.address} is the address of {node.name}")
        return Explanation(
            sanitize(end.label, _MAX_TEXT_LENGTH),
            logged=_sanitize(f"{quote.source}: {quote.line.quote}" for quote in quotes),
            examined=_sanitize(notes),
            suspect=sanitize(suspect, _MAX_TEXT_LENGTH),
            diagnose=_sanitize(advice.diagnose),
            fix=advice.fix,
            is_conclusive=end.is_conclusive or bool(end.suspect),
            chain=_sanitize(labels),
            causes=_sanitize(cause for step in chain[::-1] for cause in step.causes[::-1]),
            is_about_tenant=self._is_about_tenant(finding),
            failed_node=next((step.node for step in chain if step.label), ""),
            server=end.host if end.is_server_pod else "",
            hosts=_sanitize(filter(None, (end.host, *mentioned))),
            is_waiting=end.is_waiting,
        )


def _examine_subject(reader: ObjectReader, subject: Subject) -> Step | None:
    """Read the subject's sources. A component's log is searched for the subject's detail."""
    if subject.kind is Kind.COMPONENT:
        return component_steps.examine_component(reader, subject.name, subject.detail)
    return _EXAMINERS[subject.kind](reader, subject.name)


def _fails_to_reach(quote: Quote, node: Node) -> bool:
    """Return whether the line reports a failed connection to the node's address."""
    text = normalize_line(quote.line.quote)
    has_address = re.search(rf"(?<![\w.]){re.escape(str(node.address))}\]?:\d+(?!\d|->)", text)
    return bool(has_address) and load_known_lines().connection_errors.matches(text)


def _select_recurring(chain: Sequence[Step], visited: Sequence[Step]) -> list[Quote]:
    """Return a recurring line of the chain's end or of a step beside it, if nothing is better."""
    end = chain[-1:]
    if any(step.is_conclusive or step.suspect or step.has_logged_error for step in end):
        return []
    steps = end if any(step.has_logged_error for step in chain) else [*end, *visited]
    return [step.recurring for step in steps if step.recurring][:1]


def _find_suspect(chain: Sequence[Step]) -> tuple[str, tuple[Fix, ...], set[Precondition]]:
    """Return the suspected cause at the end of a chain, its repair, and what was measured."""
    *effects, end = chain
    if end.suspect:
        return end.suspect, end.fix, end.measured
    line = end.quotes[0].line if end.quotes else None
    if line and (line.cause or end.is_conclusive or (end.has_failed and find_general_cause(line))):
        suspicion = interpret_line(line, is_in_use=end.is_in_use, is_workload=not end.is_generated)
        return suspicion.cause, suspicion.fix, end.measured
    if not end.has_failed:
        # A pod that is Ready may log errors that have nothing to do with the failure.
        return _find_suspect(effects) if effects else ("", (), set())
    if end.fallback_suspect:
        return end.fallback_suspect, (), end.measured
    # A chain can return to another pod of the workload at which it has begun.
    is_circle = bool(end.causes) and any(step.causes == end.causes for step in effects[:1])
    if not is_circle and any(step.label and step.causes != end.causes for step in effects):
        return f"it follows from the failure of {end.label}", end.fix, end.measured
    return "", (), end.measured


def _sanitize(lines: Iterable[str]) -> tuple[str, ...]:
    """Return the distinct lines in a printable form, since their names come from the cluster."""
    return tuple(sanitize(line, _MAX_TEXT_LENGTH) for line in dict.fromkeys(lines))
