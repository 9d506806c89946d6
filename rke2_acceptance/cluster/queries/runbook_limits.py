"""Notices when a gate applies a limit that is looser than the runbook's.

The code that decides a verdict passes its limit through `apply_limit`. So the log gets the value
that was really used, whether it came from the inventory or was written in the test.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Final

from rke2_acceptance.cluster.inventory.limits import Limits

RAISED_LIMITS_FACT: Final = "raised limits"
_KEYS: Final = (
    "vip_settle",
    "vip_failover",
    "api_port_open",
    # The runbook allows no outage at all. These two defaults are the suite's documented allowance.
    "outage_longest",
    "outage_window",
    "peer_rejoin",
    "persist_failure",
    "worker_registered",
    "nodes_ready",
    "dns_pod_ready",
    "dns_utils_ready",
    "hubble_since",
    "reboot",
    "reboot_residue",
    "ceph_port",
    "pvc_bound",
    "argocd_sync",
)
_DEFAULTS: Final = Limits()
RUNBOOK_LIMITS: Final[dict[str, float]] = {key: float(getattr(_DEFAULTS, key)) for key in _KEYS}
"""The limits that stand for a demand of the runbook, each with the seconds that it allows."""

_RAISED: ContextVar[dict[str, float] | None] = ContextVar("raised_limits", default=None)


def apply_limit(key: str, seconds: float) -> float:
    """Return the seconds, and remember them if the runbook allows fewer for that limit."""
    raised = _RAISED.get()
    if raised is not None and seconds > raised.get(key, RUNBOOK_LIMITS.get(key, seconds)):
        raised[key] = seconds
    return seconds


@contextmanager
def collect_raised_limits() -> Iterator[dict[str, float]]:
    """Yield a dictionary that gets each raised limit which the block applies."""
    raised: dict[str, float] = {}
    token = _RAISED.set(raised)
    try:
        yield raised
    finally:
        _RAISED.reset(token)


def format_raised_limits(raised: dict[str, float]) -> str:
    """Return the deviation of a gate that has passed under these limits."""
    return "passed with " + ", ".join(
        f"{key} raised from {RUNBOOK_LIMITS[key]:g} to {seconds:g} s"
        for key, seconds in sorted(raised.items())
    )
