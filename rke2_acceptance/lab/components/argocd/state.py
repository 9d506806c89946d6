"""The state of Argo CD in the lab."""

from dataclasses import dataclass, field
from pathlib import Path
from typing import Final, NamedTuple

from rke2_acceptance.lab.api.objects import KubeObject
from rke2_acceptance.lab.model.layout import Layout

ARGOCD_VERSION: Final = "v3.4.8"
NAMESPACE: Final = "argocd"


def get_argocd_namespace(layout: Layout) -> str:
    """Return the namespace in which Argo CD runs."""
    return layout.names.get("argocd_namespace", NAMESPACE)


class Hook(NamedTuple):
    """A hook in Git. `since` is the commit that added it, or empty if it was always there."""

    application: str
    manifest: KubeObject
    since: str = ""


@dataclass(slots=True)
class ArgoCdState:
    """The state of the simulated Argo CD, including injected faults."""

    # The objects as Git defines them, by kind, namespace and name.
    manifests: dict[tuple[str, str, str], KubeObject] = field(default_factory=dict)
    hooks: list[Hook] = field(default_factory=list)
    # The commits since the first sync, oldest first.
    pushed_revisions: list[str] = field(default_factory=list)
    # The versions have no build suffix.
    client_version: str = ARGOCD_VERSION
    server_version: str = ARGOCD_VERSION
    # Whether the operator has a valid session.
    logged_in: bool = True
    # Whether the lab's operator logs in again, and where that is recorded for later runs.
    operator_renews_login: bool = False
    login_directory: Path | None = None
    # The state and the message that the server reports for the repository.
    connection_state: tuple[str, str] = ("Successful", "")
    # Whether the server reports an old result without contacting the repository.
    connection_cached: bool = False
    # Whether the time of the last connection attempt is missing.
    omits_attempt_time: bool = False
    # Whether the controller compares the cluster with Git.
    reconciles: bool = True
    # Whether the comparison detects differences.
    detects_drift: bool = True
    # Whether the controller corrects drift.
    self_heals: bool = True
    # Whether the correction is recorded as a sync operation.
    records_sync: bool = True
