"""Checks that a node has the files, the user and the kernel parameters that its settings need."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Any

from rke2_acceptance.components.nodes.setting_keys import get_value, is_enabled
from rke2_acceptance.components.nodes.startup import Startup
from rke2_acceptance.inventory.cluster import Role
from rke2_acceptance.queries.findings import Diagnose, Finding, Fix, Level
from rke2_acceptance.queries.host.units import get_rke2_unit_name
from rke2_acceptance.queries.results import require_executed, require_success
from rke2_acceptance.rolls.checks.maintenance import build_command
from rke2_acceptance.rolls.checks.startup.named_files import check_named_files
from rke2_acceptance.rolls.checks.startup.nodes import check_nodes_to_restart
from rke2_acceptance.rolls.checks.startup.sysctls import check_kernel_parameters

if TYPE_CHECKING:
    from collections.abc import Generator

    from rke2_acceptance.components.nodes.startup import StartupSettings
    from rke2_acceptance.inventory.cluster import Node
    from rke2_acceptance.queries.findings import Findings
    from rke2_acceptance.queries.query import Query
    from rke2_acceptance.rolls.checks.context import RollContext


def check_prerequisites(roll: RollContext) -> Query[Findings]:
    """Return a finding for everything that a node's settings need and that the node lacks."""
    return check_nodes_to_restart(roll, partial(_check_node, roll))


def _check_node(roll: RollContext, node: Node) -> Generator[Any, Any, None]:
    """Yield the requests and the findings for one node."""
    startup: StartupSettings = yield roll.query(Startup).settings.subquery(node)
    settings = startup.values
    unit = get_rke2_unit_name(node)
    if not startup.unit.program:
        observed = f"{unit} is missing or masked, or has no ExecStart"
        yield Finding(observed, hint=Diagnose(f"systemctl cat {unit}"))
    elif not startup.unit.binary and startup.unit.program.endswith("bin/rke2"):
        observed = f"the ExecStart of {unit} has neither `server` nor `agent`"
        yield Finding(observed, hint=Diagnose(f"systemctl cat {unit}"))
    elif not startup.unit.binary:
        observed = f"{unit} starts RKE2 through a script, whose flags are not checked"
        yield Finding(observed, level=Level.WARN)
    yield from check_named_files(roll, node, startup)
    profile = get_value(settings, "profile")
    if profile == "cis" or is_enabled(settings, "protect-kernel-defaults"):
        yield from check_kernel_parameters(roll, node)
    if profile in {"cis", "etcd"} and node.role is Role.CONTROL_PLANE:
        yield from _check_etcd_account(roll, node, profile)


def _check_etcd_account(roll: RollContext, node: Node, profile: str) -> Generator[Any, Any, None]:
    """Yield a finding unless the user and the group `etcd` exist."""
    results = yield [
        build_command(roll.cluster, node, f"getent {database} etcd")
        for database in ("passwd", "group")
    ]
    # getent exits 2 for a name that it does not find.
    missing = [require_executed(result).rc == 2 for result in results]
    if not any(missing):
        for result in results:
            require_success(result)
        return
    commands = ["sudo groupadd -f -r etcd"]
    if missing[0]:
        commands.append("sudo useradd -r -M -s /sbin/nologin -g etcd etcd")
    yield Finding(
        f"it lacks the user or the group etcd, which `profile: {profile}` requires",
        hint=Fix(" && ".join(commands)),
    )
