"""Checks that the target of an upgrade starts with each node's settings, kernel and images."""

from collections.abc import Generator, Iterator
from functools import partial
from typing import Any, Final

from rke2_acceptance.cluster.queries.findings import Finding, Level
from rke2_acceptance.cluster.queries.kube.workloads import DaemonSets
from rke2_acceptance.cluster.queries.query import or_unknown
from rke2_acceptance.cluster.queries.results import Unknown, require_executed
from rke2_acceptance.cluster.transport.adaptation import DATA_DIR
from rke2_acceptance.components.nodes.installation import get_image_version, normalize_version
from rke2_acceptance.components.nodes.setting_keys import (
    get_value,
)
from rke2_acceptance.components.nodes.start_rules.host_facts import CGROUP_CONTROLLERS
from rke2_acceptance.components.nodes.start_rules.versions import (
    check_cgroup_v1_allowed,
    check_removed_settings,
)
from rke2_acceptance.components.nodes.startup import Startup
from rke2_acceptance.operations.roll_checks.disruption import describe_disruption
from rke2_acceptance.operations.roll_checks.maintenance import build_command
from rke2_acceptance.operations.roll_checks.target import get_target
lazy from rke2_acceptance.cluster.inventory.cluster import Node
lazy from rke2_acceptance.cluster.queries.findings import Findings
lazy from rke2_acceptance.cluster.queries.query import Query
lazy from rke2_acceptance.components.nodes.setting_keys import ConfigValues
lazy from rke2_acceptance.operations.roll_checks.context import RollContext
lazy from rke2_acceptance.procedures.rolls.version import Rke2Version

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
    return describe_disruption(roll).check_each_node(partial(_check_node, roll))


def _check_node(roll: RollContext, node: Node) -> Generator[Any, Any]:
    """Yield the requests and the findings for one node."""
    startup, missing, listing = yield (
        roll.query(Startup).settings.subquery(node),
        roll.query(Startup).missing_paths.subquery(node, [CGROUP_CONTROLLERS]),
        build_command(roll.cluster, node, f"sudo -n ls -1 {DATA_DIR}/agent/images"),
    )
    target = get_target(roll)
    yield from check_removed_settings(node, startup, target)
    names = require_executed(listing).text.splitlines()
    archives = [name for name in names if name.startswith("rke2-images") and ".tar" in name]
    yield from _check_images(startup.values, archives, target)
    if archives and (target.major, target.minor) >= _SEPARATE_NGINX_ARCHIVE_SINCE:
        yield from _check_ingress_archive(roll, archives)
    if missing:
        yield from check_cgroup_v1_allowed(roll, node, startup, target)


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


def _check_ingress_archive(roll: RollContext, archives: list[str]) -> Generator[Any, Any]:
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
