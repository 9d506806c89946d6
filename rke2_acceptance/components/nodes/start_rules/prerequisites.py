"""Checks that a node has the files, the user and the kernel parameters that its settings need."""

from collections.abc import Generator
from typing import Any, Final

from rke2_acceptance.cluster.inventory.cluster import Role
from rke2_acceptance.cluster.queries.findings import Diagnose, Finding, Fix, Level
from rke2_acceptance.cluster.queries.host.units import get_rke2_unit_name
from rke2_acceptance.cluster.queries.query import Observer
from rke2_acceptance.cluster.queries.results import require_executed, require_success
from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.nodes.restore_guard import RestoreGuards, describe_guard
from rke2_acceptance.components.nodes.setting_keys import get_value, is_enabled
from rke2_acceptance.components.nodes.setting_values import value_satisfies
from rke2_acceptance.components.nodes.start_rules.named_files import check_named_files
from rke2_acceptance.components.nodes.start_rules.sysctls import check_kernel_parameters
from rke2_acceptance.components.nodes.start_rules.value_syntax import RUNTIME_PROGRAMS
from rke2_acceptance.components.nodes.startup import Startup
lazy from rke2_acceptance.cluster.inventory.cluster import Node
lazy from rke2_acceptance.cluster.queries.context import Context
lazy from rke2_acceptance.components.nodes.startup import StartupSettings

_RUNTIME_DIRECTORIES: Final = (
    *("/usr/local/nvidia/toolkit", "/opt/kwasm/bin"),
    *("/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin"),
)
"""Where RKE2 looks for a container runtime, unless its unit has another PATH."""


def check_node_prerequisites(
    ctx: Context, node: Node, *, will_reboot: bool = False, allows_guard: bool = False
) -> Generator[Any, Any]:
    """Yield a finding for everything that the node's settings need and that the node lacks."""
    startup: StartupSettings = yield ctx.query(Startup).settings.subquery(node)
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
    if not allows_guard and (yield ctx.query(RestoreGuards).is_guarded.subquery(node)):
        yield describe_guard(node)
    yield from check_settings_needs(ctx, node, startup, will_reboot=will_reboot)


def check_settings_needs(
    ctx: Context,
    node: Node,
    startup: StartupSettings,
    *,
    will_reboot: bool = False,
    is_first_start: bool = False,
) -> Generator[Any, Any]:
    """Yield a finding for each missing file, kernel parameter or user that the settings need."""
    settings = startup.values
    yield from check_named_files(ctx, node, startup, is_first_start=is_first_start)
    yield from _check_default_runtime(ctx, node, startup)
    profile = get_value(settings, "profile")
    if profile == "cis" or is_enabled(settings, "protect-kernel-defaults"):
        yield from check_kernel_parameters(ctx, node, will_reboot=will_reboot)
    if profile in {"cis", "etcd"} and node.role is Role.CONTROL_PLANE:
        yield from _check_etcd_account(ctx, node, profile)


def _check_default_runtime(
    ctx: Context, node: Node, startup: StartupSettings
) -> Generator[Any, Any]:
    """Yield a warning if the program of `default-runtime` is in none of the usual directories."""
    value = get_value(startup.values, "default-runtime")
    for name, program in RUNTIME_PROGRAMS.items():
        if not value_satisfies(value, name.__eq__):
            continue
        paths = {f"{directory}/{program}" for directory in _RUNTIME_DIRECTORIES}
        if paths <= (yield ctx.query(Startup).missing_paths.subquery(node, sorted(paths))):
            yield Finding(
                f"{program}, which its `default-runtime` needs, was not found",
                expected="so RKE2 would exit unless the unit's PATH leads to it",
                hint=startup.advise("default-runtime", "install it, or remove `default-runtime`"),
                level=Level.WARN,
            )


def _check_etcd_account(ctx: Context, node: Node, profile: str) -> Generator[Any, Any]:
    """Yield a finding unless the user and the group `etcd` exist."""
    results = yield [
        ctx.query(Observer).command_on(node.name, f"getent {database} etcd")
        for database in ("passwd", "group")
    ]
    # getent exits 2 for a name that it does not find.
    missing = [require_executed(result).rc == 2 for result in results]
    if not any(missing):
        for result in results:
            if not require_success(result).text.strip():
                raise InconclusiveError("getent has found etcd, but has printed no entry")
        return
    commands = ["sudo groupadd -f -r etcd"]
    if missing[0]:
        commands.append("sudo useradd -r -M -s /sbin/nologin -g etcd etcd")
    yield Finding(
        f"it lacks the user or the group etcd, which `profile: {profile}` requires",
        hint=Fix(" && ".join(commands), Effect.HARMLESS),
        code="etcd-user",
    )
