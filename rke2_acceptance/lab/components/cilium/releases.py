"""The description of an installed Helm release."""

from dataclasses import dataclass


@dataclass(slots=True)
class HelmRelease:
    """A Helm release at its latest revision."""

    name: str
    chart: str
    app_version: str
    namespace: str = "kube-system"
    status: str = "deployed"
