"""Follows the Job of a released node, and explains why it has not finished."""

from dataclasses import dataclass
from typing import Final
from urllib.parse import quote

from rke2_acceptance.cluster.queries.deadline import Deadline
from rke2_acceptance.cluster.queries.findings import (
    Diagnose,
    Finding,
    Findings,
    Fix,
    PermanentFinding,
)
from rke2_acceptance.cluster.queries.kube.pod_model import PodObject
from rke2_acceptance.cluster.queries.requests import HttpResponse, KubeGet
from rke2_acceptance.common.messages.text import sanitize
from rke2_acceptance.operations.roll_checks.plans import check_plan_is_valid, format_word
from rke2_acceptance.operations.roll_checks.upgrade_jobs import (
    UpgradeJobs,
    format_delete_command,
    format_kubectl_for_node,
    has_started,
)
lazy from rke2_acceptance.cluster.queries.kube.pod_model import ContainerStatus
lazy from rke2_acceptance.cluster.queries.kube.workloads import Job
lazy from rke2_acceptance.cluster.queries.query import Query
lazy from rke2_acceptance.operations.roll_checks.context import RollContext
lazy from rke2_acceptance.operations.roll_checks.plans import Plan
lazy from rke2_acceptance.operations.roll_checks.upgrade_jobs import ControllerState

_LOG_LINES: Final = 3
_LOG_BYTES: Final = 4096
_MAX_DETAIL_LENGTH: Final = 300
_ORDINARY_WAITS: Final = frozenset({"", "ContainerCreating", "PodInitializing"})


@dataclass
class JobFollower:
    """Waits for the controller to finish one node, and remembers why it has not.

    Attributes:
        has_seen_job: Whether the controller has created a Job for the node.
        has_begun: Whether the Job has begun to change the node.
        closed_window: The Plan that waits for its window, if that is why there is no Job.
        cause: What the Job's pods showed last. A Job that exceeds its deadline loses its pod.
    """

    has_seen_job: bool = False
    has_begun: bool = False
    closed_window: Plan | None = None
    cause: tuple[str, ...] = ()
    _start_deadline: Deadline | None = None

    def check_job_finished(self, roll: RollContext) -> Query[Findings]:
        """Return a finding until the controller has marked the node as done."""
        state: ControllerState = yield roll.query(UpgradeJobs).state.subquery()
        name = roll.node.name
        node = state.released.get(name)
        plan = next((plan for plan in state.plans if node and plan.selects(node)), None)
        if node is None or plan is None:
            hint = Diagnose("kubectl get plans.upgrade.cattle.io -A -o yaml")
            return (PermanentFinding(f"no Plan selects {name} any more", hint=hint),)
        if plan.is_done_with(node):
            return ()
        jobs = state.get_jobs(name)
        job = jobs.find_current_job(plan)
        self.has_begun |= jobs.is_changing_node
        if job is None:
            return (self._describe_missing_job(roll, plan),)
        self.has_seen_job = True
        pods = jobs.list_pods(job)
        self.has_begun |= job.complete or any(map(has_started, pods))
        yield from self._remember_cause(roll, pods)
        return (self._describe_job(roll, job, pods),)

    def _is_overdue(self, roll: RollContext) -> bool:
        """Return whether the Job should have started by now."""
        self._start_deadline = self._start_deadline or Deadline(roll.limits.roll_recovery)
        return self._start_deadline.expired

    def _describe_missing_job(self, roll: RollContext, plan: Plan) -> Finding:
        """Return the finding for a released node that has no Job."""
        name = roll.node.name
        if invalid := check_plan_is_valid(plan):
            return invalid[0]
        if plan.waits_for_window:
            self.closed_window = plan
            return PermanentFinding(f"the window of Plan {plan} is closed, so {name} has to wait")
        observed = f"system-upgrade-controller has started no job for {name}"
        if self.has_seen_job:
            observed = f"the job that upgrades {name} was deleted before it had finished"
        condition = plan.status.find("Complete")
        details = [sanitize(f"Plan {plan}: {condition}", _MAX_DETAIL_LENGTH)] if condition else []
        return (PermanentFinding if self._is_overdue(roll) else Finding)(
            observed, details=[*details, *self.cause], hint=Diagnose(plan.format_controller_logs())
        )

    def _describe_job(self, roll: RollContext, job: Job, pods: list[PodObject]) -> Finding:
        """Return the finding for a Job whose node is not done, permanent if it never will be."""
        name = roll.node.name
        if any(map(has_started, pods)):
            # kubectl fails on a container that has not started, unless it may ignore that.
            arguments = "logs --all-containers --ignore-errors --tail=50"
            diagnose = format_kubectl_for_node(job.namespace, arguments, name)
        else:
            # The events outlive a pod that was deleted, by the deadline or by a withdrawal.
            diagnose = f"kubectl -n {format_word(job.namespace)} get events"
        # RKE2's restart can end the first pod, so only the Job's own condition means failure.
        if failure := job.status.find("Failed", "True"):
            reason = sanitize(f"{failure.reason}: {failure.message}", _MAX_DETAIL_LENGTH)
            retry = f"once it is fixed, allow a new job: {format_delete_command(job)}"
            return PermanentFinding(
                f"the job that upgrades {name} failed, and may have left the node cordoned",
                details=[reason, *self.cause],
                hint=Fix(f"find the cause: {diagnose}\n{retry}"),
            )
        observed = f"the job that upgrades {name} has not finished"
        finding_type = Finding
        if not self.has_begun:
            problem = "stays Pending" if pods else "has not been created"
            observed = f"the pod that upgrades {name} {problem}"
            finding_type = PermanentFinding if self._is_overdue(roll) else Finding
        return finding_type(observed, details=self.cause, hint=Diagnose(diagnose))

    def _remember_cause(self, roll: RollContext, pods: list[PodObject]) -> Query[None]:
        """Keep the state and the last log lines of the newest pod that shows something."""
        # A pod that is being deleted shows only that it was killed.
        for pod in (pod for pod in pods if not pod.deleting):
            container = _find_current_container(pod)
            if summary := describe_pod(pod, container):
                lines: list[str] | None = []
                if container and not container.state.waiting:
                    lines = yield from _read_log_tail(roll, pod, container.name)
                if lines is not None or summary not in self.cause:
                    self.cause = (summary, *(lines or ()))
                return


def _find_current_container(pod: PodObject) -> ContainerStatus | None:
    """Return the first container that has not succeeded. They run one after the other."""
    statuses = (*pod.status.init_container_statuses, *pod.status.container_statuses)
    for status in statuses:
        if status.state.terminated is None or status.state.terminated.exit_code:
            return status
    return None


def describe_pod(pod: PodObject, container: ContainerStatus | None) -> str:
    """Return what a Job's pod is doing or why it has failed, or nothing if it is only starting."""
    parts: list[str] = []
    if unscheduled := pod.status.find("PodScheduled", "False"):
        parts = ["its pod cannot be scheduled", unscheduled.reason, unscheduled.message]
    elif pod.status.reason:
        parts = [f"its pod is {pod.status.phase}", pod.status.reason, pod.status.message]
    elif container is not None:
        subject = f"its container `{container.name}`"
        state = container.state
        if state.terminated:
            parts = [f"{subject} exited with {state.terminated.exit_code}", state.terminated.reason]
        elif state.running:
            parts = [f"{subject} had not finished"]
        elif state.waiting and state.waiting.reason not in _ORDINARY_WAITS:
            parts = [f"{subject} cannot start", state.waiting.reason, state.waiting.message]
    return sanitize(": ".join(filter(None, parts)), _MAX_DETAIL_LENGTH)


def _read_log_tail(roll: RollContext, pod: PodObject, container: str) -> Query[list[str] | None]:
    """Return the last lines of a container's log, or None while its kubelet is unreachable."""
    path = PodObject.path_of(quote(pod.name, safe=""), quote(pod.namespace, safe=""))
    options = f"container={quote(container, safe='')}&tailLines={_LOG_LINES}"
    path += f"/log?{options}&limitBytes={_LOG_BYTES}"
    result = yield KubeGet(path, roll.limits.api_request, is_log=True)
    if not isinstance(result, HttpResponse) or result.status != 200:
        return None
    lines = result.body.decode(errors="replace").splitlines()[-_LOG_LINES:]
    # The console shows only three details, so the lines share one.
    text = " | ".join(sanitize(line, _MAX_DETAIL_LENGTH) for line in lines if line.strip())
    return [f"log: {text}"] if text else []
