"""Checks that a release of RKE2 accepts a node's settings and its cgroups."""

from collections.abc import Generator, Iterator
from typing import Any

from rke2_acceptance.cluster.queries.findings import Finding, Fix, Level
from rke2_acceptance.cluster.queries.kube.nodes import Nodes, RegisteredNode
from rke2_acceptance.cluster.queries.query import or_unknown
from rke2_acceptance.common.findings.repairs import Edit, Effect
from rke2_acceptance.components.nodes.private_files import PrivateFiles, is_plain_path
from rke2_acceptance.components.nodes.setting_keys import (
    BOOLEANS,
    get_component_flags,
    get_items,
)
from rke2_acceptance.components.nodes.start_rules.host_facts import CGROUP_CONTROLLERS
from rke2_acceptance.components.nodes.start_rules.named_files import read_kubelet_drop_ins
from rke2_acceptance.components.nodes.startup import Startup
from rke2_acceptance.components.nodes.yaml_file import parse_yaml_file
from rke2_acceptance.procedures.rolls.releases import load_releases
from rke2_acceptance.procedures.rolls.version import Rke2Version
lazy from rke2_acceptance.cluster.inventory.cluster import Node
lazy from rke2_acceptance.cluster.queries.context import Context
lazy from rke2_acceptance.components.nodes.setting_keys import ConfigValues
lazy from rke2_acceptance.components.nodes.startup import StartupSettings
lazy from rke2_acceptance.procedures.rolls.releases import RemovedSetting


def check_version_accepts_node(
    ctx: Context,
    node: Node,
    startup: StartupSettings,
    version: Rke2Version | None,
    *,
    has_api: bool = True,
) -> Generator[Any, Any]:
    """Yield a finding if this version refuses one of the node's settings, or its cgroups.

    If the version is not known, whatever some release refuses is a warning.
    """
    yield from check_removed_settings(node, startup, version)
    missing = yield ctx.query(Startup).missing_paths.subquery(node, [CGROUP_CONTROLLERS])
    if missing:
        yield from check_cgroup_v1_allowed(ctx, node, startup, version, has_api=has_api)


def check_removed_settings(
    node: Node, startup: StartupSettings, version: Rke2Version | None
) -> Iterator[Finding]:
    """Yield a finding for each setting that the version, or a release before it, refuses."""
    for removed in load_releases().removed_settings:
        has_effect = node.runs_api_server or removed.key != "kube-apiserver-arg"
        applies = version is None or removed.applies_to(version)
        if has_effect and applies and _uses(startup.values, removed):
            value = f"has {removed.flag}" if removed.flag else f"is just {removed.only_value}"
            since = f"v{removed.since.major}.{removed.since.minor}"
            yield Finding(
                f"its `{removed.key}` {value}, with which RKE2 does not start from {since} on",
                details=[f"see {removed.source}"],
                hint=Fix(
                    f"in {startup.locate(removed.key)}, {removed.advice}",
                    Effect.HARMLESS,
                    edits=Edit.IN_PART,
                ),
                code="removed-setting",
                level=Level.FAIL if version else Level.WARN,
            )


def _uses(settings: ConfigValues, removed: RemovedSetting) -> bool:
    """Return whether the settings have the flag or the value that was removed."""
    if removed.flag:
        return removed.flag in get_component_flags(settings, removed.key)
    return get_items(settings, removed.key) == [removed.only_value]


def check_cgroup_v1_allowed(
    ctx: Context,
    node: Node,
    startup: StartupSettings,
    version: Rke2Version | None,
    *,
    has_api: bool = True,
) -> Generator[Any, Any]:
    """Yield a finding unless the kubelet of a node with cgroup v1 is told to accept that."""
    refused = load_releases().cgroup_v1_refused
    if version and not refused.applies_to(version):
        return
    flags = get_component_flags(startup.values, "kubelet-arg")
    config_paths = filter(is_plain_path, [flags.get("config", "")])
    files, drop_ins, registered = yield (
        ctx.query(PrivateFiles).read.subquery(node, config_paths),
        read_kubelet_drop_ins(ctx, node, startup.values),
        or_unknown(ctx.query(Nodes).node_object.subquery(node)) if has_api else None,
    )
    if isinstance(registered, RegisteredNode) and _refuses_cgroup_v1(registered.kubelet):
        # This kubelet runs, so it has been told in some way.
        return
    values = [
        parse_yaml_file(file).get_text("failCgroupV1") for file in (*files.values(), *drop_ins)
    ]
    in_files = next(filter(None, reversed(values)), "")
    if BOOLEANS.get(flags.get("fail-cgroupv1", in_files)) is not False:
        release = version or f"v{refused.since.major}.{refused.since.minor} or later"
        yield Finding(
            f"it uses cgroup v1, on which the kubelet of {release} does not start",
            hint=Fix(
                "add systemd.unified_cgroup_hierarchy=1 to the command line of its next boot, or "
                f"`fail-cgroupv1=false` to `kubelet-arg` in {startup.locate('kubelet-arg')}",
                Effect.HARMLESS,
            ),
            code="cgroup-v1",
            level=Level.FAIL if version else Level.WARN,
        )


def _refuses_cgroup_v1(version: str) -> bool:
    """Return whether the kubelet of this version refuses cgroup v1 by default."""
    try:
        return load_releases().cgroup_v1_refused.applies_to(Rke2Version.parse(version))
    except ValueError:
        return False
