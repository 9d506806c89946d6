"""Predicts whether Argo CD would heal an edit with a full sync, and what that sync could harm.

Argo CD heals only the edited object if the last sync had the current revisions and sources. After
any other commit, even to another directory, the heal is a full sync. That runs the Application's
hooks, and applies the fields under `ignoreDifferences` too.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from msgspec import to_builtins

from rke2_acceptance.cluster.queries.results import excerpt

if TYPE_CHECKING:
    from rke2_acceptance.components.argocd.application import Application


def heals_with_full_sync(application: Application) -> bool:
    """Return whether the next self-heal would sync the whole Application."""
    if (last_sync := application.operation) is None:
        return True
    spec = application.spec
    result = last_sync.result
    current = application.status.sync
    if spec.sources:
        return _differ((result.revisions, result.sources), (current.revisions, spec.sources))
    return _differ((result.revision, result.source), (current.revision, spec.source))


def _differ(synced: object, desired: object) -> bool:
    """Return whether Argo CD would see a difference between these parts of an Application."""
    return _drop_defaults(to_builtins(synced)) != _drop_defaults(to_builtins(desired))


def _drop_defaults(value: object) -> object:
    """Remove empty fields, which a manifest may spell out and Argo CD's status may omit."""
    if isinstance(value, list | tuple):
        return [_drop_defaults(item) for item in value]
    if not isinstance(value, dict):
        return value
    # In Helm's values, `false` and an empty string override the chart's defaults.
    fields = {
        key: item if key == "valuesObject" else _drop_defaults(item) for key, item in value.items()
    }
    return {key: item for key, item in fields.items() if item}


def find_full_sync_risk(application: Application) -> str:
    """Return why a self-heal could do more than restore the edited object, or "" if it cannot."""
    if not heals_with_full_sync(application):
        return ""
    last_sync = application.operation
    resources = (*application.status.resources, *(last_sync.resources if last_sync else ()))
    for resource in resources:
        if resource.hook or resource.hook_type:
            return f"would run the hook {excerpt(str(resource))}"
        # A sync replaces a Job that is marked for it, and so runs it again.
        if (resource.group, resource.kind) == ("batch", "Job"):
            return f"may run {excerpt(str(resource))} again"
    spec = application.spec
    if spec.ignore_differences and not spec.sync_policy.respects_ignored_differences:
        return "would overwrite the fields under `ignoreDifferences`"
    if "Replace=true" in spec.sync_policy.sync_options:
        return "would replace every object (Replace=true), and so reset what is not in Git"
    # A finished hook is usually deleted, so only the result of a sync that ran it still shows it.
    unseen = "may run hooks: they cannot be seen unless the last sync was full and succeeded"
    return "" if last_sync and last_sync.has_run_all_hooks else unseen
