"""The helper with which the gates of release 0.4 checked a systemd unit."""

from __future__ import annotations

from contextlib import contextmanager
from typing import TYPE_CHECKING

from rke2_acceptance.cluster.queries.assertions import explain_failure
from rke2_acceptance.cluster.queries.findings import require_no_findings
from rke2_acceptance.cluster.queries.host.units import format_unit_hint
from rke2_acceptance.common.findings.verdicts import CheckFailedError, InconclusiveError
from rke2_acceptance.components.nodes.units import check_unit_running

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from rke2_acceptance.cluster.inventory.cluster import Node
    from rke2_acceptance.cluster.queries.host.units import Unit


@contextmanager
def confirm_unit_state(poll_unit: Callable[[Node], Unit], node: Node) -> Iterator[None]:
    """Back up an assertion of testinfra's `is_running` with the unit's exact state.

    If the assertion fails, the failure says what state the unit is in. If it passes, the unit must
    also have a process, because `is_running` is true for `active (exited)` too.
    """
    unit = poll_unit(node)
    findings = check_unit_running(unit, node.name)
    try:
        with explain_failure(node.name, format_unit_hint(node.name, unit.name)):
            yield
    except (CheckFailedError, InconclusiveError):
        if not findings:
            raise
    require_no_findings(findings)
