"""H30 to H32: controllers have their pods, DNS is served, and Jobs succeed."""

import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Any, Final

from rke2_acceptance.cluster.inventory.parts import Cni, Part
from rke2_acceptance.cluster.queries.context import Measurement, node_cause
from rke2_acceptance.cluster.queries.findings import Finding, Fix, Level, Urgency
from rke2_acceptance.cluster.queries.kube.custom_resources import HelmChart
from rke2_acceptance.cluster.queries.kube.lists import (
    get_endpoints,
    get_latest_events,
    get_nodes,
    get_objects,
    get_pods,
)
from rke2_acceptance.cluster.queries.kube.model import Reference
from rke2_acceptance.cluster.queries.kube.services import Service
from rke2_acceptance.cluster.queries.kube.workloads import (
    WORKLOAD_KINDS,
    CronJob,
    DaemonSet,
    Job,
    Workload,
)
from rke2_acceptance.cluster.queries.subjects import Kind, Subject
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.messages.text import format_age, format_count, format_first_names
from rke2_acceptance.components.pods.dns_service import find_dns_services, list_name_servers
from rke2_acceptance.operations.diagnosis.add_ons import ADD_ONS, COREDNS
from rke2_acceptance.operations.diagnosis.causes import (
    ETCD_NOSPACE_CAUSE,
    list_dead_node_ids,
    workload_cause,
)
from rke2_acceptance.operations.health.api_findings import (
    build_object_finding,
    get_level_for_age,
    has_lasted,
    is_recent,
    needs_api,
    seconds_since,
)
from rke2_acceptance.operations.health.checks.pods import (
    find_outside_causes,
    is_starting,
    waits_by_design,
)
from rke2_acceptance.operations.health.checks.webhook_calls import list_webhook_causes
lazy from rke2_acceptance.cluster.inventory.access import IpAddress
lazy from rke2_acceptance.cluster.queries.kube.model import Condition
lazy from rke2_acceptance.cluster.queries.kube.nodes import RegisteredNode
lazy from rke2_acceptance.cluster.queries.kube.pods import PodSummary
lazy from rke2_acceptance.operations.health.context import HealthContext

# The other workloads of those charts, which cannot stand in for the main one.
_AUXILIARY: Final = re.compile(
    r"autoscaler|node-?local|node-cache|default-?backend|cilium-(operator|envoy|node-init)|hubble"
    r"|clustermesh|spire|whereabouts|dhcp|dynamic-networks|webhook"
)
# The DaemonSet of each CNI as RKE2 installs it, and the names that its own manifests use.
_CNI_AGENTS: Final = {
    Cni.CANAL: ("kube-system/rke2-canal", r"(rke2-)?canal"),
    Cni.CALICO: ("calico-system/calico-node", r"calico-node"),
    Cni.CILIUM: ("kube-system/cilium", r"cilium"),
    Cni.FLANNEL: ("kube-system/kube-flannel-ds", r"kube-flannel(-ds)?"),
}
_SYSTEM_NAMESPACES: Final = frozenset({"kube-system", "calico-system"})
_FITS_NO_NODE: Final = "matches no node"
_FIT_DAEMON_SET: Final = Fix(
    "Compare the DaemonSet's node selector and tolerations with the nodes' labels and taints."
)
_NO_LEADER: Final = "H18.no-leader kube-controller-manager"


@needs_api
def check_controllers(ctx: HealthContext) -> Iterator[Finding]:
    """Yield the Deployments, StatefulSets and DaemonSets that differ from their desired state."""
    owned: dict[tuple[str, str], list[PodSummary]] = {}
    for pod in get_pods(ctx):
        if pod.owner and not pod.finished:
            owned.setdefault((pod.owner, pod.workload), []).append(pod)
    nodes = get_nodes(ctx)
    total_desired = 0
    total_available = 0
    for controller in (item for kind in WORKLOAD_KINDS for item in get_objects(ctx, kind)):
        if controller.deleting:
            continue
        pods = owned.get((controller.pod_owner, str(controller.metadata)), [])
        available = controller.available
        if controller.metadata.namespace in _SYSTEM_NAMESPACES:
            # A status can be stale, so the cluster's own components must show their pods too.
            available = min(available, sum(pod.ready for pod in pods))
        total_desired += controller.desired
        total_available += min(available, controller.desired)
        yield from _check_controller(ctx, controller, available, pods, nodes)
    ctx.record(Measurement("available_replicas", total_available, minimum=total_desired))


def _check_controller(
    ctx: HealthContext,
    controller: Workload,
    available: int,
    pods: Sequence[PodSummary],
    nodes: Mapping[str, RegisteredNode],
) -> Iterator[Finding]:
    """Yield the controller's most serious problem, unless it is a normal transition."""
    name = controller.metadata
    status = controller.status
    gated = sum(waits_by_design(ctx, pod) for pod in pods)
    missed_deadline = _find_missed_deadline(controller, gated)
    problem = _find_problem(controller, available + gated, missed_deadline)
    if problem is None:
        return
    code, message, level = problem
    failure = status.find("ReplicaFailure", "True") or missed_deadline
    activity = [name.changed_at, *(pod.deletion_due or pod.since for pod in pods)]
    activity += [
        condition.last_update_time or condition.changed_at for condition in status.conditions
    ]
    # The state includes the progress, so that a long rollout that keeps advancing is not stuck.
    is_stuck = has_lasted(ctx, f"{code} {name} {name.generation} {controller.outdated}")
    if not (failure or is_stuck) and is_recent(ctx, max(activity)):
        return
    broken = [pod for pod in pods if not pod.ready or find_outside_causes(pod, nodes)]
    outside = [find_outside_causes(pod, nodes, ctx.skipped) for pod in broken]
    error = str(failure or "")
    if not failure and len(pods) < controller.desired:
        error = _find_creation_error(ctx, name)
    webhooks = list_webhook_causes(ctx, error)
    fields: dict[str, Any] = {"symptom_of": (*webhooks, ETCD_NOSPACE_CAUSE, _NO_LEADER)}
    if outside and all(outside) and not failure:
        explanations = dict.fromkeys(cause for pod_causes in outside for cause in pod_causes)
        fields = {"symptom_of": tuple(explanations), "namespace": ""}
    yield build_object_finding(
        code,
        controller.kind_name.lower(),
        name,
        f"the {controller.kind_name} {message}",
        level=level,
        details=(error,) if error else (),
        cause=workload_cause(name),
        waivable_as=tuple(("H17", str(pod)) for pod in broken),
        remaining=controller.remaining_work,
        subjects=[Subject(Kind.WORKLOAD, str(name))],
        **fields,
    )


def _find_creation_error(ctx: HealthContext, name: Reference) -> str:
    """Return why a controller cannot create pods. Only a Deployment says so in its status."""
    with suppress(InconclusiveError):
        if event := get_latest_events(ctx, "reason=FailedCreate").get(str(name)):
            return event.summary
    return ""


def _find_missed_deadline(controller: Workload, gated: int) -> Condition | None:
    """Return the condition Progressing=False, unless only pods that wait by design cause it."""
    if gated and controller.outdated <= 0 and not controller.has_old_pods:
        return None
    return controller.status.find("Progressing", "False")


def _find_problem(
    controller: Workload, available: int, missed_deadline: Condition | None
) -> tuple[str, str, Level] | None:
    """Return the code, the message and the level of the controller's most serious problem."""
    status = controller.status
    desired = controller.desired
    if available < desired:
        return "H30.unavailable", f"has {available} of {desired} pods available", Level.FAIL
    if controller.has_unobserved_change:
        return "H30.generation", "was changed, but its controller has not reacted", Level.FAIL
    if missed_deadline or controller.is_rolling_out:
        return "H30.rollout", "has a rollout that is stuck", Level.FAIL
    if status.number_misscheduled:
        return "H30.misscheduled", "has pods on nodes that should not run them", Level.WARN
    return None


@needs_api
def check_add_ons(ctx: HealthContext) -> Iterator[Finding]:
    """Yield the bundled charts whose workload was deleted or scaled to zero."""
    controllers = [item for kind in WORKLOAD_KINDS for item in get_objects(ctx, kind)]
    for chart in get_objects(ctx, HelmChart):
        if chart.name not in ADD_ONS or is_recent(ctx, chart.metadata.changed_at):
            continue
        installed = [item for item in controllers if _is_main_workload(item, chart)]
        if any(item.desired for item in installed):
            continue
        workload = str(installed[0]) if installed else ADD_ONS[chart.name]
        state = _describe_absence(installed)
        yield Finding(
            f"{workload} {state}, although the chart {chart.metadata.name} is enabled",
            code="H30.add-on",
            where=workload,
            diagnose=(f"kubectl -n {workload.partition('/')[0]} get deployments,daemonsets",),
            fix=(_FIT_DAEMON_SET,) if state == _FITS_NO_NODE else (),
            cause=workload_cause(workload),
            symptom_of=(workload_cause(f"kube-system/helm-install-{chart.metadata.name}"),),
            subjects=[Subject(Kind.WORKLOAD, workload)],
        )


def _describe_absence(controllers: Sequence[Workload]) -> str:
    """Return why a workload wants no pods. A DaemonSet cannot be scaled."""
    if not controllers:
        return "does not exist"
    return _FITS_NO_NODE if isinstance(controllers[0], DaemonSet) else "is scaled to 0"


def _is_main_workload(controller: Workload, chart: HelmChart) -> bool:
    """Return whether the workload does the chart's job. The chart's values can rename it."""
    if str(controller) == ADD_ONS[chart.name]:
        return True
    component = controller.metadata.labels.get("app.kubernetes.io/component", "")
    names = (controller.name, component, *controller.programs[:1])
    return controller.release == chart.name and not any(map(_AUXILIARY.search, names))


@needs_api
def check_networking(ctx: HealthContext) -> Iterator[Finding]:
    """Yield a finding if the CNI or kube-vip is missing. Neither need come from a chart."""
    cluster = ctx.cluster
    if cluster.network.cni is Cni.OTHER:
        ctx.leave_out("the CNI's presence", "the CNI is not one that RKE2 bundles")
    elif not cluster.has(Part.CILIUM):
        yield from check_cni_agents(ctx, "H30.add-on", cluster.network.cni)
    yield from _check_kube_vip(ctx)


def _check_kube_vip(ctx: HealthContext) -> Iterator[Finding]:
    """Yield a finding unless kube-vip has a pod on every Ready server."""
    # kube-vip runs as a DaemonSet or as static pods. Its cloud provider is a Deployment.
    pods = [
        pod
        for pod in get_pods(ctx)
        if pod.owner in {"DaemonSet", "Node"} and not pod.finished
        if any(program.startswith("kube-vip") for program in pod.programs)
    ]
    servers = {name: node for name, node in get_nodes(ctx).items() if node.runs_api_server}
    is_static = any(pod.owner == "Node" and pod.node in servers for pod in pods)
    if not (is_static or ctx.cluster.has(Part.KUBE_VIP)):
        return
    diagnose = ("kubectl get daemonsets,pods -A -o wide | grep kube-vip",)
    fix = (Fix("Restore kube-vip's DaemonSet or its static pod's manifest for every server."),)
    if not pods:
        message = "kube-vip has no pod, so nothing moves the VIP when a server fails"
        yield Finding(message, code="H30.add-on", where="kube-vip", diagnose=diagnose, fix=fix)
        return
    workloads = {pod.workload for pod in pods}
    daemon_sets = {
        str(item): item.desired
        for item in get_objects(ctx, DaemonSet)
        if str(item) in workloads and (not is_static or _serves_control_plane(item))
    }
    if sum(daemon_sets.values()) >= len(servers):
        # A pod that a DaemonSet wants and lacks is reported with the other controllers.
        return
    served = {pod.node for pod in pods if pod.owner == "Node" or pod.workload in daemon_sets}
    for name, node in servers.items():
        if node.is_ready and name not in served:
            yield Finding(
                f"{name} has no kube-vip pod, so it cannot take over the VIP",
                code="H30.unavailable",
                where=name,
                diagnose=diagnose,
                fix=fix,
                cause="kube-vip",
                symptom_of=(node_cause(name),),
            )


def _serves_control_plane(kube_vip: DaemonSet) -> bool:
    """Return whether this kube-vip holds the API's address, and not only those of Services."""
    return any(
        variable.name == "cp_enable" and variable.value.lower() in {"true", "t", "1"}
        for container in kube_vip.spec.template.spec.containers
        for variable in container.env
    )


def check_cni_agents(ctx: HealthContext, code: str, cni: Cni) -> Iterator[Finding]:
    """Yield a finding unless the CNI's DaemonSet exists and has a pod on every Linux node."""
    usual_name, pattern = _CNI_AGENTS[cni]
    names = [
        str(daemon_set.metadata)
        for daemon_set in get_objects(ctx, DaemonSet)
        if re.fullmatch(pattern, daemon_set.metadata.name)
    ]
    served = {pod.node for pod in get_pods(ctx) if pod.workload in names and not pod.finished}
    unserved = [
        name
        for name, node in get_nodes(ctx).items()
        if node.is_ready and node.is_linux and name not in served
    ]
    subject = next(iter(names), usual_name)
    if not names:
        message = f"{subject} does not exist, so new pods get no network"
    elif unserved and (not served or _wants_too_few_pods(ctx, subject)):
        message = f"{subject} has no pod on {format_first_names(unserved, 5)}"
    else:
        return
    yield Finding(
        message,
        code=code,
        where=subject,
        urgency=Urgency.NODE_DOWN if served else Urgency.CLUSTER_DOWN,
        diagnose=(f"kubectl -n {subject.partition('/')[0]} get daemonsets,pods -o wide",),
        cause=workload_cause(subject),
        symptom_of=(workload_cause(f"kube-system/helm-install-rke2-{cni}"),),
        subjects=[Subject(Kind.WORKLOAD, subject)],
    )


def _wants_too_few_pods(ctx: HealthContext, name: str) -> bool:
    """Return whether the DaemonSet excludes a Ready node, and is not merely replacing a pod."""
    desired = sum(
        daemon_set.desired
        for daemon_set in get_objects(ctx, DaemonSet)
        if str(daemon_set.metadata) == name
    )
    return desired < sum(node.is_ready and node.is_linux for node in get_nodes(ctx).values())


def check_required_workloads(ctx: HealthContext, code: str, *names: str) -> Iterator[Finding]:
    """Yield a finding for each named controller that is missing, scaled to 0 or lacks pods."""
    controllers = [item for kind in WORKLOAD_KINDS for item in get_objects(ctx, kind)]
    for name in names:
        matching = [item for item in controllers if item.metadata.name == name]
        subject = str(matching[0].metadata) if matching else f"kube-system/{name}"
        pods = [pod for pod in get_pods(ctx) if pod.workload == subject and not pod.finished]
        ready = sum(pod.ready for pod in pods)
        desired = matching[0].desired if matching else 0
        if not desired:
            state = _describe_absence(matching)
        elif ready < desired and not all(is_starting(ctx, pod) for pod in pods if not pod.ready):
            state = f"has {ready} of {desired} pods Ready"
        else:
            continue
        yield Finding(
            f"{subject} {state}",
            code=code,
            where=subject,
            diagnose=(f"kubectl -n {subject.partition('/')[0]} get all -o wide | grep {name}",),
            cause=workload_cause(subject),
            symptom_of=tuple(
                cause
                for pod in pods
                for cause in find_outside_causes(pod, get_nodes(ctx), ctx.skipped)
            ),
            subjects=[Subject(Kind.WORKLOAD, subject)],
        )


@needs_api
def check_dns(ctx: HealthContext) -> Iterator[Finding]:
    """Yield a finding unless the Service at the pods' DNS address has a Ready pod."""
    all_services = get_objects(ctx, Service)
    endpoints = get_endpoints(ctx)
    pods = get_pods(ctx)
    counts = []
    for addresses in list_name_servers(ctx.cluster, get_nodes(ctx).values()):
        services = find_dns_services(ctx.cluster, all_services, addresses)
        namespaces = {service.namespace for service in services}
        running = {
            (pod.namespace, pod.name) for pod in pods if pod.namespace in namespaces and pod.ready
        }
        ready = sum(
            not endpoint.target_ref or (service.namespace, endpoint.target_ref.name) in running
            for service in services
            for endpoint in endpoints.get(str(service), ())
            if endpoint.ready
        )
        counts.append(ready)
        if not services:
            yield _describe_missing_dns_service(addresses)
        elif not ready:
            yield _describe_unserved_dns_service(ctx, services[0])
        elif all(address.is_link_local for address in addresses):
            yield from _check_dns_cache(ctx, addresses[0])
    ctx.record(Measurement("dns_endpoints", min(counts), minimum=1))


def _describe_missing_dns_service(addresses: Sequence[IpAddress]) -> Finding:
    """Return the finding for name servers that lead to no Service."""
    return Finding(
        f"no DNS Service answers at {' or '.join(map(str, addresses))}, "
        "so pods cannot resolve names",
        code="H31.no-endpoint",
        where=COREDNS,
        urgency=Urgency.CLUSTER_DOWN,
        diagnose=("kubectl get services -A",),
        fix=(Fix("Restore the DNS Service, with the address that `cluster-dns` gives to pods."),),
        cause=workload_cause(COREDNS),
        subjects=[Subject(Kind.SERVICE, COREDNS)],
    )


def _describe_unserved_dns_service(ctx: HealthContext, service: Service) -> Finding:
    """Return the finding for a DNS Service without a ready endpoint."""
    endpoints = get_endpoints(ctx).get(str(service), ())
    targets = {endpoint.target_ref.name for endpoint in endpoints if endpoint.target_ref}
    pods = [pod for pod in get_pods(ctx) if pod.namespace == service.namespace]
    workload = next((pod.workload for pod in pods if pod.name in targets), str(service))
    server = "CoreDNS" if "coredns" in workload else "the cluster's DNS"
    return Finding(
        f"{server} has no ready endpoint, so pods cannot resolve names",
        code="H31.no-endpoint",
        where=str(service),
        urgency=Urgency.CLUSTER_DOWN,
        diagnose=(
            service.metadata.kubectl("describe", "service"),
            f"kubectl -n {service.namespace} get deployments,pods -o wide",
        ),
        cause=workload_cause(workload),
        symptom_of=list_dead_node_ids(*(endpoint.node_name for endpoint in endpoints)),
        # Stored waivers may have the bundled name for any DNS Service.
        waivable_as=(
            ("H31", COREDNS),
            *(("H17", str(pod)) for pod in pods if pod.workload == workload),
        ),
        subjects=[Subject(Kind.SERVICE, str(service))],
    )


def _check_dns_cache(ctx: HealthContext, address: IpAddress) -> Iterator[Finding]:
    """Warn if no DaemonSet serves a link-local name server. A program on each host still may."""
    if not any(
        "dns" in name
        for daemon_set in get_objects(ctx, DaemonSet)
        if daemon_set.available
        for name in (daemon_set.name, *daemon_set.programs)
    ):
        yield Finding(
            f"pods send their queries to {address}, but no DaemonSet runs a DNS cache",
            code="H31.cache",
            where="node-local DNS",
            level=Level.WARN,
            diagnose=("kubectl get daemonsets -A",),
            fix=(Fix("Restore the node-local DNS cache, unless the hosts themselves run one."),),
        )


@needs_api
def check_jobs(ctx: HealthContext) -> Iterator[Finding]:
    """Yield the Jobs that failed or run too long, and the CronJobs whose last runs all failed."""
    cron_jobs = {str(item.metadata): item for item in get_objects(ctx, CronJob)}
    jobs = [job for job in get_objects(ctx, Job) if not job.installs_chart]
    ctx.record(Measurement("failed_jobs", sum(job.failed for job in jobs)))
    runs: dict[Reference, list[Job]] = {}
    for job in jobs:
        parents = [owner.name for owner in job.metadata.owner_references if owner.kind == "CronJob"]
        name = Reference(parents[0] if parents else job.metadata.name, job.metadata.namespace)
        duration = seconds_since(ctx, job.started)
        is_running = job.status.start_time and not (job.failed or job.complete or job.spec.suspend)
        if is_running and duration > (job.spec.active_deadline_seconds or ctx.limits.job_duration):
            message = f"Job {job.metadata.name} has been running for {format_age(duration)}"
            yield _build_finding("H32.running", name, job, message).copy_with(subjects=())
        if parents:
            runs.setdefault(name, []).append(job)
        elif job.failed:
            yield _build_finding("H32.failed", name, job, "the Job failed")
    for name, history in runs.items():
        yield from _check_cron_job(ctx, name, cron_jobs.get(str(name)), history)


def _check_cron_job(
    ctx: HealthContext, name: Reference, cron_job: CronJob | None, jobs: Sequence[Job]
) -> Iterator[Finding]:
    """Yield a finding if the CronJob has failed since its last success and is not suspended."""
    successes = [job.started for job in jobs if job.complete]
    if cron_job and cron_job.status.last_successful_time:
        successes.append(cron_job.status.last_successful_time)
    last_success = max(successes, default=None)
    failures = [
        job for job in jobs if job.failed and (not last_success or job.started > last_success)
    ]
    if not failures or (cron_job and cron_job.spec.suspend):
        return
    failures.sort(key=lambda job: job.started)
    # Kubernetes keeps only the last failed Job by default, so earlier runs are remembered here.
    observed = ctx.measure_duration(f"{name} fails").total_seconds()
    failing_for = max(observed, seconds_since(ctx, failures[0].started))
    since = f"since its last success on {last_success:%F}" if last_success else "and none succeeded"
    message = f"the CronJob has {format_count(len(failures), 'failed run')} {since}"
    yield _build_finding(
        "H32.cron-job", name, failures[-1], message, get_level_for_age(ctx, failing_for)
    )


def _build_finding(
    code: str, name: Reference, job: Job, message: str, level: Level = Level.WARN
) -> Finding:
    """Return a finding about a Job or CronJob, with the reason why `job` failed."""
    failure = job.status.find("Failed", "True")
    return Finding(
        message,
        code=code,
        where=str(name),
        level=level,
        urgency=Urgency.AT_RISK,
        details=(str(failure),) if failure else (),
        diagnose=(job.metadata.kubectl("describe", "job"),),
        cause=workload_cause(name),
        namespace=name.namespace,
        subjects=[Subject(Kind.WORKLOAD, str(name))],
    )
