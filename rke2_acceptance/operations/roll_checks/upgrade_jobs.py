"""The Jobs that system-upgrade-controller runs for released nodes, and the check for leftovers."""

from collections.abc import Iterator
from dataclasses import dataclass
from functools import partial
from typing import Final

from rke2_acceptance.cluster.queries.findings import (
    Diagnose,
    Finding,
    Findings,
    Fix,
    PermanentFinding,
)
from rke2_acceptance.cluster.queries.kube import objects
from rke2_acceptance.cluster.queries.kube.model import parse_list
from rke2_acceptance.cluster.queries.kube.pod_model import PodObject
from rke2_acceptance.cluster.queries.kube.workloads import Job
from rke2_acceptance.cluster.queries.query import Observer, Query, query
from rke2_acceptance.common.messages.text import count_and_name, sanitize
from rke2_acceptance.operations.roll_checks.plans import Plans, format_word
from rke2_acceptance.procedures.rolls.rules import list_nodes_in_transition
from rke2_acceptance.procedures.rolls.state import RELEASE_LABEL
lazy from rke2_acceptance.cluster.queries.kube.model import Object
lazy from rke2_acceptance.cluster.queries.kube.nodes import RegisteredNode
lazy from rke2_acceptance.operations.roll_checks.context import RollContext
lazy from rke2_acceptance.operations.roll_checks.plans import Plan

NODE_LABEL: Final = "upgrade.cattle.io/node"
PLAN_LABEL: Final = "upgrade.cattle.io/plan"


def has_started(pod: PodObject) -> bool:
    """Return whether one of the pod's containers has run.

    The phase does not tell, because a pod is still Pending while it cordons or drains its node.
    """
    statuses = (*pod.status.init_container_statuses, *pod.status.container_statuses)
    return pod.status.phase in {"Running", "Succeeded"} or any(
        status.state.running or status.state.terminated for status in statuses
    )


@dataclass(frozen=True, slots=True)
class NodeJobs:
    """The controller's Jobs for one node, and their pods."""

    jobs: tuple[Job, ...] = ()
    pods: tuple[PodObject, ...] = ()

    @property
    def unfinished_jobs(self) -> list[Job]:
        """Return the Jobs that may still create a pod."""
        return [job for job in self.jobs if not job.failed and not job.complete]

    @property
    def waiting_pods(self) -> list[PodObject]:
        """Return the pods that have not started, and still can."""
        return [pod for pod in self.pods if not (has_started(pod) or pod.finished or pod.deleting)]

    @property
    def is_changing_node(self) -> bool:
        """Return whether a Job has begun to change the node, and is running or will try again."""
        owners = {job.uid for job in self.unfinished_jobs}
        return any(
            not pod.finished or (pod.controller is not None and pod.controller.uid in owners)
            for pod in self.pods
            if has_started(pod)
        )

    @property
    def is_active(self) -> bool:
        """Return whether the node is being changed, or can be without anyone's further action."""
        return bool(self.unfinished_jobs or self.waiting_pods or self.is_changing_node)

    def find_current_job(self, plan: Plan) -> Job | None:
        """Return the Job for the Plan as it is now. While it exists, no other one is created."""
        wanted = plan.status.latest_hash
        return next(
            (job for job in self.jobs if job.metadata.labels.get(plan.done_label) == wanted), None
        )

    def list_pods(self, job: Job) -> list[PodObject]:
        """Return the pods of a Job, newest first."""
        pods = (pod for pod in self.pods if pod.controller and pod.controller.uid == job.uid)
        return sorted(pods, key=lambda pod: pod.metadata.exists_since, reverse=True)


@dataclass(frozen=True, slots=True)
class ControllerState:
    """What the controller is doing for the Plans that wait for the release label.

    Attributes:
        plans: Those Plans.
        released: The nodes that have the label, by name.
        jobs: The Jobs of those Plans, by the name of their node.
    """

    plans: tuple[Plan, ...]
    released: dict[str, RegisteredNode]
    jobs: dict[str, NodeJobs]

    def get_jobs(self, name: str) -> NodeJobs:
        """Return the Jobs and pods for a node, which may have none."""
        return self.jobs.get(name, NodeJobs())

    def list_outdated_plans(self) -> list[Plan]:
        """Return the Plans whose status still describes a node that has lost its label.

        The controller does not notice that a node stops matching a Plan. If such a node is released
        again, the Plan's status does not change, and the controller creates no Job.
        """
        outdated = []
        for plan in self.plans:
            selected = {
                node.get_label("kubernetes.io/hostname") or node.name
                for node in self.released.values()
                if plan.selects(node)
            }
            if set(plan.status.applying) - selected or (plan.waits_for_window and not selected):
                outdated.append(plan)
        return outdated


class UpgradeJobs(Observer):
    """Queries of the Jobs that upgrade RKE2."""

    @query
    def state(self) -> Query[ControllerState]:
        """Return the Plans that wait for the release label, with their nodes and Jobs."""
        observer = self.observer_for(Plans)
        all_plans, released = yield (
            observer.all_plans.subquery(),
            observer.released_nodes.subquery(),
        )
        plans = tuple(plan for plan in all_plans if plan.roll_ids)
        namespaces = self.or_placeholder(
            lambda: sorted({plan.namespace for plan in plans}), ["<namespace>"]
        )
        request = partial(objects.build_list_request, self.cluster, label_selector=NODE_LABEL)
        responses = yield [
            (request(Job.path_in(namespace)), request(PodObject.path_in(namespace)))
            for namespace in namespaces
        ]
        jobs: list[Job] = []
        pods: list[PodObject] = []
        for job_list, pod_list in responses:
            jobs += objects.parse_response(job_list, partial(parse_list, kind=Job))
            pods += objects.parse_response(pod_list, partial(parse_list, kind=PodObject))
        return ControllerState(plans, released, group_by_node(plans, jobs, pods))


def group_by_node(
    plans: tuple[Plan, ...], jobs: list[Job], pods: list[PodObject]
) -> dict[str, NodeJobs]:
    """Return the Jobs and pods of these Plans by the name of the node that they upgrade."""
    names = {(plan.namespace, plan.name) for plan in plans}
    items: dict[str, list[Object]] = {}
    for item in (*jobs, *pods):
        labels = item.metadata.labels
        if (item.namespace, labels.get(PLAN_LABEL)) in names:
            items.setdefault(labels.get(NODE_LABEL, ""), []).append(item)
    return {
        name: NodeJobs(
            tuple(item for item in group if isinstance(item, Job)),
            tuple(item for item in group if isinstance(item, PodObject)),
        )
        for name, group in items.items()
    }


def format_kubectl_for_node(namespace: str, arguments: str, name: str) -> str:
    """Return a kubectl command that selects the Jobs or pods that upgrade a node."""
    selector = format_word(f"{NODE_LABEL}={name}")
    return f"kubectl -n {format_word(namespace)} {arguments} -l {selector}"


def format_delete_command(item: Object) -> str:
    """Return the command that deletes a Job or a pod, which may have expired by then."""
    target = f"{item.kind_name.lower()} {format_word(item.name)}"
    return f"kubectl -n {format_word(item.namespace)} delete {target} --ignore-not-found"


def check_no_other_release(roll: RollContext) -> Query[Findings]:
    """Return a finding for each node that has the release label or a Job out of turn."""
    state: ControllerState = yield roll.query(UpgradeJobs).state.subquery()
    with_active_job = (name for name, jobs in state.jobs.items() if jobs.is_active)
    roll.record_observed(
        f"The release label is on {count_and_name(state.released, 'node')}, and an upgrade job is "
        f"active for {count_and_name(with_active_job, 'node')}.",
        *(f"{step}.release-label" for step in ("before", "next", "after")),
    )
    current = roll.current_node.name if roll.current_node else None
    in_turn = list_nodes_in_transition(roll.state)
    if current:
        in_turn = [current, *roll.state.reserved_nodes]
    findings: list[Finding] = []
    for name in sorted(state.released.keys() | state.jobs.keys()):
        node = state.released.get(name)
        value = node.get_label(RELEASE_LABEL) if node else None
        is_released = value == roll.state.id and name in in_turn
        # A Job may only start the node that is about to be changed anyway.
        if not is_released and (value is not None or name != current):
            findings += _describe_leftovers(roll, name, value, state.get_jobs(name))
    return tuple(findings)


def _describe_leftovers(
    roll: RollContext, name: str, label: str | None, jobs: NodeJobs
) -> Iterator[Finding]:
    """Yield one finding about a node whose turn it is not, if it has a label or an active Job."""
    where = sanitize(name, 253)
    if jobs.is_changing_node:
        # Without the label, the controller may delete the Job in the middle of its work.
        command = format_kubectl_for_node(jobs.pods[0].namespace, "get jobs,pods", name)
        yield Finding(
            f"system-upgrade-controller is upgrading {where}",
            where=where,
            expected="but it is not its turn",
            hint=Diagnose(f"leave the job and the node's labels alone until it ends: {command}"),
        )
        return
    unlabel = [] if label is None else [f"kubectl label node {format_word(name)} {RELEASE_LABEL}-"]
    if jobs.is_active:
        leftovers = [*jobs.unfinished_jobs, *(p for p in jobs.waiting_pods if not p.controller)]
        yield PermanentFinding(
            f"a leftover job of system-upgrade-controller can upgrade {where} at any time",
            where=where,
            expected="but it is not its turn",
            hint=Fix("\n".join([*unlabel, *map(format_delete_command, leftovers)])),
        )
    elif label is not None:
        is_of_this_roll = label == roll.state.id
        yield PermanentFinding(
            f"{where} has the label {RELEASE_LABEL}={sanitize(label, 63)}",
            where=where,
            expected="but it is not its turn" if is_of_this_roll else "left by an earlier roll",
            hint=Fix(unlabel[0]),
        )


def check_controller_can_start_job(roll: RollContext) -> Query[Findings]:
    """Return a finding for whatever would keep the controller from creating the node's Job."""
    state: ControllerState = yield roll.query(UpgradeJobs).state.subquery()
    findings: list[Finding] = []
    for plan in state.plans:
        job = state.get_jobs(roll.node.name).find_current_job(plan)
        if job and (job.failed or job.complete):
            outcome = "failed" if job.failed else "completed"
            finding = PermanentFinding(
                f"an earlier job for {roll.node.name} has {outcome}, and no other can start",
                hint=Fix(f"once the node is ready for a new job: {format_delete_command(job)}"),
            )
            findings.append(finding)
    for plan in state.list_outdated_plans():
        if roll.state.id in plan.roll_ids:
            observed = f"system-upgrade-controller has not updated the status of Plan {plan}"
            findings.append(Finding(observed, hint=Diagnose(plan.format_controller_logs())))
    return tuple(findings)
