"""H27: Argo CD keeps every Application synced and healthy."""

import shlex
from collections.abc import Iterator
from datetime import datetime
from functools import partial
from typing import Final

from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.cluster.queries.context import Measurement
from rke2_acceptance.cluster.queries.findings import Finding, Fix, Level, Urgency
from rke2_acceptance.cluster.queries.json_models import parse_optional_time
from rke2_acceptance.cluster.queries.kube import kubectl, objects
from rke2_acceptance.cluster.queries.kube.lists import is_kind_absent
from rke2_acceptance.cluster.queries.results import excerpt
from rke2_acceptance.cluster.queries.subjects import Kind, Subject
from rke2_acceptance.common.messages.times import format_minute
from rke2_acceptance.components.argocd.application import (
    describe_unhealthy_resources,
    explain_condition,
    explain_sync,
    to_application,
)
from rke2_acceptance.components.argocd.argocd import APPLICATION_CONTROLLER
from rke2_acceptance.components.argocd.cli import (
    format_argocd_hint,
    get_argocd_namespace,
    quote_error,
)
from rke2_acceptance.components.argocd.comparison_errors import advise_refresh
from rke2_acceptance.operations.diagnosis.causes import API_CAUSE, ETCD_NOSPACE_CAUSE
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.cluster.queries.json_models import JsonObject
lazy from rke2_acceptance.components.argocd.application import Application
lazy from rke2_acceptance.operations.health.context import HealthContext

_INSTALLED: Final = "argocd installed"
"""The key of the fact that records that an earlier run found Argo CD in this cluster."""
_WORKLOADS: Final = frozenset({"Deployment", "StatefulSet", "DaemonSet"})
_MAX_RESOURCES: Final = 5


def check_applications(ctx: HealthContext) -> Iterator[Finding]:
    """Yield the findings of every Application, and one if the root Application is missing."""
    if ctx.previous_facts.get(_INSTALLED):
        ctx.facts[_INSTALLED] = True
    return ctx.isolate("argocd", _check_applications(ctx), symptom_of=(API_CAUSE,))


def _check_applications(ctx: HealthContext) -> Iterator[Finding]:
    """Fetch the Applications, yield their findings, and record their number and age."""
    request = objects.build_list_request(ctx.cluster, "/apis/argoproj.io/v1alpha1/applications")
    result = ctx.client.send([request])[request]
    if is_kind_absent(ctx, result):
        yield _describe_not_installed(ctx)
        return
    items = objects.parse_response(result, kubectl.parse_list_items)
    ctx.facts[_INSTALLED] = True
    ctx.record(Measurement("applications", len(items)))
    applications: list[Application] = []

    def check_item(item: JsonObject) -> Iterator[Finding]:
        # The items of a list need not repeat their kind.
        applications.append(application := to_application({"kind": "Application", **item}))
        yield from _check_application(ctx, application)

    for item in items:
        yield from ctx.isolate("argocd", check_item(item))
    if len(applications) == len(items):
        yield from _check_root(ctx, applications)
    reconcile_times = [
        parse_optional_time(application.status.reconciled_at) for application in applications
    ]
    if oldest := min(filter(None, reconcile_times), default=None):
        age = max(0, round(_get_age_seconds(ctx, oldest)))
        limit = ctx.limits.argocd_status_age
        ctx.record(Measurement("application_status_age", age, "seconds", maximum=limit))


def _describe_not_installed(ctx: HealthContext) -> Finding:
    """Return a failure, or a warning if the runbook may not have installed Argo CD yet."""
    if not ctx.cluster.has(Part.RUNBOOK_SITE):
        message = "Argo CD is one of the cluster's parts, but its Application CRD does not exist"
        diagnose = ("kubectl get pods -A -l app.kubernetes.io/part-of=argocd",)
        return Finding(message, code="H27.not-installed", where="argocd", diagnose=diagnose)
    if ctx.facts.get(_INSTALLED) and _get_root(ctx.cluster):
        message = "Argo CD was installed, but its Application CRD is gone"
        diagnose = (f"kubectl -n {get_argocd_namespace(ctx.cluster)} get pods",)
        return Finding(message, code="H27.not-installed", where="argocd", diagnose=diagnose)
    return Finding(
        "not installed",
        code="H27.not-installed",
        where="argocd",
        level=Level.WARN,
        urgency=Urgency.AT_RISK,
    )


def _get_root(cluster: Cluster) -> str | None:
    """Return the root Application as `namespace/name`, or None if the inventory has none."""
    if not cluster.names.keys() & {"argocd_application", "infrastructure_repository"}:
        return None
    return f"{get_argocd_namespace(cluster)}/{cluster.names.get('argocd_application', 'root')}"


def _get_namespace(cluster: Cluster, application: Application) -> str:
    """Return Argo CD's namespace. Unless the inventory says otherwise, Applications are in it."""
    is_known = "argocd_namespace" in cluster.names or cluster.has(Part.RUNBOOK_SITE)
    return get_argocd_namespace(cluster) if is_known else application.namespace


def _get_subject(application: Application) -> str:
    """Return the Application as `namespace/name`."""
    return f"{application.namespace}/{application.name}"


def _check_root(ctx: HealthContext, applications: list[Application]) -> Iterator[Finding]:
    """Yield a finding if the root Application is missing, or if there are no Applications."""
    root, diagnose = _get_root(ctx.cluster), ("kubectl get applications -A",)
    if root and root not in map(_get_subject, applications):
        files = "-f kubernetes/gitops/app.project.yaml -f kubernetes/gitops/app.root.yaml"
        fix = (
            Fix(f"in the infrastructure checkout: kubectl apply {files}")
            if ctx.cluster.has(Part.RUNBOOK_SITE)
            else Fix("Apply its manifest again, or correct `names.argocd_application`."),
        )
        message = "the root Application does not exist"
        yield Finding(message, code="H27.missing", where=root, diagnose=diagnose, fix=fix)
    elif not applications:
        message = "Argo CD is installed, but has no Application"
        yield Finding(
            message, code="H27.missing", where="argocd", level=Level.WARN, diagnose=diagnose
        )


def _check_application(ctx: HealthContext, application: Application) -> Iterator[Finding]:
    """Yield the findings of one Application, with its advice and its cause."""
    subject = _get_subject(application)
    if not application.status.sync.status and _is_recent(ctx, application.created):
        return
    if stale := _describe_stale_status(ctx, application):
        # Everything else in a stale status may have changed since.
        yield stale
        return
    describe = ("kubectl", "-n", application.namespace, "describe", "application", application.name)
    is_root = subject == _get_root(ctx.cluster)
    workloads = tuple(
        f"workload {resource.namespace}/{resource.name}"
        for resource in application.status.resources
        if resource.kind in _WORKLOADS
    )
    for check in (_check_deletion, _check_conditions, _check_sync, _check_health):
        for finding in check(ctx, application):
            # Argo CD does not store the health of each object in the Application.
            is_unhealthy = finding.code == "H27.unhealthy"
            show = _format_app_get(ctx.cluster, subject) if is_unhealthy else shlex.join(describe)
            yield finding.copy_with(
                diagnose=(show, *finding.diagnose),
                cause=finding.cause or f"application {subject}",
                symptom_of=workloads if check is _check_health else finding.symptom_of,
                namespace="" if is_root else application.spec.destination.namespace,
            )


def _format_app_get(cluster: Cluster, *arguments: str) -> str:
    """Return the advice to run `argocd app get` with these arguments."""
    # Only the runbook installs the `argocd` command on the admin host.
    if cluster.has(Part.RUNBOOK_SITE):
        return format_argocd_hint(cluster, "app", "get", *arguments)
    command = shlex.join(("argocd", "app", "get", *arguments))
    return f"Use Argo CD's web UI, or run `{command}` where you are logged in to Argo CD."


def _describe_stale_status(ctx: HealthContext, application: Application) -> Finding | None:
    """Return a finding if the controller has stopped comparing the Application with Git."""
    reconciled_at, limit = (
        parse_optional_time(application.status.reconciled_at),
        ctx.limits.argocd_status_age,
    )
    if reconciled_at and _get_age_seconds(ctx, reconciled_at) > limit:
        message = f"Argo CD last compared the Application at {format_minute(reconciled_at)}"
    elif not reconciled_at and not application.status.sync.status:
        message = "Argo CD has never compared the Application"
    else:
        return None
    namespace = _get_namespace(ctx.cluster, application)
    return Finding(
        message,
        code="H27.stale",
        where=_get_subject(application),
        expected=f"expected within {limit / 60:g} minutes",
        diagnose=(f"kubectl -n {namespace} logs {APPLICATION_CONTROLLER}-0 --tail=50",),
        cause=f"workload {namespace}/{APPLICATION_CONTROLLER}",
        symptom_of=(ETCD_NOSPACE_CAUSE,),
        subjects=[
            Subject(Kind.WORKLOAD, f"{namespace}/{APPLICATION_CONTROLLER}"),
            Subject(Kind.COMPONENT, APPLICATION_CONTROLLER, application.name),
        ],
    )


def _check_deletion(ctx: HealthContext, application: Application) -> Iterator[Finding]:
    """Yield a finding if the root Application is terminating, or another one is stuck."""
    subject, since = _get_subject(application), application.deleting
    is_root = subject == _get_root(ctx.cluster)
    if since and (is_root or not _is_recent(ctx, since)):
        message = f"the Application has been terminating since {format_minute(since)}"
        yield Finding(
            message, code="H27.deleting", where=subject, level=Level.FAIL if is_root else Level.WARN
        )


def _check_conditions(ctx: HealthContext, application: Application) -> Iterator[Finding]:
    """Yield a failure for each error condition, and a warning for any other condition."""
    for condition in application.status.conditions:
        subject = _get_subject(application)
        details = (quote_error(condition.message),)
        message = f"the Application has the condition {excerpt(condition.type)}"
        if not condition.type.endswith("Error"):
            yield Finding(
                message, code="H27.warning", where=subject, level=Level.WARN, details=details
            )
            continue
        finding = Finding(message, code="H27.error", where=subject)
        finding = explain_condition(finding, application, condition.type, condition.message)
        if condition.type == "ComparisonError":
            # When Git or the repo-server is down, every Application has this condition.
            repo_server = f"workload {_get_namespace(ctx.cluster, application)}/argocd-repo-server"
            cause = f"comparison with {application.spec.source.repo or subject}"
            finding = finding.copy_with(cause=cause, symptom_of=(repo_server,))
            finding = advise_refresh(finding, _format_app_get(ctx.cluster, subject, "--refresh"))
        yield finding


def _check_health(ctx: HealthContext, application: Application) -> Iterator[Finding]:
    """Yield a finding unless the Application is Healthy or is still being deployed."""
    subject = _get_subject(application)
    health = application.status.health.status or "Unknown"
    message = f"the Application's health is {excerpt(health)}"
    unhealthy = partial(
        Finding,
        code="H27.unhealthy",
        where=subject,
        expected="expected Healthy",
        details=describe_unhealthy_resources(application),
    )
    if health == "Suspended":
        yield Finding(message, code="H27.suspended", where=subject, level=Level.WARN)
    elif health == "Progressing":
        if not _is_rolling_out(ctx, application):
            message += f" for more than {ctx.limits.transition / 60:g} minutes"
            yield unhealthy(message)
    elif health == "Missing" and (
        _is_syncing(ctx, application) or _awaits_first_manual_sync(application)
    ):
        return
    elif health != "Healthy":
        yield unhealthy(message)


def _check_sync(ctx: HealthContext, application: Application) -> Iterator[Finding]:
    """Yield a finding if the Application is not Synced, or its sync is stuck or failed."""
    subject, sync = _get_subject(application), application.operation
    status = application.status.sync.status
    if sync and sync.running and not _is_syncing(ctx, application):
        message = f"a sync has been running for more than {ctx.limits.transition / 60:g} minutes"
        yield explain_sync(Finding(message, code="H27.sync-stuck", where=subject), sync)
    elif status == "OutOfSync":
        for finding in _check_out_of_sync(ctx, application):
            yield explain_sync(finding, sync) if sync else finding
    elif status != "Synced":
        if not any(condition.type.endswith("Error") for condition in application.status.conditions):
            message = f"the Application's sync status is {excerpt(status)}"
            yield Finding(
                message, code="H27.out-of-sync", where=subject, expected="expected Synced"
            )
    elif sync and sync.failed and not application.sync_requested:
        message = "the Application is Synced, but its last sync failed"
        finding = Finding(message, code="H27.sync-failed", where=subject, level=Level.WARN)
        yield explain_sync(finding, sync)


def _check_out_of_sync(ctx: HealthContext, application: Application) -> Iterator[Finding]:
    """Yield a finding for an OutOfSync Application unless it is being deployed."""
    subject, sync, status = _get_subject(application), application.operation, application.status
    # A busy Application can be deploying at every run, but not the same commit each time.
    lasted = ctx.measure_duration(f"{subject} OutOfSync at {status.sync.revision}").total_seconds()
    # The status is compared again shortly after a sync, and only then says Synced.
    finished = sync.finished if sync and not sync.failed else None
    just_synced = finished is not None and _get_age_seconds(ctx, finished) < ctx.limits.argocd_sync
    deploying = just_synced or _is_syncing(ctx, application) or _is_rolling_out(ctx, application)
    if deploying and (lasted < ctx.limits.transition or (sync and sync.running)):
        return
    differing = [resource for resource in status.resources if resource.sync == "OutOfSync"]
    details = tuple(f"{excerpt(str(row))} differs from Git" for row in differing[:_MAX_RESOURCES])
    # Only the runbook installs the `argocd` command on the admin host.
    has_cli = ctx.cluster.has(Part.RUNBOOK_SITE)
    diff = (format_argocd_hint(ctx.cluster, "app", "diff", subject),) if has_cli else ()
    finding = partial(
        Finding, code="H27.out-of-sync", where=subject, details=details, diagnose=diff
    )
    policy = application.spec.sync_policy.automated
    only_leftovers = bool(differing) and all(resource.requires_pruning for resource in differing)
    if policy.enabled and sync and sync.failed:
        yield finding("the Application is OutOfSync, and its automated sync failed")
    elif policy.enabled and policy.self_heal and (policy.prune or not only_leftovers):
        yield finding("the Application is OutOfSync, and automated sync does not correct it")
    else:
        yield finding("the Application is OutOfSync and waits for a manual sync", level=Level.WARN)


def _awaits_first_manual_sync(application: Application) -> bool:
    """Return whether a manually synced Application is OutOfSync and was never synced."""
    manual = not application.spec.sync_policy.automated.enabled
    never_synced = application.operation is None and not application.status.history
    return manual and never_synced and application.status.sync.status == "OutOfSync"


def _is_syncing(ctx: HealthContext, application: Application) -> bool:
    """Return whether a sync is requested or running, and has not taken too long yet."""
    sync, state = application.operation, f"{_get_subject(application)} syncing"
    if sync and sync.running:
        return _began_recently(ctx, sync.started, state)
    return application.sync_requested and _began_recently(ctx, None, state)


def _is_rolling_out(ctx: HealthContext, application: Application) -> bool:
    """Return whether the Application is Progressing, and has not taken too long yet."""
    health, state = application.status.health, f"{_get_subject(application)} Progressing"
    since = parse_optional_time(health.last_transition_time)
    return health.status == "Progressing" and _began_recently(ctx, since, state)


def _began_recently(ctx: HealthContext, since: datetime | None, state: str) -> bool:
    """Return whether a state began less than `limits.transition` ago.

    If `since` is None, the start is the first run that observed the state.
    """
    return _is_recent(ctx, since or ctx.now - ctx.measure_duration(state))


def _is_recent(ctx: HealthContext, moment: datetime | None) -> bool:
    """Return whether the moment is known and less than `limits.transition` ago."""
    return moment is not None and _get_age_seconds(ctx, moment) < ctx.limits.transition


def _get_age_seconds(ctx: HealthContext, moment: datetime) -> float:
    """Return how many seconds have passed since the given time."""
    return (ctx.now - moment).total_seconds()
