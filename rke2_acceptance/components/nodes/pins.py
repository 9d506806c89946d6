"""The advice for a version that differs from the one that the inventory pins."""

import re
from typing import Final

from rke2_acceptance.cluster.queries.findings import Fix

PIN_CAUSE: Final = "the versions differ from the inventory's"

_VERSION: Final = re.compile(r"v?\d{1,4}\.\d{1,4}\.\d{1,4}[0-9A-Za-z.+-]{0,30}")


def format_pin_line(component: str, version: str) -> str:
    """Return the inventory's line for a version. Other text from a host is not offered to copy."""
    return f"`{component}: {version if _VERSION.fullmatch(version) else 'VERSION'}`"


def format_pin_hint(repair: str, component: str, version: str, *, phases: str = "") -> Fix:
    """Return the advice to repair the cluster, or else to pin the version that it runs.

    `phases` names those that test the component, whose verdicts do not lapse with its version.
    """
    line = format_pin_line(component, version)
    recheck = f"; then run {phases} again, to test that version" if phases else ""
    return Fix(f"{repair}, or set {line} in the inventory's `versions`{recheck}")
