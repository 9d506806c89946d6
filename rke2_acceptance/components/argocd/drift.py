"""The drift drill: a ConfigMap that Git manages is edited by hand, and Argo CD brings it back.

The edit is one newline at the end of a value, which no reader of it minds. Argo CD itself is the
undo; what it does not bring back, we do, and then the drill has failed.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, NoReturn

from rke2_acceptance.components.argocd.api_types import (
    ApplicationSpec,
    ApplicationStatus,
    ManagedResource,
)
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
from rke2_acceptance.queries.findings import Finding, Findings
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
    """One drift: what is edited, and how it is seen to come back."""

    def __init__(self, context: DrillContext, record: Callable[[str, object], None]) -> None:
        self._context, self._record = context, record
        self._argocd = ArgoCd(context.cluster, context.client)

    def run(self, defer: Callable[[str], NoReturn]) -> None:
        """From the measured reason to defer it to the verdict."""
        context, limit = self._context, self._context.cluster.limits.argocd_self_heal
        clock = value_or_unknown(lambda: self._argocd.clock.refresh(APPLICATION_CONTROLLER))
        before = context.or_placeholder(self._fetch_application, _PLACEHOLDER_APPLICATION)
        if why := context.or_placeholder(
            lambda: get_deferral_reason(before, context.cluster, clock), ""
        ):
            defer(why)
        context.lock()
        target, item = context.or_placeholder(
            lambda: self._choose_config_map(before), (_PLACEHOLDER_TARGET, ConfigMap.placeholder())
        )
        edit, version = ConfigMapEdit.from_config_map(item), item.metadata.resource_version
        since = SelfHealTracker(
            context.or_placeholder(lambda: self._require_healthy_application(clock), before),
            item,
            target,
        )
        self._record("target", f"{edit}, data.{edit.entry}, resourceVersion {version}")
        with context.undo_on_error(partial(self._undo, edit, item), "it is not healed"):
            edit.apply(context, item)
            look = partial(self._check_healed, edit, since)
            context.wait_until_passes(look, f"Argo CD brings {edit} back", within=limit)
        healed = "Argo CD brought it back"
        Recovery(context, log_fields=_LOG_FIELDS).finish(None, healed, seen=healed)
        context.or_placeholder(since.require_drift_detected, None)

    def _fetch_application(self) -> Application:
        if (seen := self._argocd.application.refresh()) is None:
            raise InconclusiveError(
                Finding("the root Application is not there (G.6): nothing can drift")
            )
        return seen

    def _require_healthy_application(self, clock: Skew | Unknown) -> Application:
        """As it is now: what is newer was begun because of the edit."""
        seen = self._fetch_application()
        self._context.require(lambda: check_root_application(seen, self._context.cluster, clock))
        return seen

    def _choose_config_map(self, application: Application) -> tuple[ManagedResource, ConfigMap]:
        """The first that can be edited."""
        rows = []
        for each in list_drift_candidates(application, self._context.cluster):
            item = self._argocd.observer_for(ManagedObjects).config_map.refresh(
                each.namespace, each.name
            )
            if item is not None and not get_uneditable_reason(item):
                return each, item
            rows.append(f"{excerpt(str(each))} {get_uneditable_reason(item)}")
        look = "add a ConfigMap with data to Git"
        raise InconclusiveError(
            Finding(f"no ConfigMap of {application} can be edited", details=rows, hint=look)
        )

    def _check_healed(self, edit: ConfigMapEdit, tracker: SelfHealTracker) -> Findings:
        now = self._argocd.application.refresh()
        found = tracker.check_healed(now, edit.fetch_config_map(self._context))
        if now is not None and not found:
            history = (
                f"{len(tracker.original_application.status.history)} before, "
                f"{len(now.status.history)} after"
            )
            self._record("healed by", summarize_last_sync(now) | {"history": history})
        return tuple(
            Finding(why, hint=controller_logs_command(self._context.cluster)) for why in found
        )

    def _undo(
        self, edit: ConfigMapEdit, original: ConfigMap, failure: BaseException | None
    ) -> None:
        """Take the edit back, if nobody has; unless it is seen as it was, drills are locked."""
        context = self._context
        owed = Finding(f"{edit} is not restored", hint=edit.manual_revert_hint)
        recovery, back = (
            Recovery(context, failure_message=owed, log_fields=_LOG_FIELDS),
            f"{edit} is as it was",
        )
        with context.recovering(context.cluster.limits.argocd_sync):
            recovery.attempt(
                partial(edit.revert, context),
                partial(context.require, partial(self._check_restored, edit, original)),
            )
            recovery.finish(failure, back, seen=back)

    def _check_restored(self, edit: ConfigMapEdit, original: ConfigMap) -> Findings:
        seen = edit.fetch_config_map(self._context)
        same = seen is not None and seen.labels_and_data == original.labels_and_data
        return () if same else (Finding(f"{edit} still differs from what it was"),)
