"""Check with `rbd` on the inventory's `rbd_host` that a claim's image is deleted (F2.d)."""

from __future__ import annotations

import shlex
from dataclasses import dataclass
from typing import TYPE_CHECKING, Annotated, NoReturn, cast

from msgspec import Meta

from rke2_acceptance.components.ceph.csi.volumes import PROVISIONER_LOGS, Volume
from rke2_acceptance.components.ceph.inventory_keys import require_ceph
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Diagnose, Finding, Findings, Fix
from rke2_acceptance.queries.host import files
from rke2_acceptance.queries.json_models import JsonModel, as_json
from rke2_acceptance.queries.not_queried import NotQueried
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.results import excerpt, parse_stdout, require_success

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rke2_acceptance.inventory.cluster import Cluster


@dataclass(frozen=True, slots=True)
class PoolContents:
    """The names of the images in a pool and in its trash, where deleted images may remain."""

    name: str
    images: frozenset[str]
    trash: frozenset[str]

    def lacks_image(self, image: str) -> bool:
        """Return whether the image is missing from the pool, ignoring the trash."""
        return image not in self.images


class _TrashEntry(JsonModel, frozen=True):
    name: Annotated[str, Meta(min_length=1)]


class Rbd(Observer):
    """Queries about an RBD pool."""

    @query
    def pool_contents(self, pool: str) -> Query[PoolContents]:
        """Return the images in the pool and in its trash. A failing `rbd` is inconclusive."""
        names, hosts = self.cluster.names, _get_sudo_prefixes(self.cluster)
        host, user = names.get("rbd_host", ""), names.get("rbd_user")
        if host not in hosts:
            # A dry run continues, so that it can list what would be deleted afterwards.
            return self.or_placeholder(
                lambda: _raise_no_rbd_host(self.cluster, pool), cast("PoolContents", NotQueried())
            )
        rbd = f"{hosts[host]}rbd" + (f" --id {shlex.quote(user)}" if user else "")
        listing = f"ls {files.quote_path(pool)} --format json"
        # Without --all, an image whose removal was interrupted is not listed.
        commands = (f"{rbd} {listing}", f"{rbd} trash {listing} --all")
        listed, trash = yield [self.command_on(host, command) for command in commands]
        images = parse_stdout(require_success(listed), parse_rbd_images)
        return PoolContents(pool, images, parse_stdout(require_success(trash), parse_rbd_trash))


def _get_sudo_prefixes(cluster: Cluster) -> Mapping[str, str]:
    """Map each host that could run `rbd` to the prefix that runs a command there as root."""
    cluster_hosts = [cluster.admin_host, *(node.name for node in cluster.nodes)]
    # root needs no sudo, and a Proxmox node has no sudo by default.
    proxmox_prefixes = {
        proxmox_node.name: "" if proxmox_node.user == "root" else "sudo -n "
        for proxmox_node in cluster.proxmox
    }
    return {**dict.fromkeys(cluster_hosts, "sudo -n "), **proxmox_prefixes}


def _raise_no_rbd_host(cluster: Cluster, pool: str) -> NoReturn:
    """Raise `InconclusiveError` with the steps to set up the missing or invalid `rbd_host`."""
    host, names = cluster.names.get("rbd_host"), ", ".join(_get_sudo_prefixes(cluster))
    monitors = ", ".join(map(str, require_ceph(cluster).monitors))
    reason = f"has `rbd_host: {host}`, which is not one of {names}" if host else "has no `rbd_host`"
    steps = (
        f"1. install ceph-common on one of {names}",
        f"2. write /etc/ceph/ceph.conf there, with mon_host = {monitors}",
        "3. add /etc/ceph/ceph.client.USER.keyring for a user with the caps",
        f"mon 'profile rbd-read-only' and osd 'profile rbd-read-only pool={pool}'",
        f"4. try it there: `sudo -n rbd --id USER ls {pool}`",
        "5. set `rbd_host: HOST` and `rbd_user: USER` under `names:`",
        f"or by hand, on a Ceph host: rbd ls {pool}; rbd trash ls --all {pool}",
    )
    details, hint = [f"{cluster.source}: `names:` {reason}"], "\n".join(steps)
    raise InconclusiveError(
        Finding(f"no host is set up to list pool {pool}", details=details, hint=Fix(hint))
    )


def parse_rbd_images(text: str) -> frozenset[str]:
    """Parse the image names from `rbd ls --format json`. An empty pool prints `[]`."""
    return as_json(frozenset[str])(text)


def parse_rbd_trash(text: str) -> frozenset[str]:
    """Parse the image names from `rbd trash ls --format json`."""
    return frozenset(entry.name for entry in as_json(list[_TrashEntry])(text))


def require_image_listed(pool: PoolContents, image: str) -> None:
    """Raise `InconclusiveError` unless the pool lists the image.

    If the image is not listed before the deletion, its absence afterwards proves nothing.
    """
    if pool.lacks_image(image):
        message = f"`rbd ls {pool.name}` does not list the image of a Bound claim"
        hint = "check that rbd and the driver use the same pool, namespace and cluster"
        raise InconclusiveError(Finding(message, details=[excerpt(image)], hint=Diagnose(hint)))


def check_image_deleted(pool: PoolContents, volume: Volume) -> Findings:
    """Return a finding if the volume's image is still in the pool or in its trash."""
    if volume.image in pool.images:
        reason = (
            f" (reclaim policy {excerpt(volume.reclaim_policy)})"
            if volume.reclaim_policy != "Delete"
            else ""
        )
        message, hint = (
            f"is still in pool {pool.name}{reason}",
            f"kubectl get pv; {PROVISIONER_LOGS}",
        )
    elif volume.image in pool.trash:
        message = f"is still in the trash of {pool.name}"
        hint = f"on a Ceph host: rbd trash ls -l --all {pool.name}; ceph rbd task list"
    else:
        return ()
    details = [f"image {excerpt(volume.image)} of volume {excerpt(volume.name)}"]
    return (Finding(f"the deleted claim's image {message}", details=details, hint=Diagnose(hint)),)
