"""Turns the optional gates of a roll on and off: the custom checks and the network test."""

import shlex
from typing import Final

from rke2_acceptance.cluster.queries.findings import Finding, Hint
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.procedures.rolls import rules
from rke2_acceptance.procedures.rolls.events import RollKind, RollSetting
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.operations.roll_checks.context import RollContext
lazy from rke2_acceptance.procedures.rolls.state import Roll
lazy from rke2_acceptance.session.rolls.request import RollRequest

OPTIONAL_SETTINGS: Final = (RollSetting.CHECKS, RollSetting.NETWORK)
"""Each has the name of its option and of its gates."""


def choose_settings(request: RollRequest, cluster: Cluster, roll: Roll) -> dict[str, int]:
    """Return the settings that `before` changes. A roll keeps those that it does not mention."""
    settings: dict[str, int] = {}
    if (parallel := int(request.options["parallel"] or roll.parallel)) != roll.parallel:
        settings[RollSetting.PARALLEL] = parallel
    by_inventory = {RollSetting.CHECKS} if "checks" in cluster.controller else set()
    for setting in OPTIONAL_SETTINGS:
        if request.options[f"no_{setting}"]:
            if roll.settings.get(setting):
                settings[setting] = False
        elif request.options[setting] or (setting in by_inventory and not roll.events):
            settings[setting] = True
    return settings


def list_absent_nodes(roll: RollContext) -> set[str]:
    """Return the nodes that need not answer: those that are skipped, in transition or replaced."""
    absent = {*roll.state.skipped, *rules.list_nodes_in_transition(roll.state)}
    if roll.state.kind is RollKind.REPLACE and not roll.check.startswith("after."):
        absent.update(roll.state.nodes)
    return absent


def require_checks_are_used(request: RollRequest, roll: Roll) -> None:
    """Raise `InconclusiveError` if the command names checks that the roll would not run."""
    paths = request.options["checks"]
    if paths and not roll.settings.get(RollSetting.CHECKS):
        options = shlex.join(f"--checks={path}" for path in paths)
        before = request.format_command(f"{rules.format_before_arguments(roll)} {options}")
        finding = Finding(
            "the command names custom checks, but this roll has none",
            hint=Hint(f"leave out --checks, or add the checks to the roll: {before}"),
        )
        raise InconclusiveError(finding)
