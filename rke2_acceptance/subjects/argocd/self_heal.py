"""Which object may be made to drift, and whether the drift was seen and healed (gate G.9)."""

from __future__ import annotations

from dataclasses import dataclass
from fnmatch import fnmatchcase
from typing import TYPE_CHECKING

from rke2_acceptance.asking.answers import Unknown, excerpt
from rke2_acceptance.asking.findings import Finding, Findings, message
from rke2_acceptance.inventory.verdicts import Undecided
from rke2_acceptance.subjects.argocd.application import Application, in_order
from rke2_acceptance.subjects.argocd.messages import namespace_of, quote_error

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rke2_acceptance.asking.clock import Skew
    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.subjects.argocd.api_types import IgnoredDifference, Operation, Tracked
    from rke2_acceptance.subjects.argocd.drift_edit import ConfigMap


def nothing_to_drift(seen: Application, cluster: Cluster, clock: Skew | Unknown) -> str:
    """Why the drill is deferred: nothing is managed, as was just compared; empty if it may run."""
    if seen.status.resources:
        return ""
    if found := in_order(seen, cluster, clock):
        raise Undecided(message(found, f"{seen} lists nothing, but what Git wants is not known"))
    nothing = f"{seen} is Synced and manages 0 resources: nothing can drift"
    return Finding(nothing, look="run this drill once kubernetes/platform has a workload")


def candidates(seen: Application, cluster: Cluster) -> tuple[Tracked, ...]:
    """ConfigMaps in Git's order, but for those that Kubernetes, its network or Argo CD live by.

    Never another kind: data, credentials, or everything below it might go with it.
    """
    found = tuple(
        each
        for each in seen.status.resources
        if (each.group, each.kind) == ("", "ConfigMap")
        and _is_healed(each, seen)
        and each.name != "kube-root-ca.crt"
        and each.namespace not in {"", namespace_of(cluster)}
        and not each.namespace.startswith(("kube-", "cilium"))
    )
    if found:
        return found
    kinds = excerpt(", ".join(sorted({each.kind for each in seen.status.resources})))
    none = f"{seen} manages no ConfigMap outside the system's namespaces that it would heal"
    rows = [
        f"it manages {kinds}",
        "hooks, leftovers, and what is ignored or not Synced do not count",
    ]
    look = "add one to Git: the drill edits nothing else"
    raise Undecided(Finding(none, rows=rows, look=look))


def _is_healed(resource: Tracked, application: Application) -> bool:
    """Return whether Argo CD would undo an edit. It ignores hooks and what has left Git."""
    if resource.sync != "Synced" or resource.hook or resource.requires_pruning:
        return False
    return not any(_ignores_data(rule, resource) for rule in application.spec.ignore_differences)


def _ignores_data(rule: IgnoredDifference, resource: Tracked) -> bool:
    matches = (
        fnmatchcase(resource.group, rule.group)
        and fnmatchcase(resource.kind, rule.kind)
        and rule.namespace in {"", resource.namespace}
        and rule.name in {"", resource.name}
    )
    paths = (*rule.json_pointers, *rule.jq_path_expressions)
    return matches and any(not path[1:].startswith("metadata") for path in paths)


def why_not_edited(item: ConfigMap | None) -> str:
    """Why that ConfigMap cannot be made to drift; empty if it can."""
    if item is None:
        return "is not there: wait until it is synced (G.6)"
    if item.immutable:
        return "is immutable"
    return "" if item.data_from_git else "has no data"


@dataclass(slots=True)
class SinceEdit:
    """Application and object from before the edit, and whether the drift was seen since."""

    before: Application
    recorded: ConfigMap
    target: Tracked
    out_of_sync: bool = False

    def see(self, application: Application | None, item: ConfigMap | None) -> Findings:
        """What is still missing: the drift is seen, then the object is back, then it is told."""
        if application is None:
            return (Finding(f"{self.before} is gone"),)
        status, last = application.status, application.operation
        # Another object's drift says nothing of this one.
        self.out_of_sync |= self._among(row for row in status.resources if row.sync == "OutOfSync")
        # A self-heal may be over between two polls. It lists what was not Synced, without
        # namespaces, but after a new commit it is a full sync and has only its result.
        if last and not self._untold(last):
            self.out_of_sync |= self._among(last.order.sync.resources, self.target.namespace)
            applied = (
                row for row in last.result.resources if not row.message.endswith("unchanged")
            )
            self.out_of_sync |= self._among(applied)
        unsynced = status.sync.status != "Synced"
        state = f"{application} is {excerpt(status.sync.status)}" if unsynced else ""
        rows = ["drift was seen" if self.out_of_sync else "drift was not seen as OutOfSync"]
        missing = self._not_back(item), state, self._untold(last)
        return tuple(Finding(why, rows=rows) for why in missing if why)

    def _not_back(self, item: ConfigMap | None) -> str:
        if item is None:
            return f"{self.target} is gone"
        if item.desired != self.recorded.desired:
            return f"{self.target} still differs from what it was"
        if item.metadata.uid != self.recorded.metadata.uid:
            return f"{self.target} is another one now (UID {excerpt(item.metadata.uid)})"
        return ""

    def _untold(self, now: Operation | None) -> str:
        """Why no newer automated operation tells of the object; empty if one does."""
        before = self.before.operation
        if now is None or now.started is None:
            return "no operation tells of its healing"
        if now == before or (before and _began_earlier(now, before)):
            return "no newer operation tells of its healing"
        if not now.order.initiated_by.automated:
            return "somebody began the newer operation, not Argo CD itself"
        if now.phase != "Succeeded" or now.finished is None:
            return f"the newer operation is {excerpt(now.phase)}: {quote_error(now.message)}"
        named = self._among(now.resources)
        return "" if named else f"the newer operation does not name {self.target}"

    def _among(self, rows: Iterable[Tracked], namespace: str = "") -> bool:
        named = [(row.group, row.kind, row.namespace or namespace, row.name) for row in rows]
        ours = self.target
        return (ours.group, ours.kind, ours.namespace, ours.name) in named

    def proved(self) -> None:
        """Drift that was healed between two looks does not show that it is detected."""
        if not self.out_of_sync:
            seen = f"{self.target} is healed, but OutOfSync was never seen"
            raise Undecided(Finding(seen, look="run the drill again: it healed between two looks"))


def _began_earlier(now: Operation, before: Operation) -> bool:
    """It is older than the last one, or that itself, which ran when the edit was made."""
    if now.started is None or before.started is None:
        return False
    # Times are whole seconds: one that had ended may have another of the same second behind it.
    ran = before.running or before.finished is None
    return now.started < before.started or (ran and now.started == before.started)
