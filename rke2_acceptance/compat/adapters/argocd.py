"""Attributes that the results of the Argo CD fixtures had in earlier releases."""

from __future__ import annotations

from typing import TYPE_CHECKING

from msgspec import UNSET

from rke2_acceptance.cluster.queries.json_models import parse_optional_time

if TYPE_CHECKING:
    from datetime import datetime

    from rke2_acceptance.cluster.queries.kube.argocd import ManagedResource, Operation
    from rke2_acceptance.components.argocd.application import Application
    from rke2_acceptance.components.argocd.cli import RepositoryConnection


def compared_source(application: Application) -> tuple[str, str, str] | None:
    """Return the repository, path and revision of Argo CD's last comparison, or None."""
    compared = application.status.sync.compared_to
    if compared is UNSET:
        return None
    return compared.source.repo, compared.source.path, compared.source.target_revision


def conditions(application: Application) -> tuple[tuple[str, str], ...]:
    """Return the type and the message of each condition of an Argo CD Application."""
    return tuple((condition.type, condition.message) for condition in application.status.conditions)


def has_run_all_hooks(operation: Operation) -> bool:
    """Return whether it was a successful full sync, whose result lists any hooks."""
    request = operation.order.sync
    skips_hooks = request.resources or request.sync_strategy.apply is not None
    return operation.phase == "Succeeded" and not (skips_hooks or request.dry_run)


def history_length(application: Application) -> int:
    """Return the number of entries in the sync history."""
    return len(application.status.history)


def prunes(application: Application) -> bool:
    """Return whether automated sync is enabled and deletes resources that left Git."""
    automated = application.spec.sync_policy.automated
    return automated.enabled and automated.prune


def self_heals(application: Application) -> bool:
    """Return whether automated sync is enabled and reverts changes made in the cluster."""
    automated = application.spec.sync_policy.automated
    return automated.enabled and automated.self_heal


def reconciled_at(application: Application) -> datetime | None:
    """Return when Argo CD last compared the Application with Git, or None if it never did."""
    return parse_optional_time(application.status.reconciled_at)


def destination_server(application: Application) -> str:
    """Return the URL of the destination cluster, or else its name."""
    return application.spec.destination.server or application.spec.destination.name


def source_count(application: Application) -> int:
    """Return how many sources the Application has."""
    source = application.spec.source
    return len(application.spec.sources) or int(source != type(source)())


def kind_and_name(resource: ManagedResource) -> str:
    """Return the resource's kind and name, such as `Deployment web`."""
    return f"{resource.kind} {resource.name}"


def attempted_at(connection: RepositoryConnection) -> datetime | None:
    """Return when Argo CD last tried to connect to the Git repository, or None."""
    return parse_optional_time(connection.connection_state.attempted_at)
