"""keepalived is configured as designed, and its check works (B.7)."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rke2_acceptance.components.vip.check_script import find_check_script_defects
from rke2_acceptance.components.vip.keepalived import (
    InstalledCheckScript,
    KeepalivedClusterConfig,
    KeepalivedNodeConfig,
    is_safe_to_run_as_root,
)
from rke2_acceptance.components.vip.keepalived_config import KeepalivedConfig, VrrpInstance
from rke2_acceptance.inventory.text import sanitize
from rke2_acceptance.queries.findings import Finding, Findings
from rke2_acceptance.queries.host.partial_results import list_unknown_reasons
from rke2_acceptance.queries.host.units import format_unit_hint
from rke2_acceptance.queries.requests import CommandResult
from rke2_acceptance.queries.results import Unknown, excerpt, stderr_reason

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rke2_acceptance.components.nodes.api import Readyz
    from rke2_acceptance.inventory.cluster import Cluster, Node

_DESIGN_HINT = "compare with the runbook's keepalived design facts, re-run the keepalived role"


def check_keepalived_config(configuration: KeepalivedClusterConfig, cluster: Cluster) -> Findings:
    """Wherever RKE2 is applied: the design's configuration and a check script that works now."""
    found = {each.node: _check_node_config(each, cluster) for each in configuration.settings}
    unknown = [
        why for each in configuration.settings for why in _list_inconclusive_reasons(each, cluster)
    ]
    return configuration.applied.combine_node_findings(found, unknown, _DESIGN_HINT)


def _check_node_config(node_config: KeepalivedNodeConfig, cluster: Cluster) -> Iterator[str]:
    config, vip = node_config.config, cluster.network.vip
    if config is None:
        yield "there is no keepalived.conf"
    elif not isinstance(node_config.config_errors, Unknown):
        yield from (f"`keepalived -t` says {excerpt(each)}" for each in node_config.config_errors)
    if not isinstance(config, KeepalivedConfig):
        return
    holding = [each for each in config.instances if any(a.ip == vip for a in each.addresses)]
    if len(holding) != 1:
        yield Finding(
            f"{len(holding)} vrrp_instance blocks name the VIP {vip}", expected="must be 1"
        )
        return
    yield from _check_vrrp_instance(holding[0], cluster.node(node_config.node), cluster)
    yield from _check_tracked_script(holding[0], config, cluster)
    if node_config.script is not None:
        yield from _check_installed_script(node_config.script, node_config.readyz, cluster)


def _check_vrrp_instance(instance: VrrpInstance, node: Node, cluster: Cluster) -> Iterator[str]:
    design, vip = cluster.keepalived, f"{cluster.network.vip}/{cluster.network.vip_prefix}"
    others = {str(each.address) for each in cluster.control_planes if each != node}
    yield from _check_values_match(
        ("virtual_router_id", instance.vrid, design.vrid),
        ("interface", instance.interface, design.interface),
        ("priority", instance.priority, node.vip_priority),
        ("advert_int", instance.advert_int, design.advert_int),
        ("unicast_src_ip", instance.source, str(node.address)),
        ("virtual_ipaddress", ", ".join(map(str, instance.addresses)), vip),
        ("unicast_peer", ", ".join(sorted(instance.peers)), ", ".join(sorted(others))),
    )
    if instance.preempt_delay:
        yield f"preempt_delay is {instance.preempt_delay:g}: for so long the VIP stays away"
    if instance.nopreempt:
        yield "nopreempt is set, so the VIP would not come back to the higher priority"


def _check_tracked_script(
    instance: VrrpInstance, config: KeepalivedConfig, cluster: Cluster
) -> Iterator[str]:
    design = cluster.keepalived
    scripts = {each.name: each for each in config.scripts if each.path == design.script}
    tracked = [(scripts[name], weight) for name, weight in instance.tracked if name in scripts]
    if len(tracked) != 1:
        seen = f"keepalived tracks {len(tracked)} scripts that check the API"
        yield Finding(seen, expected="must be 1", details=[design.script])
        return
    script, override = tracked[0]
    yield from _check_values_match(
        ("check interval", script.interval, design.script_interval),
        ("fall", script.fall, design.fall),
        ("rise", script.rise, design.rise),
    )
    if weight := script.weight if override is None else override:
        why = "a failing check would only change the priority, not give up the VIP"
        yield Finding(f"the check's weight is {weight}", expected="must be 0", details=[why])


def _check_installed_script(
    script: InstalledCheckScript, readyz: Readyz | Unknown, cluster: Cluster
) -> Iterator[str]:
    path, run = cluster.keepalived.script, script.run
    if script.file is None:
        yield f"{path} is not there"
    elif not isinstance(script.file, Unknown) and not is_safe_to_run_as_root(script.file):
        rows = [f"{path} must be an executable that only root can write"]
        yield Finding(f"the check script is {_format_value(script.file)}", details=rows)
    if isinstance(script.text, str):
        lacks, certain = find_check_script_defects(script.text, cluster.network)
        yield from (f"{path} {lack}" for lack in lacks if certain)
    if not isinstance(run, CommandResult) or isinstance(readyz, Unknown):
        return
    if run.rc != 0 and readyz.ready:
        seen = (
            f"the check run as {_format_value(script.user)} gives rc {run.rc} though the API is "
            f"ready"
        )
        why = "it cannot read the key, or the supervisor port is shut"
        yield Finding(seen, details=[f"{path} says {stderr_reason(run)}", why])
    elif run.rc == 0 and not readyz.ready:
        yield f"{path} gives rc 0 though the local /readyz is not ok"


def _list_inconclusive_reasons(
    node_config: KeepalivedNodeConfig, cluster: Cluster
) -> Iterator[str]:
    node, path = node_config.node, cluster.keepalived.script
    yield from list_unknown_reasons(
        node_config.config, node_config.readyz, node_config.config_errors
    )
    if script := node_config.script:
        yield from list_unknown_reasons(script.user, script.file, script.text, script.run)
    if script and isinstance(script.text, str):
        for lack in find_check_script_defects(script.text, cluster.network)[0]:
            seen, rows = f"the check {lack}", ["as far as its variables can be followed"]
            yield Finding(seen, where=node, details=rows, hint=f"on {node}: sudo cat {path}")
    if not isinstance(node_config.readyz, Unknown) and not node_config.readyz.ready:
        seen = "the local API is not ready, so the check script cannot be tried"
        yield Finding(seen, where=node, hint=format_unit_hint(node, "rke2-server"))


def _check_values_match(*comparisons: tuple[str, object, object]) -> Iterator[str]:
    for key, seen, right in comparisons:
        if seen != right:
            yield Finding(
                f"{key} is {_format_value(seen)}", expected=f"must be {_format_value(right)}"
            )


def _format_value(value: object) -> str:
    if value is None or value == "":
        return "not set"
    return f"{value:g}" if isinstance(value, float) else sanitize(str(value), 80)
