"""Reads the Applications below the root, and warns about those that are unhealthy.

Argo CD gives a child Application no health in its parent, so the root stays Synced and Healthy
whatever happens to the workloads.
"""

from __future__ import annotations

import shlex
from collections import deque
from dataclasses import dataclass
from typing import TYPE_CHECKING

from rke2_acceptance.cluster.queries.findings import Diagnose, Finding, Level
from rke2_acceptance.cluster.queries.results import excerpt
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.argocd.application import describe_unhealthy_resources

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator

    from rke2_acceptance.cluster.queries.kube.argocd import ManagedResource
    from rke2_acceptance.components.argocd.application import Application
    from rke2_acceptance.components.argocd.argocd import ArgoCd


@dataclass(frozen=True, slots=True)
class Child:
    """An Application that another one manages.

    Attributes:
        resource: Its entry in the parent's status.
        application: The Application, or None if it is missing or could not be read.
        read_problem: Why `application` is None, worded to follow its name.
    """

    resource: ManagedResource
    application: Application | None = None
    read_problem: str = ""


def iterate_children(
    argocd: ArgoCd, root: Application, should_descend: Callable[[Child], bool] = lambda _: True
) -> Iterator[Child]:
    """Yield this cluster's Applications at any depth below the root, nearest first."""
    # An Application may manage itself or its parent.
    visited = {(root.namespace, root.name)}
    pending = deque(root.status.resources)
    while pending:
        resource = pending.popleft()
        key = (resource.namespace, resource.name)
        if (resource.group, resource.kind) != ("argoproj.io", "Application") or key in visited:
            continue
        visited.add(key)
        child = _fetch_child(argocd, resource)
        if child.application and child.application.is_in_cluster and should_descend(child):
            pending += child.application.status.resources
        yield child


def _fetch_child(argocd: ArgoCd, resource: ManagedResource) -> Child:
    """Read the Application that its parent lists."""
    try:
        application = argocd.child_application.refresh(resource.namespace, resource.name)
    except InconclusiveError as error:
        return Child(resource, read_problem=f"was not checked: {excerpt(str(error))}")
    return Child(resource, application, "" if application else "does not exist")


def list_child_warnings(children: Iterable[Child]) -> list[Finding]:
    """Return a warning for each child that is unhealthy, differs from Git or could not be read."""
    warnings = []
    for child in children:
        application = child.application
        problems = _list_problems(application) if application else [child.read_problem]
        if problems:
            resource = child.resource
            command = (
                "kubectl",
                "-n",
                resource.namespace,
                "describe",
                "application",
                resource.name,
            )
            warnings.append(
                Finding(
                    f"the child {excerpt(str(resource))} {' and '.join(problems)}",
                    details=describe_unhealthy_resources(application) if application else (),
                    hint=Diagnose(shlex.join(command)),
                    level=Level.WARN,
                )
            )
    return warnings


def _list_problems(application: Application) -> list[str]:
    """Return what is wrong with an Application. The normal states of a rollout do not count."""
    status = application.status
    faulty_health = {"Degraded", "Unknown"}
    faulty_sync = {"Unknown"}
    is_retrying = application.operation is not None and application.operation.retry_count > 0
    if is_retrying or not application.is_syncing:
        faulty_health.add("Missing")
        faulty_sync.add("OutOfSync")
    problems = []
    if status.health.status in faulty_health:
        problems.append(f"has the health {status.health.status}")
    if status.sync.status in faulty_sync:
        problems.append(f"has the sync status {status.sync.status}")
    errors = dict.fromkeys(item.type for item in status.conditions if item.type.endswith("Error"))
    problems += [f"has a {excerpt(error)}" for error in errors]
    if application.has_failed_commit:
        problems.append("failed its last sync")
    return problems
