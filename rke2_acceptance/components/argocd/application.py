"""Whether the root Application is what was reviewed, and in order (gates G.6, G.7)."""

from __future__ import annotations

import re
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Any

from msgspec import UNSET

from rke2_acceptance.components.argocd.api_types import (
    ApplicationObject,
    ApplicationSpec,
    ApplicationStatus,
    Operation,
)
from rke2_acceptance.components.argocd.messages import (
    format_argocd_hint,
    get_argocd_namespace,
    quote_error,
)
from rke2_acceptance.components.nodes.node_heartbeat import compute_elapsed_bounds
from rke2_acceptance.inventory.text import format_times
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries import fields
from rke2_acceptance.queries.findings import (
    Finding,
    Findings,
    PermanentFinding,
    combine_findings,
    format_findings,
)
from rke2_acceptance.queries.json_models import convert_json
from rke2_acceptance.queries.results import ReadInterval, Unknown, excerpt
from rke2_acceptance.queries.settling import WaitPolicy

if TYPE_CHECKING:
    from collections.abc import Iterator
    from datetime import datetime

    from rke2_acceptance.inventory.cluster import Cluster, Limits
    from rke2_acceptance.queries.clock import Skew

_DEFAULT_SOURCE_PATH = "kubernetes/platform"
_COMMIT_SHA = re.compile(r"[0-9a-f]{7,64}")
_IN_CLUSTER_DESTINATIONS = frozenset({"https://kubernetes.default.svc", "in-cluster"})
"""How a destination calls the cluster that Argo CD runs in."""


@dataclass(frozen=True, slots=True)
class Application:
    """One Application, and when it was `read_interval`; a sync stays `sync_requested` until it has ended."""

    name: str
    spec: ApplicationSpec
    status: ApplicationStatus
    deleting: datetime | None = None
    sync_requested: bool = False
    read_interval: ReadInterval | None = None
    namespace: str = ""
    created: datetime | None = None

    @property
    def operation(self) -> Operation | None:
        """The last sync; None before the first."""
        return None if self.status.operation_state is UNSET else self.status.operation_state

    def __str__(self) -> str:
        return f"Application {self.name}"


def parse_application(text: str, read_interval: ReadInterval | None = None) -> Application:
    """One Application as JSON."""
    return to_application(fields.parse_json(text), read_interval)


def to_application(item: object, read_interval: ReadInterval | None = None) -> Application:
    """Convert an Application that is already parsed, such as an item of a list."""
    document = convert_json(item, ApplicationObject)
    metadata = document.metadata
    return Application(
        metadata.name,
        document.spec,
        document.status,
        deleting=fields.parse_optional_time(metadata.deletion_timestamp),
        sync_requested=document.operation is not UNSET,
        read_interval=read_interval,
        namespace=metadata.namespace,
        created=fields.parse_optional_time(metadata.creation_timestamp),
    )


def get_target_namespace(cluster: Cluster) -> str:
    """The namespace that the first sync makes."""
    return cluster.names.get("argocd_target_namespace", "platform")


def require_inventory_names(cluster: Cluster, *keys: str) -> list[str]:
    """Names of the inventory that have no default."""
    if missing := " and ".join(f"`{key}`" for key in keys if not cluster.names.get(key)):
        raise InconclusiveError(
            Finding(f"`names:` needs {missing}", hint=f"add to {cluster.source}")
        )
    return [cluster.names[key] for key in keys]


def sync_wait_policy(limits: Limits) -> WaitPolicy:
    """A sync ends and is healthy (runbook G, `argocd app wait --timeout 120`)."""
    return WaitPolicy("syncing", limits.argocd_sync, limits.trial_poll)


def check_root_application(
    application: Application | None, cluster: Cluster, clock: Skew | Unknown
) -> Findings:
    """Synced and Healthy, as reviewed, and compared of late by the `clock` of its controller."""
    if application is None:
        return (_describe_missing_application(cluster),)
    look = format_argocd_hint(cluster, "app", "get", application.name, "--refresh")
    found = (
        *_check_spec_matches_inventory(application, cluster),
        *(Finding(why, hint=look) for why in _check_synced_and_healthy(application)),
    )
    return found or combine_findings((), _check_status_is_recent(application, cluster, clock))


def _describe_missing_application(cluster: Cluster) -> str:
    files = "-f kubernetes/gitops/app.project.yaml -f kubernetes/gitops/app.root.yaml"
    name = cluster.names.get("argocd_application", "root")
    return PermanentFinding(
        f"there is no Application {name}", hint=f"once G.5 is green: kubectl apply {files}"
    )


def _check_spec_matches_inventory(application: Application, cluster: Cluster) -> Iterator[str]:
    names, spec, automated = cluster.names, application.spec, application.spec.sync_policy.automated
    apply = "kubectl apply -f kubernetes/gitops/app.root.yaml"
    wrong = partial(PermanentFinding, hint=apply)
    (repository,) = require_inventory_names(cluster, "infrastructure_repository")
    if len(spec.sources) > 1:
        yield wrong(f"{application} has {len(spec.sources)} sources", expected="must have 1")
    for what, has, expected in (
        ("project", spec.project, names.get("argocd_project", "platform")),
        ("repoURL", spec.source.repo, repository),
        ("path", spec.source.path, names.get("argocd_path", _DEFAULT_SOURCE_PATH)),
        ("targetRevision", spec.source.target_revision, names.get("argocd_revision", "main")),
        ("destination namespace", spec.destination.namespace, get_target_namespace(cluster)),
    ):
        if has != expected:
            yield wrong(f"{application}: {what} is {excerpt(has)}", expected=f"must be {expected}")
    if (server := spec.destination.server or spec.destination.name) not in _IN_CLUSTER_DESTINATIONS:
        yield wrong(
            f"{application} applies to cluster {excerpt(server)}", expected="must be in-cluster"
        )
    for what, on in (("prune", automated.prune), ("selfHeal", automated.self_heal)):
        if not (automated.enabled and on):
            yield wrong(
                f"{application} may drift from Git: automated.{what} is off", expected="must be on"
            )
    if application.deleting:
        going = f"{application} is being deleted since {application.deleting:%Y-%m-%dT%H:%M:%SZ}"
        yield PermanentFinding(going, hint=f"look at its finalizers, then: {apply}")


def _check_synced_and_healthy(application: Application) -> Iterator[str]:
    sync, health = application.status.sync, application.status.health.status
    if sync.status != "Synced":
        state = excerpt(sync.status) if sync.status else "not compared yet"
        last = application.operation
        rows = describe_sync(last) if last and (last.running or last.failed) else []
        yield Finding(f"{application} is {state}", expected="must be Synced", details=rows)
    elif (
        sync.compared_to is not UNSET
        and (was := sync.compared_to.source) != application.spec.source
    ):
        source = excerpt(f"{was.repo} {was.path} {was.target_revision}")
        yield Finding(
            f"{application} is Synced to what is not its source any more", details=[source]
        )
    if health != "Healthy":
        yield Finding(f"{application}: its health is {excerpt(health)}", expected="must be Healthy")
    for each in application.status.conditions:
        if each.type.endswith("Error"):
            yield Finding(
                f"{application} has a {excerpt(each.type)}", details=[quote_error(each.message)]
            )


def _check_status_is_recent(
    application: Application, cluster: Cluster, clock: Skew | Unknown
) -> Iterator[str]:
    """A controller that lives compares every 180 s."""
    look, limits = controller_logs_command(cluster), cluster.limits
    if not _COMMIT_SHA.fullmatch(revision := application.status.sync.revision):
        refresh = format_argocd_hint(cluster, "app", "get", application.name, "--refresh")
        yield Finding(
            f"{application} is Synced to {excerpt(revision)}, which is no commit", hint=refresh
        )
    if application.read_interval is None or isinstance(clock, Unknown):
        why = clock.reason if isinstance(clock, Unknown) else "nobody knows when it was read"
        yield format_findings([why], f"the status of {application} may be old")
    elif (compared := fields.parse_optional_time(application.status.reconciled_at)) is None:
        yield Finding(
            f"{application} does not tell when it was last compared (reconciledAt)", hint=look
        )
    else:
        youngest, oldest = compute_elapsed_bounds(compared, application.read_interval, clock)
        rows = [f"last compared at {compared:%Y-%m-%dT%H:%M:%SZ} by its controller's clock"]
        if youngest > limits.argocd_self_heal:
            old = f"the status of {application} is {youngest:.0f} s old"
            yield Finding(
                old, expected=f"allowed {limits.argocd_self_heal:g} s", details=rows, hint=look
            )
        elif oldest < -limits.clock_skew:
            yield Finding(
                f"{application} was compared in the future", details=rows, hint="repair time sync"
            )


def controller_logs_command(cluster: Cluster) -> str:
    """The command that shows what the application controller does."""
    return (
        f"kubectl -n {get_argocd_namespace(cluster)} logs argocd-application-controller-0 --tail=50"
    )


def summarize_application(application: Application) -> dict[str, Any]:
    """What the runbook says to record; an Application of nothing is in order trivially."""
    status, branch = application.status, application.spec.source.target_revision
    return {
        "sync": f"{status.sync.status} to {branch} ({status.sync.revision[:7]})",
        "health": status.health.status,
        "resources": len(status.resources) or "0: Synced and Healthy are trivial",
        "conditions": [each.type for each in status.conditions],
        "history": len(status.history),
    }


def check_last_sync_succeeded(application: Application | None, cluster: Cluster) -> Findings:
    """Its last sync ended Succeeded, of the reviewed source, and says when and which commit."""
    return (
        (_describe_missing_application(cluster),)
        if application is None
        else tuple(_check_last_sync(application, cluster))
    )


def _check_last_sync(application: Application, cluster: Cluster) -> Iterator[str]:
    last, sync = application.operation, f"{application}: its last sync"
    look = format_argocd_hint(cluster, "app", "sync", application.name)
    if last and last.running:
        # Argo CD refuses a second sync while one is in progress.
        look = format_argocd_hint(cluster, "app", "get", application.name, "--show-operation")
        state = f"{sync} is {excerpt(last.phase)}"
        if last.retry_count:
            state += f" and has been retried {format_times(last.retry_count)}"
        yield Finding(state, expected="must be Succeeded", details=describe_sync(last), hint=look)
    elif application.sync_requested:
        yield Finding(
            f"{application}: the sync asked for has not begun",
            hint=controller_logs_command(cluster),
        )
    elif last is None:
        yield Finding(f"{application} was never synced", hint=look)
    elif last.failed:
        yield PermanentFinding(f"{sync} is {last.phase}", details=describe_sync(last), hint=look)
    elif last.phase != "Succeeded":
        yield Finding(f"{sync} is {excerpt(last.phase)}", expected="must be Succeeded")
    elif last.order.sync.dry_run:
        yield PermanentFinding(f"{sync} was a dry run, which applies nothing", hint=look)
    elif not (last.finished and last.result.revision):
        tells = {"when it ended (finishedAt)": last.finished, "its revision": last.result.revision}
        missing = " and ".join(what for what, value in tells.items() if not value)
        yield Finding(f"{sync} does not tell {missing}", hint=look)
    else:
        if last.started and last.finished < last.started:
            yield Finding(f"{sync} ended before it began ({last.started:%H:%M:%S}Z)", hint=look)
        (repository,) = require_inventory_names(cluster, "infrastructure_repository")
        source, path = last.result.source, cluster.names.get("argocd_path", _DEFAULT_SOURCE_PATH)
        yield from (
            PermanentFinding(
                f"{sync} was of {excerpt(was)}", expected=f"must be of {expected}", hint=look
            )
            for was, expected in ((source.repo, repository), (source.path, path))
            if was and was != expected
        )


def describe_sync(sync: Operation) -> list[str]:
    """Return the sync's message, and the first failed object that the message does not explain."""
    rows = [quote_error(sync.message)] if sync.message else []
    for result in sync.result.resources:
        if result.hook_phase in {"Failed", "Error"} and result.message not in sync.message:
            return [*rows, f"{excerpt(str(result))} failed: {quote_error(result.message)}"]
    return rows


def summarize_last_sync(application: Application) -> dict[str, Any]:
    """The last sync, for the record."""
    if (last := application.operation) is None:
        raise InconclusiveError(Finding(f"{application} has no sync to record"))
    # CreateNamespace=true adds the destination namespace to the result, although Git has none.
    applied = [
        row for row in last.resources if (row.kind, row.sync_phase) != ("Namespace", "PreSync")
    ]
    nothing = "0: only the namespace was created" if last.resources else "0: a sync of nothing"
    return {
        "phase": last.phase,
        "revision": last.result.revision,
        "finished": f"{last.finished:%Y-%m-%dT%H:%M:%SZ}" if last.finished else None,
        "applied": len(applied) or nothing,
        "message": last.message,
        "automated": last.order.initiated_by.automated,
    }
