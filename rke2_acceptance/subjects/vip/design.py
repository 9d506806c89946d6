"""keepalived is configured as designed, and its check works (B.7)."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rke2_acceptance.asking.answers import Unknown, complaint, excerpt
from rke2_acceptance.asking.findings import Finding, Findings
from rke2_acceptance.asking.host.replies import reasons
from rke2_acceptance.asking.host.units import look_at
from rke2_acceptance.asking.requests import Output
from rke2_acceptance.inventory.text import shown
from rke2_acceptance.subjects.vip.check_script import lacking
from rke2_acceptance.subjects.vip.keepalived import Configuration, Installed, Setting, is_safe
from rke2_acceptance.subjects.vip.keepalived_config import Config, Instance

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rke2_acceptance.inventory.cluster import Cluster, Node
    from rke2_acceptance.subjects.nodes.api import Readyz

_LOOK = "compare with the runbook's keepalived design facts, re-run the keepalived role"


def as_designed(configuration: Configuration, cluster: Cluster) -> Findings:
    """Wherever RKE2 is applied: the design's configuration and a check script that works now."""
    found = {each.node: _found(each, cluster) for each in configuration.settings}
    unknown = [why for each in configuration.settings for why in _unknown(each, cluster)]
    return configuration.applied.judged(found, unknown, _LOOK)


def _found(setting: Setting, cluster: Cluster) -> Iterator[str]:
    config, vip = setting.config, cluster.network.vip
    if config is None:
        yield "there is no keepalived.conf"
    elif not isinstance(setting.objections, Unknown):
        yield from (f"`keepalived -t` says {excerpt(each)}" for each in setting.objections)
    if not isinstance(config, Config):
        return
    holding = [each for each in config.instances if any(a.ip == vip for a in each.addresses)]
    if len(holding) != 1:
        yield Finding(f"{len(holding)} vrrp_instance blocks name the VIP {vip}", right="must be 1")
        return
    yield from _instance(holding[0], cluster.node(setting.node), cluster)
    yield from _tracking(holding[0], config, cluster)
    if setting.script is not None:
        yield from _installed(setting.script, setting.readyz, cluster)


def _instance(instance: Instance, node: Node, cluster: Cluster) -> Iterator[str]:
    design, vip = cluster.keepalived, f"{cluster.network.vip}/{cluster.network.vip_prefix}"
    others = {str(each.address) for each in cluster.control_planes if each != node}
    yield from _differing(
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


def _tracking(instance: Instance, config: Config, cluster: Cluster) -> Iterator[str]:
    design = cluster.keepalived
    scripts = {each.name: each for each in config.scripts if each.path == design.script}
    tracked = [(scripts[name], weight) for name, weight in instance.tracked if name in scripts]
    if len(tracked) != 1:
        seen = f"keepalived tracks {len(tracked)} scripts that check the API"
        yield Finding(seen, right="must be 1", rows=[design.script])
        return
    script, override = tracked[0]
    yield from _differing(
        ("check interval", script.interval, design.script_interval),
        ("fall", script.fall, design.fall),
        ("rise", script.rise, design.rise),
    )
    if weight := script.weight if override is None else override:
        why = "a failing check would only change the priority, not give up the VIP"
        yield Finding(f"the check's weight is {weight}", right="must be 0", rows=[why])


def _installed(script: Installed, readyz: Readyz | Unknown, cluster: Cluster) -> Iterator[str]:
    path, run = cluster.keepalived.script, script.run
    if script.file is None:
        yield f"{path} is not there"
    elif not isinstance(script.file, Unknown) and not is_safe(script.file):
        rows = [f"{path} must be an executable that only root can write"]
        yield Finding(f"the check script is {_value(script.file)}", rows=rows)
    if isinstance(script.text, str):
        lacks, certain = lacking(script.text, cluster.network)
        yield from (f"{path} {lack}" for lack in lacks if certain)
    if not isinstance(run, Output) or isinstance(readyz, Unknown):
        return
    if run.rc != 0 and readyz.ready:
        seen = f"the check run as {_value(script.user)} gives rc {run.rc} though the API is ready"
        why = "it cannot read the key, or the supervisor port is shut"
        yield Finding(seen, rows=[f"{path} says {complaint(run)}", why])
    elif run.rc == 0 and not readyz.ready:
        yield f"{path} gives rc 0 though the local /readyz is not ok"


def _unknown(setting: Setting, cluster: Cluster) -> Iterator[str]:
    node, path = setting.node, cluster.keepalived.script
    yield from reasons(setting.config, setting.readyz, setting.objections)
    if script := setting.script:
        yield from reasons(script.user, script.file, script.text, script.run)
    if script and isinstance(script.text, str):
        for lack in lacking(script.text, cluster.network)[0]:
            seen, rows = f"the check {lack}", ["as far as its variables can be followed"]
            yield Finding(seen, where=node, rows=rows, look=f"on {node}: sudo cat {path}")
    if not isinstance(setting.readyz, Unknown) and not setting.readyz.ready:
        seen = "the local API is not ready, so the check script cannot be tried"
        yield Finding(seen, where=node, look=look_at(node, "rke2-server"))


def _differing(*keys: tuple[str, object, object]) -> Iterator[str]:
    for key, seen, right in keys:
        if seen != right:
            yield Finding(f"{key} is {_value(seen)}", right=f"must be {_value(right)}")


def _value(value: object) -> str:
    if value is None or value == "":
        return "not set"
    return f"{value:g}" if isinstance(value, float) else shown(str(value), 80)
