"""Turns the optional gates of a roll on and off: the custom checks and the network test."""

from __future__ import annotations

import shlex
from typing import TYPE_CHECKING

from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Finding
from rke2_acceptance.rolls import rules
from rke2_acceptance.rolls.events import RollSetting

if TYPE_CHECKING:
    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.rolls.state import Roll
    from rke2_acceptance.session.rolls.request import RollRequest


def choose_settings(request: RollRequest, cluster: Cluster, roll: Roll) -> dict[str, int]:
    """Return the settings that `before` changes. A roll keeps those that it does not mention."""
    settings: dict[str, int] = {}
    if (parallel := int(request.options["parallel"] or roll.parallel)) != roll.parallel:
        settings[RollSetting.PARALLEL] = parallel
    is_in_inventory = "checks" in cluster.controller and not roll.events
    if request.options["no_checks"]:
        if roll.settings.get(RollSetting.CHECKS):
            settings[RollSetting.CHECKS] = False
    elif request.options["checks"] or is_in_inventory:
        settings[RollSetting.CHECKS] = True
    return settings


def require_checks_are_used(request: RollRequest, roll: Roll) -> None:
    """Raise `InconclusiveError` if the command names checks that the roll would not run."""
    paths = request.options["checks"]
    if paths and not roll.settings.get(RollSetting.CHECKS):
        options = shlex.join(f"--checks={path}" for path in paths)
        before = request.format_command(f"{rules.format_before_arguments(roll)} {options}")
        finding = Finding(
            "the command names custom checks, but this roll has none",
            hint=f"leave out --checks, or add the checks to the roll: {before}",
        )
        raise InconclusiveError(finding)
