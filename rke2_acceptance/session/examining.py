"""Decides what to examine when a check or a gate does not pass, and records the result."""

from __future__ import annotations

import re
import time
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Final

import msgspec

from rke2_acceptance.cluster.inventory.cluster import Role
from rke2_acceptance.cluster.inventory.health_checks import find_check
from rke2_acceptance.cluster.queries.context import Context, node_cause
from rke2_acceptance.cluster.queries.findings import Level, mentions_all, split_into_findings
from rke2_acceptance.cluster.queries.prefetch import RefreshingClient
from rke2_acceptance.cluster.queries.results import Unknown
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.procedures.model.run_kinds import find_run_kind
from rke2_acceptance.records.applylog.explanations import (
    EXPLANATIONS,
    Explanation,
    get_health_code,
    serialize_explanations,
)
from rke2_acceptance.records.applylog.health.results import parse_findings
from rke2_acceptance.records.applylog.redaction.redact import redact
from rke2_acceptance.records.applylog.state.drills import find_running_drills

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rke2_acceptance.cluster.inventory.cluster import Node
    from rke2_acceptance.cluster.queries.findings import Finding
    from rke2_acceptance.cluster.queries.polling import Clock
    from rke2_acceptance.cluster.queries.requests import Client
    from rke2_acceptance.operations.health.examination.chains import ObjectExaminer
    from rke2_acceptance.operations.health.examination.evidence import NodeState
    from rke2_acceptance.session.gate_causes import CauseFinder
    from rke2_acceptance.session.outcomes import GateAttempt
    from rke2_acceptance.session.run_state import RunState

_NODE_FAILURE_CODES: Final = frozenset(
    {
        *("H8.no-leader", "H10.quorum", "H10.stopped", "H10.unreachable", "H10.unresponsive"),
        *("H13.runtime", "H13.stopped", "H16.heartbeat", "H16.missing", "H16.not-ready"),
        *("H34.unreachable", "H35.down", "H35.not-ready"),
    }
)
_HANG_CODES: Final = frozenset({"H10.unresponsive", "H13.runtime"})
"""A program that hangs logs nothing, and the errors of the other programs are only its effects."""
_SNAPSHOT_CODES: Final = frozenset({"H5.failed", "H5.overdue", "H6.upload", "H6.no-copy"})
_FAILED_STATIC_POD: Final = re.compile(
    r"H17\.(?:crash-loop|not-ready|restarts) kube-system/"
    r"(?:etcd|kube-(?:apiserver|scheduler|proxy)|(?:kube|cloud)-controller-manager)-(?P<node>.+)"
)
_RKE2_UNIT: Final = re.compile(r"rke2-(server|agent)\.service")
_EXAMINED_WARNINGS: Final = (
    "H32.failed ",
    "H32.cron-job ",
    "H17.restarts kube-system/etcd-",
    "H17.restarts kube-system/kube-apiserver-",
)
"""The beginnings of the ids of the warnings that are examined."""
_WAIT_INTERVAL_SECONDS: Final = 30.0


def _list_examined_warnings(attempt: GateAttempt) -> list[Finding]:
    """Return a check's warnings about failed Jobs, and about restarts of etcd or an API server."""
    return [
        finding
        for finding in parse_findings(attempt.facts)
        if finding.level is Level.WARN and not (finding.waived or finding.excused_by)
        if finding.id.startswith(_EXAMINED_WARNINGS)
    ]


@dataclass
class Examiner:
    """Examines the failed nodes and objects of one run. A run without failures imports no more."""

    run: RunState
    clock: Clock = time.monotonic
    _health_results: dict[str, Explanation] = field(default_factory=dict)
    _hanging_nodes: set[str] = field(default_factory=set)
    _objects: ObjectExaminer | None = None
    _cause_finder: CauseFinder | None = None
    _waiting_gate: GateAttempt | None = None
    _due_at: float = 0.0
    _announced: set[tuple[str, str]] = field(default_factory=set)

    def explain_failure(self, attempt: GateAttempt, error: Exception) -> None:
        """Add the explanations of the subjects that the error is about to the attempt's facts."""
        findings = split_into_findings(error)
        is_inconclusive = isinstance(error, InconclusiveError)
        if find_check(attempt.gate.id):
            has_hosts = not self.run.cluster.is_api_only
            explanations = self._examine_for_health(findings) if has_hosts else []
            if has_hosts and not is_inconclusive:
                explanations += self._examine_running_nodes(findings)
            if not is_inconclusive:
                findings += _list_examined_warnings(attempt)
                explanations += self._examine_objects(findings, self.run.client)
        else:
            explanations = self._explain_gate_failure(attempt, error)
        self._record(attempt, explanations)

    def explain_warnings(self, attempt: GateAttempt) -> None:
        """Add the explanations of the few warnings that are examined although a check passes."""
        if find_check(attempt.gate.id) and (warnings := _list_examined_warnings(attempt)):
            self._record(attempt, self._examine_objects(warnings, self.run.client))

    def _record(self, attempt: GateAttempt, explanations: Sequence[Explanation]) -> None:
        """Store the explanations in the attempt's facts, if there are any."""
        from rke2_acceptance.operations.health.advice import refer_to_role
        from rke2_acceptance.session.gate_advice import is_bringing_up

        is_bring_up = is_bringing_up(self.run, attempt)
        rows = []
        for row in explanations:
            nodes = [row.node, *row.hosts[:1]]
            fix = refer_to_role(row.fix, self.run.cluster, nodes, is_bring_up=is_bring_up)
            rows.append(msgspec.structs.replace(row, fix=fix))
        if rows:
            attempt.facts[EXPLANATIONS] = serialize_explanations(rows)

    def explain_wait(self) -> None:
        """Now and then, examine the node for which a gate is waiting, and print a new cause."""
        attempt = self.run.current
        if attempt is None or not attempt.gate.examines_nodes:
            return
        if attempt is self._waiting_gate:
            if self.clock() < self._due_at:
                return
            for explanation in self._examine_for_gate(attempt, ()):
                self._announce(explanation)
        self._waiting_gate = attempt
        self._due_at = self.clock() + _WAIT_INTERVAL_SECONDS

    def _announce(self, explanation: Explanation) -> None:
        """Print a suspected cause once. Its repair is left to the card, as it may yet go away."""
        key = (explanation.node, explanation.suspect)
        # Every start logs some errors, so an unknown one is no news yet.
        is_news = explanation.suspect and (explanation.fix or explanation.is_conclusive)
        if not is_news or key in self._announced:
            return
        self._announced.add(key)
        for line in (
            *(f"logged: {quote}" for quote in explanation.logged),
            *(f"examined: {text}" for text in explanation.examined),
            f"suspect: {explanation.suspect}",
        ):
            self.run.live.print_notice(redact(f"{explanation.node}: {line}"))

    def _explain_gate_failure(self, attempt: GateAttempt, error: Exception) -> list[Explanation]:
        """Explain the measured causes of a gate's findings, and then the findings that remain."""
        from rke2_acceptance.session.cause_matching import has_split_etcd
        from rke2_acceptance.session.gate_causes import CauseFinder

        run = self.run
        findings = attempt.get_findings(error)
        explanations: list[Explanation] = []
        if attempt.gate.symptom_of and not run.cluster.is_api_only:
            self._cause_finder = self._cause_finder or CauseFinder(
                run,
                self.clock,
                lambda pods: Examiner(run)._examine_objects(pods, RefreshingClient(run.client)),
            )
            # An examination must never change a verdict. Without it, each gate keeps its card.
            with suppress(Exception):
                findings, explanations = self._cause_finder.link(attempt, error)
        if findings:
            is_inconclusive = isinstance(error, InconclusiveError)
            further = self._explain_gate(attempt, findings, is_inconclusive=is_inconclusive)
            # The servers are examined for any failure, but a measured cause has its own card.
            covered = {row.node for row in explanations}
            explanations += [row for row in further if row.node not in covered]
        if has_split_etcd(findings):
            # No server may be started or changed until someone has chosen the cluster to keep.
            return [msgspec.structs.replace(row, fix=()) for row in explanations]
        return explanations

    def _explain_gate(
        self, attempt: GateAttempt, findings: Sequence[Finding], *, is_inconclusive: bool
    ) -> list[Explanation]:
        """Explain the nodes of a gate that has not passed, and its objects if it has failed."""
        gate = attempt.gate
        explanations = []
        if gate.examines_nodes:
            explanations = self._examine_for_gate(
                attempt, findings, is_inconclusive=is_inconclusive
            )
        # Nothing may delay the undo of a drill, and a restore gives its own advice.
        if is_inconclusive or gate.drill or gate.is_custom or find_run_kind([gate.id]):
            return explanations
        # The cluster changes between gates, so nothing that was found earlier still holds.
        examiner = Examiner(self.run)
        coded = [finding.copy_with(code=get_health_code(finding)) for finding in findings]
        further = examiner._examine_running_nodes(coded)
        if not gate.examines_nodes:
            further += examiner._examine_for_health(coded)
        graph = self.run.graph
        # The steps of a roll are not in the graph, and can always use the API.
        if gate.phase not in graph.steps or graph.rules.has_api_access(gate.phase):
            further += examiner._examine_objects(coded, RefreshingClient(self.run.client))
        return explanations + [row for row in further if row.logged or row.suspect]

    def _examine_objects(self, findings: Sequence[Finding], client: Client) -> list[Explanation]:
        """Explain the pods, workloads and other objects that these findings are about."""
        cluster = self.run.cluster
        # What a drill has disrupted needs no repair.
        if cluster.api_was_down or cluster.is_partial or self._list_disrupted_nodes():
            return []
        if self._objects is None:
            from rke2_acceptance.operations.health.examination.chains import ObjectExaminer
            from rke2_acceptance.operations.health.examination.object_reader import ObjectReader

            now = datetime.now(UTC) + cluster.clock_offset
            ctx = Context(cluster, client, "", now, {}, has_open_restore=self._has_open_restore())
            self._objects = ObjectExaminer(ObjectReader(ctx))
        return self._objects.explain(findings)

    def _has_open_restore(self) -> bool:
        """Return whether the log has an open restore, whose guards may be out of reach."""
        return bool(self.run.ledger.read().open_restore)

    def _list_disrupted_nodes(self) -> set[str]:
        """Return the names of the nodes on which other runs are performing a drill."""
        drills = find_running_drills(self.run.ledger.folder, self.run.ledger.run)
        return {name for drill in drills for name in drill.nodes}

    def _examine_running_nodes(self, findings: Sequence[Finding]) -> list[Explanation]:
        """Explain from its logs why one of RKE2's jobs fails on a node that may well be Ready."""
        from rke2_acceptance.cluster.queries.known_causes import Topic
        from rke2_acceptance.operations.health.examination.examine import examine_nodes

        cluster = self.run.cluster
        ids: dict[Topic | None, dict[str, list[str]]] = {}
        for finding in findings:
            names = [finding.where]
            topic = None
            if finding.code in _SNAPSHOT_CODES and finding.where == "s3":
                topic = Topic.SNAPSHOTS
                names = [node.name for node in cluster.etcd_nodes]
            elif finding.code in _SNAPSHOT_CODES and finding.check == "H5":
                topic = Topic.SNAPSHOTS
            elif finding.code == "H13.restarts" and _RKE2_UNIT.search(finding):
                topic = Topic.RESTARTS
            elif finding.code == "H19.missing":
                topic = Topic.MANIFESTS
                names = [node.name for node in cluster.api_servers]
            elif finding.code == "H17.static-pod":
                names = [cause.removeprefix(node_cause("")) for cause in finding.symptom_of]
            elif static_pod := _FAILED_STATIC_POD.fullmatch(finding.id):
                topic = Topic.STATIC_PODS
                names = [static_pod["node"]]
            else:
                continue
            for name in set(names) - self._health_results.keys():
                ids.setdefault(topic, {}).setdefault(name, []).append(finding.id)
        explanations = []
        for topic, ids_by_node in ids.items():
            nodes = [node for node in cluster.nodes if node.name in ids_by_node]
            explanations += [
                msgspec.structs.replace(row, findings=tuple(ids_by_node[row.node]))
                for row in examine_nodes(
                    cluster,
                    self.run.client,
                    nodes,
                    topic=topic,
                    has_open_restore=self._has_open_restore(),
                )
                if row.logged or (topic is Topic.STATIC_PODS and (row.examined or row.suspect))
            ]
        return explanations

    def _examine_for_health(self, findings: Sequence[Finding]) -> list[Explanation]:
        """Explain the nodes that these findings report as failed. Each is examined once a run."""
        cluster = self.run.cluster
        ids_by_node: dict[str, list[str]] = {}
        for finding in findings:
            for name in self._list_failed_nodes(finding):
                ids_by_node.setdefault(name, []).append(finding.id)
                if finding.code in _HANG_CODES:
                    self._hanging_nodes.add(name)
        if cluster.is_partial and any(finding.check == "H13" for finding in findings):
            # Nothing tells whether a lone agent is Ready, so it is examined even if its unit runs.
            for agent in cluster.workers:
                ids_by_node.setdefault(agent.name, ["H13.unknown cluster"])
        if not ids_by_node:
            return []
        from rke2_acceptance.operations.health.examination.examine import MAX_NODES, examine_nodes

        results = self._health_results
        names = ids_by_node.keys() - results.keys() - self._list_disrupted_nodes()
        nodes = [node for node in cluster.nodes if node.name in names]
        # The agents that an earlier check has reported must not use up the turn of a server.
        for role in Role:
            used = sum(cluster.node(name).role is role for name in results)
            of_role = [node for node in nodes if node.role is role]
            limit = max(0, MAX_NODES - used)
            for explanation in examine_nodes(
                cluster,
                self.run.client,
                of_role,
                limit=limit,
                has_open_restore=self._has_open_restore(),
            ):
                results[explanation.node] = explanation
        return [
            msgspec.structs.replace(results[name], findings=tuple(ids))
            for name, ids in ids_by_node.items()
            if name in results and (results[name].is_conclusive or name not in self._hanging_nodes)
        ]

    def _list_failed_nodes(self, finding: Finding) -> Sequence[str]:
        """Return the names of the nodes that a health finding calls for examining."""
        from rke2_acceptance.operations.health.causes import keepalived_cause

        cluster = self.run.cluster
        if finding.cause == keepalived_cause(finding.where):
            # This finding shares its code with a stopped RKE2, whose logs do not explain it.
            return []
        if finding.code == "H35.down" and cluster.api_was_down:
            return finding.suspects or [cluster.admin_host]
        if finding.level is Level.FAIL and finding.code in _NODE_FAILURE_CODES:
            return finding.suspects or [finding.where]
        return []

    def _examine_for_gate(
        self, attempt: GateAttempt, findings: Sequence[Finding], *, is_inconclusive: bool = False
    ) -> list[Explanation]:
        """Explain the gate's own node, or else the servers and the nodes that its findings name.

        A gate can fail for other reasons too, so a node on which RKE2 works is left alone.
        """
        from rke2_acceptance.operations.health.examination.examine import examine_nodes

        cluster = self.run.cluster
        text = " ".join(finding.headline for finding in findings)
        named = [node for node in cluster.nodes if mentions_all(text, node.name)]
        suspects = [attempt.node] if attempt.node else named
        servers = () if attempt.node else cluster.control_planes

        def has_failed(node: Node, state: NodeState | None) -> bool:
            if state is None:
                # The card of an inconclusive gate already says which host does not answer.
                return node in suspects and not is_inconclusive
            if not state.has_started:
                # During a bring-up, the later servers have not been set up yet.
                return node in suspects or state.unit.enabled or state.unit.active != "inactive"
            if node not in suspects or isinstance(state.registered, Unknown):
                return False
            # Servers are NotReady by design until the CNI is installed.
            must_be_ready = attempt.node is not None or node.role is Role.WORKER
            return state.registered is None or (must_be_ready and not state.registered.is_ready)

        nodes = dict.fromkeys([*suspects, *servers])
        # Refreshing would repeat a login that has just been refused or has timed out.
        client = self.run.client if is_inconclusive else RefreshingClient(self.run.client)
        return examine_nodes(
            cluster, client, nodes, has_failed=has_failed, has_open_restore=self._has_open_restore()
        )
