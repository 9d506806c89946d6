"""The drift drill: edit a ConfigMap that Git manages, and wait for Argo CD to restore it.

The edit appends one newline to a value, which is harmless to its consumers. Argo CD's self-heal is
the undo. If Argo CD does not restore the value, the drill restores it and fails.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, NoReturn

from rke2_acceptance.components.argocd.application import (
    Application,
    check_root_application,
    controller_logs_command,
    summarize_last_sync,
)
from rke2_acceptance.components.argocd.argocd import APPLICATION_CONTROLLER, ArgoCd
from rke2_acceptance.components.argocd.drift_edit import ConfigMap, ConfigMapEdit, ManagedObjects
from rke2_acceptance.components.argocd.self_heal import (
    SelfHealTracker,
    get_deferral_reason,
    get_uneditable_reason,
    list_drift_candidates,
)
from rke2_acceptance.drills.placeholders import make_placeholder
from rke2_acceptance.drills.recovery import Recovery
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Finding, Findings, Fix
from rke2_acceptance.queries.kube.argocd import (
    ApplicationSpec,
    ApplicationStatus,
    ManagedResource,
)
from rke2_acceptance.queries.requests import KUBERNETES
from rke2_acceptance.queries.results import Unknown, excerpt, value_or_unknown

if TYPE_CHECKING:
    from collections.abc import Callable

    from rke2_acceptance.drills.context import DrillContext
    from rke2_acceptance.queries.clock import Skew

_LOG_FIELDS = {"host": KUBERNETES}
_PLACEHOLDER_TARGET = ManagedResource(
    "",
    "v1",
    "ConfigMap",
    make_placeholder("namespace"),
    make_placeholder("configmap"),
    sync="Synced",
)
_PLACEHOLDER_APPLICATION = Application(
    make_placeholder("application"),
    ApplicationSpec(),
    ApplicationStatus(resources=(_PLACEHOLDER_TARGET,)),
)


class DriftDrill:
    """One run of the drift drill."""

    def __init__(self, context: DrillContext, record: Callable[[str, object], None]) -> None:
        self._context, self._record = context, record
        self._argocd = ArgoCd(context.cluster, context.client)

    def run(self, defer: Callable[[str], NoReturn]) -> None:
        """Edit a ConfigMap and wait for Argo CD to restore it, or defer if nothing can drift."""
        context, timeout = self._context, self._context.cluster.limits.argocd_self_heal
        clock = value_or_unknown(lambda: self._argocd.clock.refresh(APPLICATION_CONTROLLER))
        before = context.or_placeholder(self._fetch_application, _PLACEHOLDER_APPLICATION)
        if reason := context.or_placeholder(
            lambda: get_deferral_reason(before, context.cluster, clock), ""
        ):
            defer(reason)
        context.lock()
        target, config_map = context.or_placeholder(
            lambda: self._choose_config_map(before), (_PLACEHOLDER_TARGET, ConfigMap.placeholder())
        )
        edit, version = (
            ConfigMapEdit.from_config_map(config_map),
            config_map.metadata.resource_version,
        )
        tracker = SelfHealTracker(
            context.or_placeholder(lambda: self._require_healthy_application(clock), before),
            config_map,
            target,
        )
        self._record("target", f"{edit}, data.{edit.entry}, resourceVersion {version}")
        with context.undo_on_error(partial(self._undo, edit, config_map), "it is not healed"):
            edit.apply(context, config_map)
            check = partial(self._check_healed, edit, tracker)
            context.wait_until_passes(check, f"Argo CD restores {edit}", within=timeout)
        healed_message = "Argo CD restored it"
        Recovery(context, log_fields=_LOG_FIELDS).finish(None, healed_message, seen=healed_message)
        context.or_placeholder(tracker.require_drift_detected, None)

    def _fetch_application(self) -> Application:
        """Fetch the root Argo CD Application, or raise InconclusiveError if it is missing."""
        if (application := self._argocd.application.refresh()) is None:
            raise InconclusiveError(
                Finding("the root Application does not exist (G.6): nothing can drift")
            )
        return application

    def _require_healthy_application(self, clock: Skew | Unknown) -> Application:
        """Fetch the root Application, require that it is Synced and Healthy, and return it.

        This is the baseline: any later sync is attributed to the edit.
        """
        application = self._fetch_application()
        self._context.require(
            lambda: check_root_application(application, self._context.cluster, clock)
        )
        return application

    def _choose_config_map(self, application: Application) -> tuple[ManagedResource, ConfigMap]:
        """Return the first managed ConfigMap that can be edited, with its resource entry."""
        details = []
        for resource in list_drift_candidates(application, self._context.cluster):
            config_map = self._argocd.observer_for(ManagedObjects).config_map.refresh(
                resource.namespace, resource.name
            )
            if config_map is not None and not get_uneditable_reason(config_map):
                return resource, config_map
            details.append(f"{excerpt(str(resource))} {get_uneditable_reason(config_map)}")
        hint = Fix("add a ConfigMap with data to Git")
        raise InconclusiveError(
            Finding(f"no ConfigMap of {application} can be edited", details=details, hint=hint)
        )

    def _check_healed(self, edit: ConfigMapEdit, tracker: SelfHealTracker) -> Findings:
        """Return findings until Argo CD has reverted the edit, then record that sync."""
        application = self._argocd.application.refresh()
        findings = tracker.check_healed(application, edit.fetch_config_map(self._context))
        if application is not None and not findings:
            history = (
                f"{len(tracker.original_application.status.history)} before, "
                f"{len(application.status.history)} after"
            )
            self._record("healed by", summarize_last_sync(application) | {"history": history})
        return tuple(
            Finding(reason, hint=controller_logs_command(self._context.cluster))
            for reason in findings
        )

    def _undo(
        self, edit: ConfigMapEdit, original: ConfigMap, failure: BaseException | None
    ) -> None:
        """Revert the edit if it is still there. Drills stay locked unless that is confirmed."""
        context = self._context
        failure_message = Finding(f"{edit} is not restored", hint=edit.manual_revert_hint)
        recovery, restored_message = (
            Recovery(context, failure_message=failure_message, log_fields=_LOG_FIELDS),
            f"{edit} is in its original state",
        )
        with context.recovering(context.cluster.limits.argocd_sync):
            recovery.attempt(
                partial(edit.revert, context),
                partial(context.require, partial(self._check_restored, edit, original)),
            )
            recovery.finish(failure, restored_message, seen=restored_message)

    def _check_restored(self, edit: ConfigMapEdit, original: ConfigMap) -> Findings:
        """Return a finding unless the ConfigMap has its original labels and data."""
        config_map = edit.fetch_config_map(self._context)
        is_restored = (
            config_map is not None and config_map.labels_and_data == original.labels_and_data
        )
        return () if is_restored else (Finding(f"{edit} still differs from its original state"),)
