"""An image goes with its claim, as `rbd` tells on the host that the inventory names (F2.d)."""

from __future__ import annotations

import shlex
from dataclasses import dataclass
from typing import TYPE_CHECKING, NoReturn, cast

from rke2_acceptance.components.ceph.csi.volumes import PROVISIONER_LOGS, Name, Volume
from rke2_acceptance.components.ceph.inventory_keys import require_ceph
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Finding, Findings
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
    """What a pool holds, by name; a deleted image may wait in the trash."""

    name: str
    images: frozenset[str]
    trash: frozenset[str]

    def lacks_image(self, image: str) -> bool:
        """It is not among the images."""
        return image not in self.images


class _TrashEntry(JsonModel, frozen=True):
    name: Name


class Rbd(Observer):
    """The pool."""

    @query
    def pool_contents(self, pool: str) -> Query[PoolContents]:
        """Images and trash of that pool; an `rbd` that fails says nothing of images."""
        names, hosts = self.cluster.names, _get_sudo_prefixes(self.cluster)
        host, user = names.get("rbd_host", ""), names.get("rbd_user")
        if host not in hosts:
            # A plan goes on, to list what is deleted afterwards.
            return self.or_placeholder(
                lambda: _raise_no_rbd_host(self.cluster, pool), cast("PoolContents", NotQueried())
            )
        rbd = f"{hosts[host]}rbd" + (f" --id {shlex.quote(user)}" if user else "")
        listing = f"ls {files.quote_path(pool)} --format json"
        # Without --all, an image whose removal was begun and cut off is not told.
        commands = (f"{rbd} {listing}", f"{rbd} trash {listing} --all")
        listed, trash = yield [self.command_on(host, each) for each in commands]
        images = parse_stdout(require_success(listed), parse_rbd_images)
        return PoolContents(pool, images, parse_stdout(require_success(trash), parse_rbd_trash))


def _get_sudo_prefixes(cluster: Cluster) -> Mapping[str, str]:
    """The hosts that can be asked, and what a command that needs root begins with there."""
    ours = [cluster.bastion.name, *(node.name for node in cluster.nodes)]
    # root needs no sudo, and a Proxmox node has none unless somebody installs it.
    others = {each.name: "" if each.user == "root" else "sudo -n " for each in cluster.proxmox}
    return {**dict.fromkeys(ours, "sudo -n "), **others}


def _raise_no_rbd_host(cluster: Cluster, pool: str) -> NoReturn:
    """Say what the inventory lacks, so that nobody can be asked, and exactly how to mend it."""
    host, names = cluster.names.get("rbd_host"), ", ".join(_get_sudo_prefixes(cluster))
    monitors = ", ".join(map(str, require_ceph(cluster).monitors))
    why = f"has `rbd_host: {host}`, which is none of {names}" if host else "has no `rbd_host`"
    steps = (
        f"1. install ceph-common on one of {names}",
        f"2. write /etc/ceph/ceph.conf there, with mon_host = {monitors}",
        "3. add /etc/ceph/ceph.client.USER.keyring, of a user with the caps",
        f"mon 'profile rbd-read-only' and osd 'profile rbd-read-only pool={pool}'",
        f"4. try it there: `sudo -n rbd --id USER ls {pool}`",
        "5. set `rbd_host: HOST` and `rbd_user: USER` under `names:`",
        f"or by hand, on a Ceph host: rbd ls {pool}; rbd trash ls --all {pool}",
    )
    rows, look = [f"{cluster.source}: `names:` {why}"], "\n".join(steps)
    raise InconclusiveError(
        Finding(f"no host can tell what is in pool {pool}", details=rows, hint=look)
    )


def parse_rbd_images(text: str) -> frozenset[str]:
    """`rbd ls --format json`; an empty pool prints an empty array, never nothing."""
    return as_json(frozenset[str])(text)


def parse_rbd_trash(text: str) -> frozenset[str]:
    """`rbd trash ls --format json`."""
    return frozenset(each.name for each in as_json(list[_TrashEntry])(text))


def require_image_listed(pool: PoolContents, image: str) -> None:
    """`InconclusiveError` unless the image is listed first: its absence later would prove nothing."""
    if pool.lacks_image(image):
        seen = f"`rbd ls {pool.name}` does not list the image of a Bound claim"
        look = "does rbd ask another pool, namespace or cluster than the driver?"
        raise InconclusiveError(Finding(seen, details=[excerpt(image)], hint=look))


def check_image_deleted(pool: PoolContents, volume: Volume) -> Findings:
    """The image is neither in the pool nor in its trash."""
    if volume.image in pool.images:
        why = (
            f" (reclaim policy {excerpt(volume.reclaim_policy)})"
            if volume.reclaim_policy != "Delete"
            else ""
        )
        seen, look = f"is still in pool {pool.name}{why}", f"kubectl get pv; {PROVISIONER_LOGS}"
    elif volume.image in pool.trash:
        seen = f"waits in the trash of {pool.name}"
        look = f"on a Ceph host: rbd trash ls -l --all {pool.name}; ceph rbd task list"
    else:
        return ()
    rows = [f"image {excerpt(volume.image)} of volume {excerpt(volume.name)}"]
    return (Finding(f"the deleted claim's image {seen}", details=rows, hint=look),)
