"""Compares a health run on the discovered lab with one that uses the lab's written inventory."""

from collections.abc import Mapping
from typing import Any, Final

LEFT_OUT: Final = "left out"
KNOWN_DIFFERENCES: Final = {
    # H4 reads the kubeconfig on the bastion. To discovery the bastion is only a jump host, on which
    # it runs nothing. H1 covers the servers' own kubeconfig in both runs.
    "H4": ("PASS", LEFT_OUT),
    # The copy of the snapshot is on the bastion too, so discovery warns that it knows of none.
    "H6": ("PASS", "WARN"),
    # The written inventory promises the hubble command on the bastion, which the lab lacks.
    "H26": ("UNKNOWN", LEFT_OUT),
    # The written inventory promises Argo CD, and discovery sees that it is not installed.
    "H27": ("WARN", LEFT_OUT),
}
"""The checks that can only differ, with their status under the written inventory and otherwise."""

_HOST_DEPENDENT_CHECKS: Final = frozenset({"H9", "H42"})
"""The checks of disk latency and load, which can cross a limit between two runs on a busy host."""


def read_statuses(result: Mapping[str, Any]) -> dict[str, str]:
    """Return the status of each check in the JSON result of a health run."""
    left_out = {entry["check"]: LEFT_OUT for entry in result["left_out"] if not entry["portion"]}
    return left_out | {check["id"]: check["status"] for check in result["checks"]}


def list_differences(
    written: Mapping[str, Any],
    discovered: Mapping[str, Any],
    known: Mapping[str, tuple[str, str]] = KNOWN_DIFFERENCES,
) -> list[str]:
    """Return a message for each unexplained difference between two JSON results."""
    expected, observed = read_statuses(written), read_statuses(discovered)
    problems = []
    for check in dict.fromkeys((*expected, *observed, *known)):
        statuses = (expected.get(check, "missing"), observed.get(check, "missing"))
        if check in known:
            agrees = statuses == known[check]
        elif check in _HOST_DEPENDENT_CHECKS:
            agrees = set(statuses) <= {"PASS", "WARN", "FAIL"}
        else:
            agrees = statuses[0] == statuses[1]
        if not agrees:
            problems.append(
                f"{check} is {statuses[0]} with the written inventory, and {statuses[1]} here"
            )
    problems += (
        f"only one of the runs reports {failure}"
        for failure in sorted(_list_failures(written) ^ _list_failures(discovered))
    )
    return problems


def _list_failures(result: Mapping[str, Any]) -> set[str]:
    """Return the IDs of the failures that do not depend on the host's load."""
    return {
        finding["id"]
        for finding in result["findings"]
        if finding["level"] == "FAIL" and finding["check"] not in _HOST_DEPENDENT_CHECKS
    }
