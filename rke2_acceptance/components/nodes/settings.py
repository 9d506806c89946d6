"""Access to inventory settings that a check needs but that not every cluster has."""

from rke2_acceptance.cluster.queries.findings import Finding, Fix
from rke2_acceptance.common.findings.verdicts import InconclusiveError


def require_setting[T](value: T | None, key: str) -> T:
    """Return the value of an inventory key, or raise `InconclusiveError` if it is not set."""
    if value is None:
        raise InconclusiveError(
            Finding(f"this check needs `{key}`", hint=Fix(f"add `{key}` to the inventory"))
        )
    return value
