"""Checks that the target of an upgrade starts with each node's settings, kernel and images."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Any, Final

from rke2_acceptance.components.nodes.installation import get_image_version, normalize_version
from rke2_acceptance.components.nodes.private_files import PrivateFiles, is_plain_path
from rke2_acceptance.components.nodes.setting_keys import (
    BOOLEANS,
    get_component_flags,
    get_items,
    get_value,
)
from rke2_acceptance.components.nodes.start_rules.named_files import read_kubelet_drop_ins
from rke2_acceptance.components.nodes.startup import Startup
from rke2_acceptance.components.nodes.yaml_file import parse_yaml_file
from rke2_acceptance.queries.findings import Finding, Fix, Level
from rke2_acceptance.queries.kube.nodes import Nodes, RegisteredNode
from rke2_acceptance.queries.kube.workloads import DaemonSets
from rke2_acceptance.queries.query import or_unknown
from rke2_acceptance.queries.results import Unknown, require_executed
from rke2_acceptance.rolls.checks.maintenance import build_command
from rke2_acceptance.rolls.checks.startup.nodes import check_nodes_to_restart
from rke2_acceptance.rolls.checks.target import get_target
from rke2_acceptance.rolls.releases import load_releases
from rke2_acceptance.rolls.version import Rke2Version
from rke2_acceptance.transport.adaptation import DATA_DIR

if TYPE_CHECKING:
    from collections.abc import Generator, Iterator

    from rke2_acceptance.components.nodes.setting_keys import ConfigValues
    from rke2_acceptance.components.nodes.startup import StartupSettings
    from rke2_acceptance.inventory.cluster import Node
    from rke2_acceptance.queries.context import Context
    from rke2_acceptance.queries.findings import Findings
    from rke2_acceptance.queries.query import Query
    from rke2_acceptance.rolls.checks.context import RollContext
    from rke2_acceptance.rolls.releases import RemovedSetting

_CGROUP_V2_FILE: Final = "/sys/fs/cgroup/cgroup.controllers"
_SEPARATE_NGINX_ARCHIVE_SINCE: Final = (1, 36)
_NGINX_ARCHIVE: Final = "rke2-images-ingress-nginx"
_VERSIONED_IMAGES: Final = (
    "runtime-image",
    "kube-apiserver-image",
    "kube-controller-manager-image",
    "kube-scheduler-image",
    "kube-proxy-image",
)


def check_target_settings(roll: RollContext) -> Query[Findings]:
    """Return a finding for everything on a node with which the target would not start."""
    return check_nodes_to_restart(roll, partial(_check_node, roll))


def _check_node(roll: RollContext, node: Node) -> Generator[Any, Any, None]:
    """Yield the requests and the findings for one node."""
    startup, missing, listing = yield (
        roll.query(Startup).settings.subquery(node),
        roll.query(Startup).missing_paths.subquery(node, [_CGROUP_V2_FILE]),
        build_command(roll.cluster, node, f"sudo -n ls -1 {DATA_DIR}/agent/images"),
    )
    target = get_target(roll)
    yield from _check_removed_settings(node, startup, target)
    names = require_executed(listing).text.splitlines()
    archives = [name for name in names if name.startswith("rke2-images") and ".tar" in name]
    yield from _check_images(startup.values, archives, target)
    if archives and (target.major, target.minor) >= _SEPARATE_NGINX_ARCHIVE_SINCE:
        yield from _check_ingress_archive(roll, archives)
    if missing and _refuses_cgroup_v1(str(target)):
        yield from _check_cgroup_v1_allowed(roll, node, startup, target)


def check_version_accepts_node(
    ctx: Context, node: Node, startup: StartupSettings, version: Rke2Version
) -> Generator[Any, Any, None]:
    """Yield a finding if this version refuses one of the node's settings, or its cgroups."""
    yield from _check_removed_settings(node, startup, version)
    missing = yield ctx.query(Startup).missing_paths.subquery(node, [_CGROUP_V2_FILE])
    if missing and _refuses_cgroup_v1(str(version)):
        yield from _check_cgroup_v1_allowed(ctx, node, startup, version)


def _check_removed_settings(
    node: Node, startup: StartupSettings, target: Rke2Version
) -> Iterator[Finding]:
    """Yield a finding for each setting that the target, or a release on the way to it, refuses."""
    for removed in load_releases().removed_settings:
        has_effect = node.runs_api_server or removed.key != "kube-apiserver-arg"
        if has_effect and removed.applies_to(target) and _uses(startup.values, removed):
            value = f"has {removed.flag}" if removed.flag else f"is just {removed.only_value}"
            since = f"v{removed.since.major}.{removed.since.minor}"
            yield Finding(
                f"its `{removed.key}` {value}, with which RKE2 does not start from {since} on",
                details=[f"see {removed.source}"],
                hint=Fix(f"in {startup.locate(removed.key)}, {removed.advice}"),
            )


def _uses(settings: ConfigValues, removed: RemovedSetting) -> bool:
    """Return whether the settings have the flag or the value that was removed."""
    if removed.flag:
        return removed.flag in get_component_flags(settings, removed.key)
    return get_items(settings, removed.key) == [removed.only_value]


def _check_images(
    settings: ConfigValues, archives: list[str], target: Rke2Version
) -> Iterator[Finding]:
    """Yield a warning for images that have to be replaced together with the binary.

    These cannot fail, because the usual procedure replaces them after the node is reserved.
    """
    for key in _VERSIONED_IMAGES:
        version = get_image_version(get_value(settings, key))
        if version and version != normalize_version(str(target)):
            observed = f"its `{key}` is pinned to {version}; change it before you start {target}"
            yield Finding(observed, level=Level.WARN)
    # Reading the version from an archive would mean decompressing gigabytes on every node.
    if archives and not any(target.kubernetes in name for name in archives):
        yield Finding(
            f"it loads its images from archives in agent/images; unless it can pull from a "
            f"registry, put those of {target} there before you restart it",
            level=Level.WARN,
        )


def _check_ingress_archive(roll: RollContext, archives: list[str]) -> Generator[Any, Any, None]:
    """Yield a warning if the cluster runs ingress-nginx, which has left the main archive."""
    if any(name.startswith(_NGINX_ARCHIVE) for name in archives):
        return
    daemon_sets = yield or_unknown(roll.query(DaemonSets).all_daemonsets.subquery())
    if isinstance(daemon_sets, Unknown) or any(
        daemon_set.name.startswith("rke2-ingress-nginx") for daemon_set in daemon_sets
    ):
        yield Finding(
            f"the main archive of {roll.state.target} does not have ingress-nginx; unless the node "
            f"can pull from a registry, put the archive {_NGINX_ARCHIVE} into agent/images too",
            level=Level.WARN,
        )


def _check_cgroup_v1_allowed(
    ctx: Context, node: Node, startup: StartupSettings, target: Rke2Version
) -> Generator[Any, Any, None]:
    """Yield a finding unless the kubelet of a node with cgroup v1 is told to accept that."""
    flags = get_component_flags(startup.values, "kubelet-arg")
    named = filter(is_plain_path, [flags.get("config", "")])
    files, drop_ins, registered = yield (
        ctx.query(PrivateFiles).read.subquery(node, named),
        read_kubelet_drop_ins(ctx, node, startup.values),
        or_unknown(ctx.query(Nodes).node_object.subquery(node)),
    )
    if isinstance(registered, RegisteredNode) and _refuses_cgroup_v1(registered.kubelet):
        # This kubelet runs, so it has been told in some way.
        return
    values = [
        parse_yaml_file(file).get_text("failCgroupV1") for file in (*files.values(), *drop_ins)
    ]
    in_files = next(filter(None, reversed(values)), "")
    if BOOLEANS.get(flags.get("fail-cgroupv1", in_files)) is not False:
        yield Finding(
            f"it uses cgroup v1, on which the kubelet of {target} does not start",
            hint=Fix(
                "boot it with systemd.unified_cgroup_hierarchy=1, or add `fail-cgroupv1=false` "
                f"to `kubelet-arg` in {startup.locate('kubelet-arg')}"
            ),
        )


def _refuses_cgroup_v1(version: str) -> bool:
    """Return whether the kubelet of this version refuses cgroup v1 by default."""
    try:
        return load_releases().cgroup_v1_refused.applies_to(Rke2Version.parse(version))
    except ValueError:
        return False
