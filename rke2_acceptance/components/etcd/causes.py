"""Causes by which a finding about etcd names an alarm or a member, whatever its message says."""

from collections.abc import Iterator
from typing import Final

from rke2_acceptance.cluster.queries.finding_codes import FindingCode
from rke2_acceptance.cluster.queries.findings import Finding, split_into_findings
from rke2_acceptance.cluster.queries.results import Unknown

ALARM_CAUSES: Final = {"NOSPACE": "etcd NOSPACE alarm", "CORRUPT": "etcd CORRUPT alarm"}
"""The cause for each alarm, by the name that it has in etcd's errors."""


def list_alarm_causes(error: str) -> tuple[str, ...]:
    """Return the cause for each alarm that an error from etcd names."""
    return tuple(cause for alarm, cause in ALARM_CAUSES.items() if alarm in error)


def member_id_cause(member_id: int) -> str:
    """Return the cause that stands for the member with that ID, which may belong to no node."""
    return f"etcd ID {member_id:x}"


def endpoint_cause(url: str) -> str:
    """Return the cause that stands for the member with that client URL."""
    return f"etcd endpoint {url}"


def list_query_failures(node: str, *values: object) -> Iterator[Finding]:
    """Yield the reason for each unknown value that was queried from the member on this node.

    The member of an etcd-only server is queried through another server's kubectl. Unless that
    server gives a cause of its own, either of the two may be at fault.
    """
    reasons = [value.reason for value in values if isinstance(value, Unknown)]
    for finding in split_into_findings(*reasons):
        has_known_reason = finding.cause or finding.code not in {"", FindingCode.PROGRAM_ERROR}
        is_ambiguous = finding.where not in {"", node} and not has_known_reason
        yield Finding(finding, suspects=(finding.where, node)) if is_ambiguous else finding
