"""The drill that drains one worker, waits for its pods to move, and uncordons it (W-1).

The undo is a timer on the node, so that it needs no network, and that of a drain must be long. A
short timer that the suite keeps extending would fire during a healthy drain if the connection were
lost. To avoid the long wait, the next run removes a killed run's cordon.

A replica that can run on no other node may stay Pending until the uncordon, if its workload still
has a Ready one.
"""

from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from math import ceil
from typing import Any, ClassVar

from rke2_acceptance.cluster.inventory.drill_targets import find_drain_refusal, list_workload_nodes
from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.cluster.inventory.pools import list_platform_workers
from rke2_acceptance.cluster.queries.commands import UNIT_KUBECTL
from rke2_acceptance.cluster.queries.context import NARROWER_CLAIM
from rke2_acceptance.cluster.queries.deadline import Deadline
from rke2_acceptance.cluster.queries.findings import (
    Diagnose,
    Finding,
    Findings,
    Fix,
    check_all,
    format_findings,
)
from rke2_acceptance.cluster.queries.identities import identify, identify_pod
from rke2_acceptance.cluster.queries.kube.workloads import Budgets, Controllers, Workload
from rke2_acceptance.cluster.queries.milestones import DRAINING
from rke2_acceptance.cluster.queries.results import excerpt
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.nodes.readiness import check_nodes_ready
from rke2_acceptance.components.workers.agents import check_node_untainted
from rke2_acceptance.components.workers.drain import (
    DrainRun,
    Drains,
    check_drain_succeeded,
    check_node_emptied,
    check_pods_have_controllers,
    check_replicas_rescheduled,
    check_replicas_returned,
    describe_pods_with_emptydir,
    format_pod_names,
    has_rescheduled_pods,
    infer_other_controllers,
    list_evictable_pods,
    list_waiting_replicas,
    require_all_replicas_ready,
)
from rke2_acceptance.components.workers.worker_drill import (
    POSITIONS,
    UNSCHEDULABLE_TAINT,
    WorkerDrill,
    check_node_cordoned,
    check_node_schedulable,
)
from rke2_acceptance.drills.health import DisruptionKind
from rke2_acceptance.drills.run_drill import DrillMessages
from rke2_acceptance.drills.safety import refuse_if
from rke2_acceptance.drills.step import Step, StepMode, format_step_unit_glob
from rke2_acceptance.drills.undo import Undo
from rke2_acceptance.drills.units import UnitProgress
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
lazy from rke2_acceptance.cluster.queries.kube.pods import Pod
lazy from rke2_acceptance.drills.context import DrillContext

_MAX_LOGGED_LINES = 400
_IN_PROGRESS_STATES = frozenset({UnitProgress.WAITING, UnitProgress.RUNNING})


def format_plain_uncordon(node: Node) -> str:
    """Return the command with which a later run undoes a drain, without running the gate's test."""
    return f"{UNIT_KUBECTL} uncordon {node.name}"


def build_uncordon_step(node: Node, cluster: Cluster, command: str) -> Step:
    """Return the step that uncordons the node. It is safe to repeat."""
    return Step(f"uncordon {node.name}", cluster.api_servers[0], command, cluster.limits.kubectl)


def build_uncordon_undo(node: Node, cluster: Cluster, run: str, gate: str, command: str) -> Undo:
    """Return the undo timer, on the first API server, that uncordons the node and retries.

    It also runs `reset-failed`, because a drain that it had to stop would remain as a failed unit.
    """
    limits, steps = cluster.limits, format_step_unit_glob(run, gate)
    return Undo(
        cluster.api_servers[0],
        f'{command} && systemctl reset-failed "{steps}"',
        f"uncordons {node.name}",
        limits.undo_drain,
        run,
        gate,
        limits.command,
        retry_interval=limits.command,
    )


class WorkerDrain(WorkerDrill):
    """The drain drill (runbook W-1).

    `kubectl drain` must finish in time and the pods must be rescheduled. Once uncordoned, the node
    must be Ready.

    Args:
        node: The agent to drain, by its name or as `"first agent"` or `"second agent"`.
        drain: Returns the command that drains the named node. It runs on the first API server.
        uncordon: Returns the command that undoes that. The undo timer runs it too.
        drained_within: The time that the drain and the removal of the evicted pods get.
        replicas_within: The time that their replacements get.
        undo_after: When the node is uncordoned anyway, in case this run dies.
    """

    # An aborted drain is stopped at once, so that it evicts no more pods.
    step_timeout: ClassVar[float | None] = 0.0

    def __init__(
        self,
        context: DrillContext,
        record: Callable[[str, Any], None],
        *,
        node: Node | str,
        drain: Callable[[str], str],
        uncordon: Callable[[str], str],
        drained_within: float,
        replicas_within: float,
        undo_after: float,
    ) -> None:
        super().__init__(context, record, node)
        self._drain, self._uncordon, self._undo_after = drain, uncordon, undo_after
        self._drained_within, self._replicas_within = drained_within, replicas_within
        cluster, client = context.cluster, context.client
        self.drains, self.budgets = Drains(cluster, client), Budgets(cluster, client)
        self.controllers = Controllers(cluster, client)
        self.first_server = cluster.api_servers[0]
        self.pods_to_evict: tuple[Pod, ...] = ()
        self._waiting_replicas: tuple[Pod, ...] = ()
        self._other_controllers: tuple[Workload, ...] = ()
        self.drain_step: Step
        self.deadline: Deadline

    def list_candidates(self) -> Sequence[Node]:
        """Return the platform workers, unless their pods would have nowhere to go."""
        refuse_if(find_drain_refusal(self.context.cluster))
        return list_platform_workers(self.context.cluster)

    def prepare(self) -> Node:
        """Check that the target's pods can be recreated on other workers, and return the target."""
        context, target = self.context, self.target
        self.require_preconditions(
            self._check_other_workers_available,
            lambda: check_node_schedulable(self.nodes.node_object(target), target),
            lambda: check_pods_have_controllers(self.pods.on_node(target), target),
            self._require_replicas_ready,
        )
        self.pods_to_evict = list_evictable_pods(
            context.or_placeholder(lambda: self.pods.on_node(target), self.pods_to_evict)
        )
        pods, emptydir_pods = (
            sorted(map(str, self.pods_to_evict)),
            describe_pods_with_emptydir(self.pods_to_evict),
        )
        self.record("evicted", pods)
        self.record("emptyDir", emptydir_pods)
        context.log(
            "pods to be evicted", host=target.name, state="ready", pods=pods, emptydir=emptydir_pods
        )
        self.messages = DrillMessages(
            ready=f"pods to evict from {target.name}: {len(pods)}",
            undone=f"{target.name} is schedulable again, every node is healthy",
            undo_failed=f"could not confirm that {target.name} is schedulable again",
        )
        return target

    def _require_replicas_ready(self) -> Findings:
        """Raise `InconclusiveError` if replicas are missing, and remember those of operators."""
        pods = self.pods.on_node(self.target)
        self._other_controllers = infer_other_controllers(self.pods.via_api().pods)
        return require_all_replicas_ready(pods, self._list_controllers())

    def _list_controllers(self) -> tuple[Workload, ...]:
        """Return the current workloads, and the other owners of pods as before the drain."""
        return (*self.controllers.all_controllers(), *self._other_controllers)

    def _check_other_workers_available(self) -> Findings:
        """Return findings unless other nodes can take the drained node's pods.

        The runbook requires that of every worker. Other clusters may reserve nodes with taints, so
        one schedulable node is enough there, and the drill is refused if there is none.
        """
        cluster, heartbeats = self.context.cluster, self.heartbeats.for_all_nodes().heartbeats
        others = {
            node.name: node for node in list_workload_nodes(cluster) if node is not self.target
        }
        registered = {heartbeat.name: heartbeat.node for heartbeat in heartbeats}
        if not cluster.has(Part.RUNBOOK_SITE):
            if all(check_node_schedulable(registered[name], others[name]) for name in others):
                refuse_if(
                    f"every other node is cordoned or tainted, so the pods of {self.target.name} "
                    f"have nowhere to go",
                    Diagnose("kubectl describe nodes | grep -E '^(Name|Taints):'"),
                )
            if taints := check_node_schedulable(registered[self.target.name], self.target):
                refuse_if(
                    f"{Finding(taints[0]).observed}, so its pods may not fit on other nodes",
                    Fix(
                        "list an agent without taints first in the inventory"
                        if self.chosen == POSITIONS[0]
                        else "set `node=` in the gate's test to an agent without taints"
                    ),
                )
            return ()
        return check_all(
            lambda: check_nodes_ready(
                [heartbeat for heartbeat in heartbeats if heartbeat.name in others], self._limits
            ),
            *(
                partial(check_node_schedulable, registered.get(name), node)
                for name, node in others.items()
            ),
        )

    def undo(self) -> Undo:
        """Return the undo that uncordons the target."""
        context, command = self.context, self._uncordon(self.target.name)
        undo = build_uncordon_undo(self.target, context.cluster, context.run, context.gate, command)
        return replace(undo, after=self._undo_after)

    def list_disruptions(self) -> Sequence[tuple[Node, DisruptionKind]]:
        """Return the worker that is drained."""
        return [(self.target, DisruptionKind.DRAIN)]

    def fault_steps(self) -> Sequence[Step]:
        """Return the step that starts the drain on the first server, and start its deadline."""
        argv = self._drain(self.target.name)
        self.deadline = Deadline(self._drained_within)
        display_text = f"the drain of {self.target.name}"
        self.drain_step = Step(
            DRAINING,
            self.first_server,
            argv,
            self._limits.command,
            StepMode.BACKGROUND,
            display_text,
        )
        return [self.drain_step]

    def _get_drain_run(self) -> DrainRun:
        """Return the state and output of the `kubectl drain` command that this drill started."""
        return self.drains.for_unit(self.first_server, self.context.get_step_unit(self.drain_step))

    def confirm_fault(self) -> str:
        """Wait until the target is cordoned and tainted, and return a summary."""
        name, limit = self.target.name, self._limits.kubectl
        self.context.wait_until_passes(self._check_cordoned, f"{name} is cordoned", within=limit)
        return f"{name} is cordoned and tainted {UNSCHEDULABLE_TAINT}"

    def _check_cordoned(self) -> Findings:
        """Return a finding unless the worker that is being drained is cordoned."""
        run, findings = (
            self._get_drain_run(),
            check_node_cordoned(self.nodes.node_object(self.target), self.target),
        )
        if findings and run.unit.progress is UnitProgress.FAILED:
            detail = f"kubectl drain exited and printed {excerpt(''.join(run.lines[-1:]))}"
            return tuple(Finding(finding, details=[detail]) for finding in findings)
        return findings

    def check_during_fault(self) -> Findings:
        """Wait for the drain to finish and its pods to be replaced, and return any findings."""
        context, limits, node = self.context, self._limits, self.target
        # A drain that times out is evaluated below from its output.
        with suppress(AssertionError):
            context.wait_until_passes(
                lambda: (
                    (Finding("kubectl drain is still running"),)
                    if self._get_drain_run().unit.progress in _IN_PROGRESS_STATES
                    else ()
                ),
                f"the drain of {node.name} ends",
                within=self._drained_within + limits.kubectl,
            )
        context.clear_cache()
        if findings := context.evaluate(self._check_and_log_drain):
            return findings
        context.release_step_unit(self.drain_step)
        context.wait_and_report(
            lambda: check_node_emptied(self.pods.on_node(node), self.pods_to_evict, node),
            f"every evicted pod is gone from {node.name}",
            within=ceil(self.deadline.remaining),
        )
        message = f"every controller that lost a pod on {node.name} has its replicas again"
        context.wait_until_passes(self._check_rescheduled, message, within=self._replicas_within)
        if self._waiting_replicas:
            self.record("waited for the uncordon", sorted(map(str, self._waiting_replicas)))
            message = (
                "every workload is available; placement rules allow no other node for "
                f"{format_pod_names(self._waiting_replicas)}"
            )
        if context.or_placeholder(self._has_tested_rescheduling, placeholder=True):
            context.show_line(message)
        else:
            self._report_rescheduling_untested()
        if cordon_findings := check_node_cordoned(self.nodes.node_object(node), node):
            raise InconclusiveError(
                format_findings(
                    cordon_findings, "someone else uncordoned the node, so the drill proves nothing"
                )
            )
        return ()

    def _has_tested_rescheduling(self) -> bool:
        """Return whether an evicted pod had to be replaced on another node."""
        controllers = self._list_controllers()
        return has_rescheduled_pods(self.pods_to_evict, controllers, self._waiting_replicas)

    def _report_rescheduling_untested(self) -> None:
        """Keep the verdict from claiming that pods came back on other nodes."""
        name = self.target.name
        if self._waiting_replicas:
            waiting = format_pod_names(self._waiting_replicas)
            reason = f"placement rules allow no other node for {waiting}"
        elif self.pods_to_evict:
            reason = f"no pod that left {name} had to be replaced"
        else:
            reason = f"{name} had no pods to evict"
        message = self.messages.survived = f"rescheduling was not tested, because {reason}"
        self.record(
            NARROWER_CLAIM, f"{name} is drained and uncordoned; rescheduling was not tested"
        )
        self.context.add_note(f"{self.context.gate}: {message}")

    def _check_rescheduled(self) -> Findings:
        """Return findings for missing replicas, and remember those that wait for the uncordon."""
        controllers = self._list_controllers()
        pods = self.pods.via_api().pods
        self._waiting_replicas = list_waiting_replicas(self.pods_to_evict, controllers, pods)
        return check_all(
            self._check_no_worker_became_unavailable,
            lambda: check_replicas_rescheduled(self.pods_to_evict, controllers, pods, self.target),
        )

    def _check_no_worker_became_unavailable(self) -> Findings:
        """Return findings if replicas wait while Kubernetes keeps pods off another worker.

        The scheduler's message does not tell a worker that has failed under the evicted pods from
        a server that is tainted by design. That worker might have taken the replicas.
        """
        if not self._waiting_replicas:
            return ()
        heartbeats = self.heartbeats.for_all_nodes().heartbeats
        registered = {heartbeat.name: heartbeat.node for heartbeat in heartbeats}
        details = [f"no node takes {format_pod_names(self._waiting_replicas)}"]
        return tuple(
            identify(Finding(finding, details=details), map(identify_pod, self._waiting_replicas))
            for node in list_workload_nodes(self.context.cluster)
            if node is not self.target
            for finding in check_node_untainted(
                registered.get(node.name),
                node,
                lambda taint: taint.key.startswith("node.kubernetes.io/"),
            )
        )

    def check_after_recovery(self) -> None:
        """Wait until the replicas that no other node could take are Ready again."""
        if not self._waiting_replicas:
            return
        self.context.wait_and_report(
            lambda: check_replicas_returned(
                self._waiting_replicas,
                self._list_controllers(),
                self.pods.via_api().pods,
                self.target,
            ),
            f"the replicas that waited for {self.target.name} are Ready",
            within=self._replicas_within,
        )

    def _check_and_log_drain(self) -> Findings:
        """Return findings unless the drain succeeded, and log its outcome and output."""
        run, uids = self._get_drain_run(), {pod.uid for pod in self.pods_to_evict}
        remaining = [pod for pod in self.pods.on_node(self.target) if pod.uid in uids]
        findings = check_drain_succeeded(run, self.target, remaining, self.budgets.all_budgets())
        state, output = "failed" if findings else "done", list(run.lines[-_MAX_LOGGED_LINES:])
        host = self.first_server.name
        self.context.log(
            "drain", host=host, state=state, why=format_findings(findings), output=output
        )
        return findings

    def recovery_steps(self) -> Sequence[Step]:
        """Return the step that uncordons the target."""
        return [
            build_uncordon_step(self.target, self.context.cluster, self._uncordon(self.target.name))
        ]

    def wait_for_recovery(self) -> None:
        """Wait until the target is schedulable and Ready."""
        node, limits = self.target, self._limits

        def check_recovered() -> Findings:
            heartbeat = self.heartbeats.for_node(node)
            return check_all(
                lambda: check_node_schedulable(heartbeat.node, node),
                lambda: check_nodes_ready([heartbeat], limits),
            )

        description = f"{node.name} is schedulable and Ready"
        self.context.wait_until_passes(check_recovered, description, within=limits.kubectl)
