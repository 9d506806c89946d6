"""Tells the namespaces of tenants from those of the platform."""

from collections.abc import Sequence
from fnmatch import fnmatchcase
from typing import Final

# Rancher's agents belong to the platform too.
NEVER_TENANTS: Final = frozenset({"", "kube-system", "cattle-system", "cattle-fleet-system"})


def is_tenant_namespace(namespace: str, platform: Sequence[str] | None) -> bool:
    """Return whether a namespace is neither one of the system's nor matches a platform pattern."""
    is_listed = any(fnmatchcase(namespace, pattern) for pattern in platform or ())
    return namespace not in NEVER_TENANTS and not is_listed
