"""Examines controllers, Jobs and charts, and follows Services and APIServices to their pods."""

import re
from itertools import takewhile

from rke2_acceptance.cluster.queries.findings import Fix
from rke2_acceptance.cluster.queries.kube.custom_resources import HelmChart
from rke2_acceptance.cluster.queries.kube.lists import get_endpoints
from rke2_acceptance.cluster.queries.kube.model import Reference
from rke2_acceptance.cluster.queries.kube.services import ApiService, Service
from rke2_acceptance.cluster.queries.kube.workloads import (
    HELM_JOB_PREFIX,
    WORKLOAD_KINDS,
    DaemonSet,
    Job,
)
from rke2_acceptance.cluster.queries.secrets import without_traceback
from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.messages.text import format_first_names
from rke2_acceptance.components.control_plane.charts import PendingChart
from rke2_acceptance.components.control_plane.helm_releases import read_releases
from rke2_acceptance.operations.diagnosis.add_ons import ADD_ONS
from rke2_acceptance.operations.diagnosis.causes import workload_cause
from rke2_acceptance.operations.diagnosis.examination.context_steps import suspect_network_policy
from rke2_acceptance.operations.diagnosis.examination.explain import summarize_reason
from rke2_acceptance.operations.diagnosis.examination.helm_log import find_failed_attempt
from rke2_acceptance.operations.diagnosis.examination.node_steps import (
    explain_placement,
    is_temporary_taint,
)
from rke2_acceptance.operations.diagnosis.examination.pod_reduction import reduce_pod_log
from rke2_acceptance.operations.diagnosis.examination.steps import (
    Step,
    follow_error,
    is_chart_in_use,
    lead_to_pods,
    lead_to_ready_pods,
    list_warnings,
)
from rke2_acceptance.operations.diagnosis.examination.subjects import Kind, Subject
from rke2_acceptance.operations.diagnosis.sandboxes import CNI_AGENT
lazy from rke2_acceptance.cluster.queries.kube.model import Object
lazy from rke2_acceptance.cluster.queries.kube.pods import PodSummary
lazy from rke2_acceptance.cluster.queries.kube.workloads import Workload
lazy from rke2_acceptance.operations.diagnosis.examination.object_reader import ObjectReader


def examine_workload(reader: ObjectReader, name: str) -> Step | None:
    """Lead to the workload's broken pods, or return why it has none."""
    if f"/{HELM_JOB_PREFIX}" in name and (release_step := _examine_release(reader, name)):
        return release_step
    step = Step("", (workload_cause(name),), has_failed=False)
    pods = reader.pods_by_workload.get(name, [])
    if controller := reader.find_object(name, *WORKLOAD_KINDS):
        # A pod that was evicted stays in the list long after it has been replaced.
        unfinished = [pod for pod in pods if not pod.finished]
        _examine_controller(reader, controller, unfinished, step)
        pods = unfinished or pods
    elif job := _find_latest_job(reader, name):
        if job.complete or job.status.succeeded:
            return None
        _examine_job(reader, job, pods, step)
    elif not pods:
        _examine_missing_workload(reader, name, step)
    step.leads += follow_error(reader, step)
    suspect_network_policy(reader, step)
    if not step.quotes:
        step.leads += lead_to_pods(reader, pods)
    return step


def examine_restarts(reader: ObjectReader, name: str) -> Step:
    """Lead to the workload's pods that have restarted, first those that are not Ready."""

    def count_restarts(pod: PodSummary) -> int:
        return sum(container.restart_count for container in pod.containers)

    pods = sorted(reader.pods_by_workload.get(name, ()), key=count_restarts, reverse=True)
    restarted = list(filter(count_restarts, pods))
    # An evicted pod keeps its restarts long after it has been replaced.
    restarted = [pod for pod in restarted if not pod.finished] or restarted
    leads = [*lead_to_pods(reader, restarted), *(Subject(Kind.POD, str(pod)) for pod in restarted)]
    return Step("", has_failed=False, leads=leads)


def examine_deletion(reader: ObjectReader, name: str) -> Step:
    """Lead to the workload's pods that are being deleted."""
    pods = [pod for pod in reader.pods_by_workload.get(name, ()) if pod.deletion_due]
    return Step("", has_failed=False, leads=[Subject(Kind.POD, str(pod)) for pod in pods])


def _examine_controller(
    reader: ObjectReader, controller: Workload, pods: list[PodSummary], step: Step
) -> None:
    """Add why a Deployment, StatefulSet or DaemonSet does not create its pods, if it does not."""
    step.label = controller.kind_and_name
    if failure := controller.status.find("ReplicaFailure", "True"):
        step.add_messages("status", [failure.message], _format_conditions_command(controller))
    elif len(pods) < controller.desired:
        _quote_warnings(reader, controller, step)
    elif isinstance(controller, DaemonSet) and not controller.desired:
        explain_placement(reader, controller.spec.template.spec.scheduling_rules, step)
    elif isinstance(controller, DaemonSet) and all(pod.ready for pod in pods):
        _explain_uncovered_agents(reader, controller, pods, step)
    step.has_failed = bool(step.quotes or step.suspect)
    if not (pods or step.has_failed) and controller.desired:
        step.leads.append(Subject(Kind.COMPONENT, "kube-controller-manager", str(controller)))


def _explain_uncovered_agents(
    reader: ObjectReader, daemon_set: DaemonSet, pods: list[PodSummary], step: Step
) -> None:
    """Name the taints that keep the DaemonSet off agents. Another pool's agents may have such."""
    rules = daemon_set.spec.template.spec.scheduling_rules
    agents = {agent.name for agent in reader.ctx.cluster.workers if not agent.label}
    uncovered = sorted((agents & reader.nodes.keys()) - {pod.node for pod in pods})
    taints = [
        f"{taint.key} of {name}"
        for name in uncovered
        if rules.selects(reader.nodes[name])
        for taint in rules.list_blocking_taints(reader.nodes[name])
        if not is_temporary_taint(taint.key)
    ]
    if taints:
        step.suspect = f"{step.label} does not tolerate the taint {format_first_names(taints, 3)}"
        repair = "Find out who has set that taint. Remove it, or give the DaemonSet a toleration."
        step.fix = (Fix(repair, Effect.CHANGES_ETCD),)


def _format_conditions_command(item: Object) -> str:
    """Return the command that shows an object's conditions, whose messages `describe` omits."""
    return item.metadata.kubectl(
        "get", "-o", "jsonpath={.status.conditions}", item.kind_name.lower()
    )


def _quote_warnings(reader: ObjectReader, item: Object, step: Step) -> None:
    """Add the warnings about an object since it last created a pod."""
    events = step.read_events(reader, item.kind_name, item.metadata, item.uid)
    current = takewhile(lambda event: event.reason != "SuccessfulCreate", events)
    command = item.metadata.kubectl("describe", item.kind_name.lower())
    step.add_messages("event", list_warnings(current), command)


def _find_latest_job(reader: ObjectReader, name: str) -> Job | None:
    """Return the Job with this name, or the latest one of the CronJob with this name."""
    pattern = re.compile(rf"{re.escape(name)}(-\d{{8}})?")
    jobs = [job for job in reader.list_objects(Job) if pattern.fullmatch(str(job))]
    return max(jobs, key=lambda job: job.started, default=None)


def _examine_job(reader: ObjectReader, job: Job, pods: list[PodSummary], step: Step) -> None:
    """Add why a Job has no pod, or lead to a pod that runs and does not finish."""
    step.label = f"Job {job}"
    step.has_failed = True
    if any(pod.phase != "Succeeded" for pod in pods):
        step.leads += lead_to_pods(reader, pods) or lead_to_ready_pods(pods)
        return
    _quote_warnings(reader, job, step)
    if failure := job.status.find("Failed", "True"):
        step.add_messages("status", [failure.message], _format_conditions_command(job))
        step.notes.append(
            f"the pods of {step.label} are gone, and so are their logs, unless your log collector "
            "has them"
        )


@without_traceback
def _examine_release(reader: ObjectReader, name: str) -> Step | None:
    """Return Helm's error if the Job hides it. A Job that fails or is stuck is left to its pods."""
    item = reader.find_object(name.replace(HELM_JOB_PREFIX, "", 1), HelmChart)
    pods = reader.pods_by_workload.get(name, [])
    restarts = [container.restart_count for pod in pods for container in pod.containers]
    # A Job that hides a failure is restarted once at most.
    if item is None or max(restarts, default=0) > 1:
        return None
    chart = PendingChart(Reference(item.name, item.namespace))
    releases = read_releases(reader.ctx, [item])
    release = releases.newest.get(chart.name)
    has_failed = release is not None and release.has_failed(reader.ctx.now)
    if not (has_failed or releases.unreadable):
        return None
    job = reader.find_object(name, Job)
    step = Step(f"Job {name}", (workload_cause(name),))
    try:
        attempt = find_failed_attempt(reader, chart.installer, job)
    except InconclusiveError as error:
        attempt = None
        step.notes.append(f"the log of {step.label} was not read: {summarize_reason(error)}")
    if attempt and (has_failed or attempt.has_exited_zero):
        lines = reduce_pod_log(attempt.log.text.splitlines(), has_exited=True)
        step.add_quotes(step.label, lines, chart.logs_command)
        step.is_in_use = is_chart_in_use(reader, step, name)
        step.leads += follow_error(reader, step, name)
        return step
    if not (has_failed and job and job.complete):
        return None
    step.notes.append(f"no error of Helm was found in {step.label}; `helm history` shows it")
    return step


def _examine_missing_workload(reader: ObjectReader, name: str, step: Step) -> None:
    """Lead to the installer of a missing workload, or add why a chart has no installer."""
    if f"/{HELM_JOB_PREFIX}" in name:
        if chart := reader.find_object(name.replace(HELM_JOB_PREFIX, "", 1), HelmChart):
            step.label = f"HelmChart {chart}"
            if failure := chart.status.find("Failed", "True"):
                step.add_messages("status", [failure.message])
            _quote_warnings(reader, chart, step)
            step.has_failed = bool(step.quotes)
        return
    for chart_name, workload in ADD_ONS.items():
        if workload == name:
            step.leads.append(Subject(Kind.WORKLOAD, f"kube-system/{HELM_JOB_PREFIX}{chart_name}"))
    if CNI_AGENT.fullmatch(name):
        step.leads.append(Subject(Kind.NETWORK, next(iter(reader.nodes), "")))


def examine_service(reader: ObjectReader, name: str) -> Step:
    """Lead to a Service's workload or, if its pods are Ready, to the network of their nodes."""
    step = Step(f"Service {name}", (workload_cause(name),), has_failed=False)
    namespace = name.partition("/")[0]
    endpoints = get_endpoints(reader.ctx).get(name, ())
    targets = [f"{namespace}/{item.target_ref.name}" for item in endpoints if item.target_ref]
    pods = [reader.pods[target] for target in targets if target in reader.pods]
    if ready := [pod for pod in pods if pod.ready]:
        step.leads += [Subject(Kind.NETWORK, pod.node) for pod in ready]
        step.leads += lead_to_ready_pods(ready[:1])
        return step
    workloads = [pod.workload for pod in pods]
    service = reader.find_object(name, Service)
    if service and service.spec.selector:
        workloads += [
            str(controller)
            for controller in reader.list_objects(*WORKLOAD_KINDS)
            if controller.namespace == namespace
            if service.spec.selector.items() <= controller.spec.template.metadata.labels.items()
        ]
    if service is None and name not in ADD_ONS.values():
        step.has_failed = True
        step.notes.append(f"{step.label} does not exist")
    step.leads += [Subject(Kind.WORKLOAD, item) for item in dict.fromkeys([*workloads, name])]
    return step


def examine_api_service(reader: ObjectReader, name: str) -> Step | None:
    """Return why an APIService is not available, and lead to its Service."""
    item = reader.find_object(name, ApiService)
    if item is None or item.spec.service is None:
        return None
    step = Step(f"APIService {name}", leads=[Subject(Kind.SERVICE, str(item.spec.service))])
    if condition := item.status.find("Available", "False"):
        step.add_messages("status", [condition.message])
    suspect_network_policy(reader, step, item.spec.service.namespace)
    return step
