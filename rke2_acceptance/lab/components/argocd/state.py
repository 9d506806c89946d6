"""The state of Argo CD in the lab."""

from dataclasses import dataclass, field
from typing import Final

from rke2_acceptance.lab.api.objects import KubeObject

ARGOCD_VERSION: Final = "v3.4.8"


@dataclass(slots=True)
class ArgoCdState:
    """What Argo CD does, and what goes wrong with it."""

    # What Git says of the ConfigMap, if it manages it.
    tracked_configmap: KubeObject = field(default_factory=dict)
    client_version: str = ARGOCD_VERSION  # versions, without their build
    server_version: str = ARGOCD_VERSION
    logged_in: bool = True  # the operator has a session that counts
    # What the server says of the repository: state and message.
    connection_state: tuple[str, str] = ("Successful", "")
    connection_cached: bool = False  # it says so without having tried, as of long ago
    omits_attempt_time: bool = False  # it does not say when it tried
    reconciles: bool = True  # the controller compares cluster and Git
    detects_drift: bool = True  # it sees what differs
    self_heals: bool = True  # what drifts is brought back
    records_sync: bool = True  # of what it brought back, by a sync of its own
    has_new_commit: bool = (
        False  # Git has moved on since the last sync, so a self-heal is a full sync
    )
