"""Links the findings of a gate that has not passed to the faults that were measured for it.

A gate's `symptom_of` lists the faults that can explain its failure, and a failed query names its
own. A fault absorbs only the findings that are marked with `may_be_effect`, such as "not Ready".
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from functools import cached_property
from typing import Final

import msgspec

from rke2_acceptance.cluster.queries.context import Context
from rke2_acceptance.cluster.queries.prefetch import RefreshingClient, prefetch
from rke2_acceptance.cluster.queries.query import run_query
from rke2_acceptance.common.findings.causes import Cause
from rke2_acceptance.common.findings.verdicts import CheckFailedError, InconclusiveError, Verdict
from rke2_acceptance.components.nodes.path_lookup import PathLookupClient
from rke2_acceptance.drills.advice import adapt_advice
from rke2_acceptance.operations.diagnosis.advice import prepare_advice
from rke2_acceptance.operations.diagnosis.examination.examine import examine_nodes
from rke2_acceptance.operations.diagnosis.examination.gate_causes import (
    MAX_WORKERS,
    Causes,
    query_causes,
)
from rke2_acceptance.records.applylog.explanations import CAUSES, Explanation
from rke2_acceptance.session.cause_matching import list_subjects, match_causes
from rke2_acceptance.session.gate_advice import find_occasion
from rke2_acceptance.session.records import serialize_finding
lazy from rke2_acceptance.cluster.inventory.cluster import Node
lazy from rke2_acceptance.cluster.queries.deadline import Clock
lazy from rke2_acceptance.cluster.queries.findings import Finding
lazy from rke2_acceptance.cluster.queries.requests import Client
lazy from rke2_acceptance.session.outcomes import GateAttempt
lazy from rke2_acceptance.session.run_state import RunState

_MAX_AGE_SECONDS: Final = 15.0
"""Gates that fail at once share one measurement. After a gate has waited, it is taken again."""
_HOST_CAUSES: Final = frozenset(
    {Cause.RKE2_DOWN, Cause.ETCD_DOWN, Cause.API_DOWN, Cause.UNREGISTERED, Cause.KUBELET_SILENT}
)


@dataclass
class CauseFinder:
    """Measures and examines the faults behind the failed gates of one run.

    Attributes:
        examine_objects: Explains the pods and other subjects that some findings name.
    """

    run: RunState
    clock: Clock
    examine_objects: Callable[[Sequence[Finding]], list[Explanation]]
    _causes: Causes = field(default_factory=Causes)
    _nodes: frozenset[Node] = frozenset()
    _expires_at: float = 0.0
    _explanations: dict[str, list[Explanation]] = field(default_factory=dict)

    def link(
        self, attempt: GateAttempt, error: Exception
    ) -> tuple[list[Finding], list[Explanation]]:
        """Record the causes of the error's findings, and put their ids into `symptom_of`.

        Returns:
            The findings that still need an examination, and the explanations of the causes.
        """
        findings = attempt.get_findings(error)
        is_inconclusive = isinstance(error, InconclusiveError)
        # A consequence, such as an exposed credential, must head a card of its own.
        has_consequence = getattr(str(error), "consequence", "")
        if has_consequence or not (is_inconclusive or isinstance(error, CheckFailedError)):
            return findings, []
        # The transport's own findings already name their cause, and a login must not be repeated.
        if is_inconclusive and all(finding.cause and finding.code for finding in findings):
            return [], []
        match = match_causes(
            self.run.cluster,
            attempt.gate.symptom_of,
            findings,
            lambda: self._measure(attempt, findings, is_inconclusive=is_inconclusive),
            is_inconclusive=is_inconclusive,
        )
        explanations = self._record(attempt, match.causes, self._causes)
        has_api_access = self.run.graph.rules.has_api_access(attempt.gate.phase)
        if has_api_access and any(finding.may_be_effect for finding in match.unexplained):
            # An empty list says that a cause was searched for, so that the card points to health.
            attempt.facts.setdefault(CAUSES, [])
        attempt.set_findings(error, match.linked)
        return match.unexplained, explanations

    def _measure(
        self, attempt: GateAttempt, findings: Sequence[Finding], *, is_inconclusive: bool
    ) -> Causes:
        """Return the faults of the cluster, its servers and the workers that the findings name."""
        run = self.run
        cluster = run.cluster
        names = {name for finding in findings for name in list_subjects(cluster, finding)}
        workers = [node for node in cluster.workers if node.name in names]
        has_api_access = run.graph.rules.has_api_access(attempt.gate.phase)
        nodes = [*cluster.control_planes, *workers[:MAX_WORKERS]]
        if self.clock() < self._expires_at and self._nodes.issuperset(nodes):
            return self._causes
        has_passed = run.verdicts.get(run.graph.rules.membership_gate or "") is Verdict.PASS
        has_formed = has_passed or self._has_formed_in_log
        not_due = {
            node.name
            for node in nodes
            if not run.graph.rules.is_node_due(
                attempt.gate.phase,
                is_first=node == cluster.first_control_plane,
                is_worker=node in workers,
            )
            if node in workers or not has_formed
        }

        def measure(client: Client) -> Causes:
            ctx = self._create_context(client)
            query = query_causes(
                ctx, nodes, has_api_access=has_api_access, has_formed=has_formed, not_due=not_due
            )
            return run_query(ctx.client, query)

        # Refreshing would repeat a request that has just timed out.
        client = run.client if is_inconclusive else RefreshingClient(run.client)
        prefetch(client, [measure], include_secrets=True, bundle=False)
        self._causes = measure(client)
        self._nodes = frozenset(nodes)
        self._explanations = {}
        self._expires_at = self.clock() + _MAX_AGE_SECONDS
        return self._causes

    def _create_context(self, client: Client) -> Context:
        """Return a context whose commands use each node's own paths."""
        cluster = self.run.cluster
        lookup = PathLookupClient(cluster, client)
        is_open = self._has_open_restore()
        return Context(cluster, lookup, "", datetime.now(UTC), {}, has_open_restore=is_open)

    @cached_property
    def _has_formed_in_log(self) -> bool:
        """Return whether the log shows that every server has been a member of this cluster."""
        log = self.run.ledger.read()
        return any(
            line.fields.get("gate") == self.run.graph.rules.membership_gate
            and line.fields.get("verdict") == "PASS"
            and line.fields.get("identity") == log.current.identity
            for line in log.lines
        )

    def _has_open_restore(self) -> bool:
        """Return whether the log has a restore that has not ended."""
        return bool(self.run.ledger.read().open_restore)

    def _record(
        self, attempt: GateAttempt, used: Sequence[Finding], causes: Causes
    ) -> list[Explanation]:
        """Store the causes in the attempt's facts, and return the explanations of the deepest."""
        roots = [cause for cause in used if not causes.find(cause.symptom_of)]
        self._examine([root for root in roots if root.id not in self._explanations], causes)
        cluster = self.run.cluster
        may_send = self.run.graph.rules.has_api_access(attempt.gate.phase)
        ctx = self._create_context(self.run.client)
        entries = []
        explanations = []
        occasion = find_occasion(self.run, attempt)
        # The servers have been contacted to measure these causes.
        advised = prepare_advice(
            used,
            ctx,
            may_send=may_send,
            may_query_etcd=True,
            may_query_servers=True,
            occasion=occasion,
        )
        for cause in advised:
            rows = self._explanations.get(cause.id, [])
            # The same fault on several nodes is one cause, unless their suspects differ.
            parts = [cause.cause or cause.code, *(row.shared_suspect for row in rows)]
            if cause.fix and cause.diagnose:
                # These commands are shown with those of the examination.
                commands = tuple(adapt_advice(cluster, step) for step in cause.diagnose)
                rows = [*rows, Explanation(cause.where, diagnose=commands, findings=(cause.id,))]
            stored = cause.copy_with(diagnose=()) if cause.fix else cause
            details = (*cause.details, *self._quote_agent(cause, causes))
            stored = stored.copy_with(cause=" ".join(parts), details=details)
            entries.append(serialize_finding(stored, cluster, has_links=True))
            explanations += rows
        if entries:
            attempt.facts[CAUSES] = entries
        return explanations

    def _quote_agent(self, cause: Finding, causes: Causes) -> list[str]:
        """Return the error of the Cilium agent beside a broken kube-proxy. It may be unrelated."""
        agent = causes.find([Cause.CILIUM_AGENT.on(cause.where)])
        if cause.code != Cause.KUBE_PROXY or agent is None:
            return []
        return [line for row in self.examine_objects([agent]) for line in row.logged][:1]

    def _examine(self, roots: Sequence[Finding], causes: Causes) -> None:
        """Search the logs of the hosts and the pods that have these faults."""
        cluster = self.run.cluster
        ids = {root.where: root.id for root in roots if root.code in _HOST_CAUSES}
        rows = []
        if ids:
            # A server that has not been applied yet refuses connections, which is no fault.
            absent = causes.absent_nodes
            installed = tuple(node for node in cluster.nodes if node.name not in absent)
            nodes = [node for node in installed if node.name in ids]
            client = RefreshingClient(self.run.client)
            examined = examine_nodes(
                replace(cluster, nodes=installed),
                client,
                nodes,
                has_open_restore=self._has_open_restore(),
            )
            rows = [msgspec.structs.replace(row, findings=(ids[row.node],)) for row in examined]
        if others := [root for root in roots if root.subjects and root.code not in _HOST_CAUSES]:
            rows += self.examine_objects(others)
        for root in roots:
            self._explanations[root.id] = [row for row in rows if root.id in row.findings]
