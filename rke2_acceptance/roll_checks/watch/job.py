"""Follows the job with which system-upgrade-controller upgrades a released node."""

from __future__ import annotations

import time
from dataclasses import dataclass
from typing import TYPE_CHECKING

from rke2_acceptance.inventory.text import sanitize
from rke2_acceptance.queries.findings import Diagnose, Finding, Findings, Fix, PermanentFinding
from rke2_acceptance.queries.kube import objects
from rke2_acceptance.queries.kube.model import parse_list
from rke2_acceptance.queries.kube.nodes import Nodes
from rke2_acceptance.queries.kube.pod_model import PodObject
from rke2_acceptance.queries.kube.pods import parse_selected_pods
from rke2_acceptance.queries.kube.workloads import Job
from rke2_acceptance.roll_checks.plans import Plans, format_word

if TYPE_CHECKING:
    from rke2_acceptance.queries.kube.model import Condition
    from rke2_acceptance.queries.kube.pods import Pod
    from rke2_acceptance.queries.query import Query
    from rke2_acceptance.roll_checks.context import RollContext
    from rke2_acceptance.roll_checks.plans import Plan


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
