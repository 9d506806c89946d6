"""The drill that reboots one worker and waits for it to come back (W-2)."""

from __future__ import annotations

import time
from contextlib import suppress
from dataclasses import replace
from math import ceil
from typing import TYPE_CHECKING, Any, ClassVar

from msgspec import structs

from rke2_acceptance.components.nodes.readiness import check_nodes_ready
from rke2_acceptance.components.nodes.units import check_unit_running
from rke2_acceptance.components.pods.system_components import (
    CILIUM_AGENT,
    check_one_ready_pod_per_node,
)
from rke2_acceptance.components.workers import reboot
from rke2_acceptance.components.workers.agents import build_node_finding
from rke2_acceptance.components.workers.worker_drill import WorkerDrill
from rke2_acceptance.drills.safety import refuse_if
from rke2_acceptance.drills.step import Step, StepMode
from rke2_acceptance.drills.undo import NoUndo
from rke2_acceptance.inventory.drills.targets import find_reboot_refusal, list_rebootable_agents
from rke2_acceptance.inventory.parts import Part
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Findings, check_all
from rke2_acceptance.queries.host.machine import Machines
from rke2_acceptance.queries.polling import Deadline
from rke2_acceptance.queries.results import Unknown, value_or_unknown

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence
    from datetime import datetime

    from rke2_acceptance.drills.context import DrillContext
    from rke2_acceptance.inventory.cluster import Node


class WorkerReboot(WorkerDrill):
    """The reboot drill (runbook W-2).

    The worker must be Ready within 10 minutes, with its label and its Cilium agent. After 5 more
    minutes no NotReady taint may remain. With another CNI, every DaemonSet pod that was Ready on
    the worker must be Ready again.
    """

    worker_index = 1
    claims_fault: ClassVar[bool] = True

    def __init__(self, context: DrillContext, record: Callable[[str, Any], None]) -> None:
        super().__init__(context, record)
        cluster, client = context.cluster, context.client
        self.machines, self.reboots = Machines(cluster, client), reboot.Reboots(cluster, client)
        self.previous_boot = reboot.BootIdentity("", "", "")
        self.reboot_step: Step | None = None
        self.deadline = Deadline.after(cluster.limits.reboot)
        self._ready_period: tuple[float, datetime | None] | None = None
        self._ready_daemonsets: frozenset[str] = frozenset()
        self._has_cilium = cluster.has(Part.CILIUM)

    def list_candidates(self) -> Sequence[Node]:
        """Return the workers on which the suite's own connections do not depend."""
        refuse_if(find_reboot_refusal(self.context.cluster))
        return list_rebootable_agents(self.context.cluster)

    def prepare(self) -> Node:
        """Check the target's agent, label and boot ID, record its identity, and return it."""
        target = self.target
        self.require_preconditions(
            lambda: check_unit_running(self.units.rke2(target), target.name),
            lambda: reboot.check_unit_enabled_at_boot(self.units.rke2(target), target),
            lambda: reboot.check_node_reports_boot_id(
                self.nodes.node_object(target), self.machines.boot_id(target), target
            ),
            lambda: reboot.check_label_if_required(
                self.nodes.node_object(target), target, self.context.cluster
            ),
        )
        self.previous_boot = self.context.or_placeholder(
            self._read_boot_identity, self.previous_boot
        )
        if not self._has_cilium:
            self._ready_daemonsets = self.context.or_placeholder(
                lambda: reboot.list_ready_daemonsets(self.pods.on_node(target)), frozenset[str]()
            )
        self.record("boot id before", self.previous_boot.id)
        return target

    def _read_boot_identity(self) -> reboot.BootIdentity:
        """Read the worker's boot ID, machine ID and Kubernetes Node UID."""
        registered_node, machine = (
            self.nodes.node_object(self.target),
            self.machines.identity(self.target),
        )
        if registered_node is None:
            raise InconclusiveError(build_node_finding(self.target, "is not registered any more"))
        return reboot.BootIdentity(
            self.machines.boot_id(self.target), machine.machine_id, registered_node.uid
        )

    def undo(self) -> NoUndo:
        """Return a `NoUndo`, because a reboot cannot be undone."""
        reason = "a reboot cannot be undone; the machine comes up by itself"
        return NoUndo(reason, self._limits.reboot)

    def fault_steps(self) -> Sequence[Step]:
        """Return the step that reboots the target, and start the deadline.

        The result of the command is ignored, because the connection may drop.
        """
        self.deadline, limit = Deadline.after(self._limits.reboot), self._limits.command
        self.reboot_step = Step(
            "reboot", self.target, "systemctl reboot", limit, StepMode.DISCONNECTING
        )
        return [self.reboot_step]

    def _get_reboot_run(self) -> reboot.RebootRun:
        """Return the state of the reboot command that this drill started on the worker."""
        assert self.reboot_step is not None
        return self.reboots.for_unit(self.target, self.context.get_step_unit(self.reboot_step))

    def confirm_fault(self) -> str:
        """Wait until both the machine and the API report a new boot ID, and return a summary.

        Being Ready does not show that a node has rebooted.
        """
        context, name = self.context, self.target.name
        # Skip the wait only if the reboot was certainly never requested. An unreachable machine may
        # be rebooting.
        run = value_or_unknown(lambda: context.retry_once(self._get_reboot_run))
        if not isinstance(run, Unknown) and reboot.was_reboot_never_requested(
            run, self.previous_boot
        ):
            raise InconclusiveError(build_node_finding(self.target, "was never told to reboot"))
        description = f"{name} is up again with a new boot id"
        context.wait_until_passes(
            lambda: self._check_rebooted(self._get_reboot_run),
            description,
            within=self._limits.reboot,
        )
        boot = context.or_placeholder(lambda: self.machines.boot_id(self.target), "another")
        self.record("boot id after", boot)
        return f"{name} is up again: node and API have a new boot id"

    def _check_rebooted(self, get_run: Callable[[], reboot.RebootRun]) -> Findings:
        """Return findings unless both the machine and its Node object report a new boot."""
        return check_all(
            lambda: reboot.check_machine_rebooted(get_run(), self.previous_boot, self.target),
            lambda: reboot.check_node_reports_new_boot(
                self.nodes.node_object(self.target), self.previous_boot, self.target
            ),
        )

    def _check_node_agents_ready(self) -> Findings:
        """Return findings unless the rebooted worker has its Cilium agent or DaemonSet pods."""
        if not self._has_cilium:
            pods = self.pods.on_node(self.target)
            return reboot.check_daemonsets_ready(pods, self._ready_daemonsets, self.target)
        return check_one_ready_pod_per_node(self.pods.via_api(), CILIUM_AGENT, [self.target])

    def check_during_fault(self) -> Findings:
        """Wait until the node is stably Ready, then return findings about its state and identity.

        It must keep its label and identity, its Cilium agent must be Ready, and no NotReady taint
        may remain.
        """
        context, limits, node = self.context, self._limits, self.target
        agents = "Cilium agent is" if self._has_cilium else "DaemonSet pods are"
        # If the node has only just met the deadline, the wait below is no longer than the period
        # that it must observe. So that period starts with the result that confirmed the reboot.
        context.or_placeholder(self._start_ready_period, None)
        context.wait_and_report(
            self._check_ready_long_enough,
            f"{node.name} is Ready again and stays so",
            within=ceil(self.deadline.remaining) + limits.ready_holds,
        )
        context.wait_and_report(
            lambda: check_all(
                lambda: reboot.check_no_not_ready_taints(self.nodes.node_object(node), node),
                self._check_node_agents_ready,
            ),
            f"{node.name} has no NotReady taints and its {agents} Ready",
            within=limits.reboot_residue,
        )
        context.clear_cache()
        heartbeat, machine = self.heartbeats.for_node(node), self.machines.identity(node)
        return check_all(
            lambda: check_nodes_ready([heartbeat], limits),
            lambda: reboot.check_node_identity_preserved(
                heartbeat.node, machine, self.previous_boot, node, context.cluster
            ),
        )

    def _start_ready_period(self) -> None:
        """Start counting how long the node is Ready, if the last query showed that it is."""
        registered_node = self.nodes.node_object(self.target)
        condition = registered_node.get_condition("Ready") if registered_node else None
        if condition and condition.status == "True":
            self._ready_period = time.monotonic(), condition.since

    def _check_ready_long_enough(self) -> Findings:
        """Return a finding unless the node has been Ready without interruption for long enough.

        The period restarts whenever a check does not observe it as Ready. Taints may last longer
        and are checked afterwards.
        """
        before, self._ready_period = self._ready_period, None
        heartbeat, limits = self.heartbeats.for_node(self.target), self.context.cluster.limits
        if heartbeat.node:
            untainted = structs.replace(heartbeat.node.spec, taints=())
            heartbeat = replace(heartbeat, node=structs.replace(heartbeat.node, spec=untainted))
        if findings := check_nodes_ready([heartbeat], limits):
            return findings
        condition = heartbeat.node.get_condition("Ready") if heartbeat.node else None
        since, now = condition.since if condition else None, time.monotonic()
        self._ready_period = before if before and before[1] == since else (now, since)
        lasted = now - self._ready_period[0]
        if lasted >= limits.ready_holds:
            return ()
        expected = f"must stay Ready for {limits.ready_holds:g} s"
        return (build_node_finding(self.target, f"has been Ready for {int(lasted)} s", expected),)

    def recovery_steps(self) -> Sequence[Step]:
        """Return no steps, because the machine comes back by itself."""
        return ()

    def wait_for_recovery(self) -> None:
        """Wait until any reboot has finished and the target and its Cilium agent are Ready."""
        context, node = self.context, self.target
        agents = "Cilium agent" if self._has_cilium else "DaemonSet pods"
        # Right after the request, a machine still looks normal, and the API reports it as Ready
        # for even longer. A timeout is ignored, so that a machine that never reboots is reported
        # as not rebooted rather than as lost.
        with suppress(AssertionError):
            description = f"a reboot of {node.name} that is under way has ended"
            context.wait_until_passes(
                self._check_no_reboot_in_progress, description, within=ceil(self.deadline.remaining)
            )
        context.wait_until_passes(
            lambda: check_all(
                lambda: check_nodes_ready([self.heartbeats.for_node(node)], self._limits),
                self._check_node_agents_ready,
            ),
            f"{node.name} and its {agents} are Ready",
            within=ceil(self.deadline.remaining),
        )

    def _check_no_reboot_in_progress(self) -> Findings:
        """Return findings if a reboot of the worker was requested and has not completed."""
        if self.reboot_step is None or not self.context.was_attempted(self.reboot_step):
            return ()
        run = self._get_reboot_run()
        return (
            ()
            if reboot.was_reboot_never_requested(run, self.previous_boot)
            else self._check_rebooted(lambda: run)
        )
