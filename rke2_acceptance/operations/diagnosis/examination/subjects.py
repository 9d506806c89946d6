"""Lists the subjects of a finding, so that they can be examined."""

import re
from typing import Final

from rke2_acceptance.cluster.queries.subjects import Kind, Subject
from rke2_acceptance.records.applylog.explanations import get_health_code
lazy from rke2_acceptance.cluster.queries.findings import Finding
lazy from rke2_acceptance.cluster.queries.kube.pods import PodSummary

__all__ = ["Kind", "Subject", "is_broken", "list_subjects"]

_NAMESPACED_NAME: Final = re.compile(r"[a-z0-9-]+/[a-z0-9.-]+")


def is_broken(pod: PodSummary) -> bool:
    """Return whether the pod neither works nor has finished its work."""
    return not pod.ready and pod.phase != "Succeeded"


def list_subjects(finding: Finding) -> list[Subject]:
    """Return the finding's subjects. A gate can also name a workload as the finding's place."""
    is_at_workload = not get_health_code(finding) and _NAMESPACED_NAME.fullmatch(finding.where)
    if is_at_workload and not finding.subjects:
        return [Subject(Kind.WORKLOAD, finding.where)]
    return list(finding.subjects)
