"""The lock of a `watch` that paces system-upgrade-controller, and the job of a released node."""

from __future__ import annotations

import platform
import time
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any

from rke2_acceptance.applylog.liveness import may_run_be_alive
from rke2_acceptance.drills.locks import DrillRefusedError, describe_lock_owner
from rke2_acceptance.inventory.installation import COMMAND
from rke2_acceptance.inventory.text import sanitize
from rke2_acceptance.inventory.verdicts import CheckFailedError
from rke2_acceptance.queries.findings import Diagnose, Finding, Findings, Fix, PermanentFinding
from rke2_acceptance.queries.kube import objects
from rke2_acceptance.queries.kube.model import parse_list
from rke2_acceptance.queries.kube.nodes import Nodes
from rke2_acceptance.queries.kube.pod_model import PodObject
from rke2_acceptance.queries.kube.pods import parse_selected_pods
from rke2_acceptance.queries.kube.workloads import Job
from rke2_acceptance.rolls.checks.plans import Plans, format_word

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rke2_acceptance.drills.locks import DrillLocks
    from rke2_acceptance.queries.kube.model import Condition
    from rke2_acceptance.queries.kube.pods import Pod
    from rke2_acceptance.queries.query import Query
    from rke2_acceptance.rolls.checks.context import RollContext
    from rke2_acceptance.rolls.checks.plans import Plan


def lock_for_roll(locks: DrillLocks, roll_id: str, log_folder: Path) -> str | None:
    """Take the lock, and return a note if it was taken over from a dead run of the same roll.

    Raises:
        DrillRefusedError: A run holds the lock that is not known to be dead.
    """
    locks.owner |= {
        "roll": roll_id,
        "gates": ["upgrade watch"],
        "log": str(log_folder.resolve()),
        "log_inode": log_folder.stat().st_ino,
    }
    try:
        locks.lock()
    except DrillRefusedError:
        holder = locks.read_lock_owner()
        if holder.get("roll") != roll_id:
            raise
        if not _is_known_dead(holder):
            raise DrillRefusedError(_describe_other_watch(holder)) from None
        locks.take_over(str(holder["run"]))
        return f"took over the lock of the run {sanitize(str(holder['run']), 80)}, which has died"
    return None


def require_own_lock(locks: DrillLocks) -> None:
    """Fail if someone has released this run's lock, so that two runs never pace together."""
    if locks.read_lock_owner().get("run") != locks.owner["run"]:
        locks.locked = False
        raise CheckFailedError(Finding("this run no longer holds the lock, so it releases nothing"))


def _describe_other_watch(holder: Mapping[str, Any]) -> Finding:
    """Return a finding that names the other `watch` of this roll, and says how to replace it."""
    lock = describe_lock_owner(dict(holder))
    operator, host = (sanitize(str(holder.get(key)), 80) for key in ("operator", "host"))
    return Finding(
        f"a `watch` by {operator} on {host} holds the lock of this roll, and may still be running",
        details=lock.details,
        hint=Fix(
            "if that run is dead or cut off, release its lock; it then releases no further node:\n"
            f'{COMMAND.gates} --release-lock="NAME: reason"'
        ),
        code=lock.code,
    )


def _is_known_dead(holder: Mapping[str, Any]) -> bool:
    """Return whether the kernel of this machine shows that the holder's process has ended.

    Silence proves nothing about a run on another workstation, which may only be cut off. The inode
    tells this machine from another with the same name, such as a container.
    """
    with suppress(KeyError, OSError, TypeError, ValueError):
        folder = Path(holder["log"])
        is_here = (holder["host"], holder["log_inode"]) == (platform.node(), folder.stat().st_ino)
        return is_here and not may_run_be_alive(folder, holder["run"])
    return False


@dataclass
class JobFollower:
    """Waits for the controller to finish one node, and remembers why it has not.

    Attributes:
        may_be_running: Whether the controller may still be working on the node. The label must
            then stay, because the controller deletes the job of a node that it no longer selects.
    """

    may_be_running: bool = True
    _pod_state: str = ""
    _unscheduled_since: float | None = None

    def check_job_finished(self, roll: RollContext) -> Query[Findings]:
        """Return a finding until the controller has marked the node as done."""
        self.may_be_running, name = True, roll.node.name
        plans, node = yield (
            roll.query(Plans).all_plans.subquery(),
            roll.query(Nodes).node_object.subquery(roll.node),
        )
        plan = next((plan for plan in plans if node and plan.selects(node)), None)
        if plan is None:
            self.may_be_running = False
            hint = Diagnose("kubectl get plans.upgrade.cattle.io -A -o yaml")
            return (PermanentFinding(f"no Plan selects {name} any more", hint=hint),)
        if plan.is_done_with(node):
            self.may_be_running = False
            return ()
        selector = ",".join(
            f"upgrade.cattle.io/{key}={value}"
            for key, value in (
                ("plan", plan.name),
                ("node", name),
                ("version", plan.status.latest_version),
            )
        )
        job_list, pod_list = yield [
            objects.build_list_request(roll.cluster, path, label_selector=selector)
            for path in (Job.path, PodObject.path)
        ]
        jobs = objects.parse_response(job_list, parse_job_failures)
        pods = objects.parse_response(pod_list, parse_selected_pods).pods
        return (self._describe(roll, plan, f"-l {format_word(selector)}", jobs, pods),)

    def _describe(
        self,
        roll: RollContext,
        plan: Plan,
        selection: str,
        jobs: dict[str, Condition | None],
        pods: tuple[Pod, ...],
    ) -> Finding:
        """Return the finding for a node that is not done, permanent if it never will be."""
        name = roll.node.name
        # RKE2's restart can end the first pod, so only the job's own condition means failure.
        pod = min(pods, key=lambda pod: pod.finished, default=None)
        # A job that exceeds its deadline loses its pod, and with it the cause.
        self._pod_state = _describe_pod(pod) if pod else self._pod_state
        details = list(filter(None, [self._pod_state]))
        self.may_be_running = None in jobs.values() and any(pod.node for pod in pods)
        if not jobs:
            logs = plan.format_kubectl("logs deployment/system-upgrade-controller --tail=50")
            observed = f"system-upgrade-controller has started no job for {name}"
            return Finding(observed, hint=Diagnose(f"is the window of Plan {plan} open? {logs}"))
        logs = plan.format_kubectl(f"logs {selection} --all-containers --tail=50")
        if None not in jobs.values():
            job, failure = next(iter(jobs.items()))
            assert failure is not None
            delete = plan.format_kubectl(f"delete job {format_word(job)}")
            return PermanentFinding(
                f"the job that upgrades {name} failed, which leaves a cordon in place",
                details=[sanitize(f"{failure.reason}: {failure.message}", 300), *details],
                hint=Fix(f"find the cause: {logs}\nonce it is fixed, allow a new job: {delete}"),
            )
        if pod is None or pod.node:
            self._unscheduled_since = None
            observed = f"the job that upgrades {name} has not finished"
            return Finding(observed, details=details, hint=Diagnose(logs))
        self._unscheduled_since = self._unscheduled_since or time.monotonic()
        is_stuck = time.monotonic() - self._unscheduled_since > roll.limits.roll_recovery
        return (PermanentFinding if is_stuck else Finding)(
            f"the pod that upgrades {name} stays Pending",
            details=details,
            hint=Diagnose(plan.format_kubectl(f"describe pod {selection}")),
        )


def parse_job_failures(text: str) -> dict[str, Condition | None]:
    """Parse a list of Jobs, and return by name the condition of each failure, or else None."""
    return {job.name: job.status.find("Failed", "True") for job in parse_list(text, Job)}


def _describe_pod(pod: Pod) -> str:
    """Return the state of a job's pod, with the most specific cause that the API gives."""
    messages = [
        *(container.message for container in pod.containers),
        *(condition.message for condition in pod.conditions if condition.status != "True"),
    ]
    parts = [f"its pod is {pod.phase}", pod.reason, next(filter(None, messages), "")]
    return sanitize(": ".join(filter(None, parts)), 300)
