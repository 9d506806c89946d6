"""Checks that a claim is bound (F2.bound), and that no volume or RBD image remains (F2.d).

A volume outlives the namespace of its claim, and it is the driver's job to delete it. A run only
verifies that the volume is gone, or reports what remains.
"""

import shlex
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Annotated, Final, NamedTuple, NoReturn, cast
from urllib.parse import quote

from msgspec import Meta

from rke2_acceptance.cluster.queries.findings import (
    Diagnose,
    Finding,
    Findings,
    Fix,
    format_findings,
)
from rke2_acceptance.cluster.queries.host import files
from rke2_acceptance.cluster.queries.json_models import JsonModel, as_json
from rke2_acceptance.cluster.queries.kube import objects
from rke2_acceptance.cluster.queries.kube.model import parse_list, parse_object
from rke2_acceptance.cluster.queries.kube.storage import Claim, PersistentVolume
from rke2_acceptance.cluster.queries.query import NotQueried, Observer, Query, query
from rke2_acceptance.cluster.queries.requests import KubeGet
from rke2_acceptance.cluster.queries.results import excerpt, parse_stdout, require_success
from rke2_acceptance.cluster.queries.subjects import Kind, Subject
from rke2_acceptance.common.findings.attestations import AttestationRequest
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.ceph.inventory_keys import (
    find_ceph_client,
    get_sudo_prefixes,
    require_ceph,
)
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster

CLAIM_STEP: Final = "claim a volume"
"""The logged step after which a volume may exist. The state `done` means that none remains."""

RBD_DRIVER: Final = "rbd.csi.ceph.com"
_PROVISIONER_LOGS: Final = (
    "kubectl -n kube-system logs -l component=provisioner --all-containers --tail=200"
)


class Volume(NamedTuple):
    """The view of a PersistentVolume with its RBD image. Fields that it lacks are empty."""

    name: str
    phase: str
    driver: str
    claim_uid: str  # the UID of the claim that it is bound to
    claim_namespace: str  # the namespace of that claim
    handle: str
    image: str
    pool: str
    reclaim_policy: str
    # True if the volume existed before its claim and Kubernetes bound the two. A driver that
    # provisions a volume for a claim sets the claim reference from the start.
    preexisting: bool
    cluster_id: str = ""
    rados_namespace: str = ""

    @property
    def is_retained(self) -> bool:
        """Return whether the volume must be deleted by hand once its claim is gone."""
        return self.reclaim_policy == "Retain"

    @property
    def has_other_driver(self) -> bool:
        """Return whether the driver is not RBD's, whose name F2.class may expect with a prefix."""
        return not self.driver.endswith(RBD_DRIVER)

    @property
    def lacks_image_name(self) -> bool:
        """Return whether the driver did not record the name of the volume's RBD image."""
        return not self.image


class Volumes(Observer):
    """Queries about PersistentVolumeClaims and PersistentVolumes."""

    @query
    def claim(self, namespace: str, name: str) -> Query[Claim | None]:
        """Return the named PersistentVolumeClaim, or None if it does not exist."""
        result = yield KubeGet(build_claim_path(namespace, name), self.cluster.limits.kubectl)
        return objects.parse_response_or_none(result, parse_claim)

    @query
    def volume(self, name: str) -> Query[Volume | None]:
        """Return the named PersistentVolume, or None if it does not exist."""
        result = yield KubeGet(
            f"{PersistentVolume.path}/{quote(name, safe='')}", self.cluster.limits.kubectl
        )
        return objects.parse_response_or_none(result, parse_volume)

    @query
    def all_volumes(self) -> Query[tuple[Volume, ...]]:
        """Return all PersistentVolumes in the cluster."""
        return objects.parse_response(
            (yield objects.build_list_request(self.cluster, PersistentVolume.path)), parse_volumes
        )


def format_object_cause(kind: str, name: str) -> str:
    """Return the cause of a finding that makes the session examine this object, as health would."""
    return f"{kind} {name}"


def build_claim_path(namespace: str, name: str) -> str:
    """Return the API path of a PersistentVolumeClaim."""
    return Claim.path_of(name, namespace)


def parse_claim(text: str) -> Claim:
    """Parse a PersistentVolumeClaim from JSON."""
    return parse_object(text, Claim)


def parse_volume(text: str) -> Volume:
    """Parse a PersistentVolume from JSON."""
    return _to_volume(parse_object(text, PersistentVolume))


def parse_volumes(text: str) -> tuple[Volume, ...]:
    """Parse a JSON list of PersistentVolumes of any driver, keeping the API's order."""
    return tuple(map(_to_volume, parse_list(text, PersistentVolume)))


def _to_volume(item: PersistentVolume) -> Volume:
    """Convert a PersistentVolume from the Kubernetes API to a Volume."""
    spec = item.spec
    return Volume(
        name=item.metadata.name,
        phase=item.status.phase,
        driver=spec.csi.driver,
        claim_uid=spec.claim_ref.uid,
        claim_namespace=spec.claim_ref.namespace,
        handle=spec.csi.volume_handle,
        image=spec.csi.volume_attributes.get("imageName", ""),
        pool=spec.csi.volume_attributes.get("pool", ""),
        reclaim_policy=spec.reclaim_policy,
        preexisting="pv.kubernetes.io/bound-by-controller" in item.metadata.annotations,
        cluster_id=spec.csi.volume_attributes.get("clusterID", ""),
        rados_namespace=spec.csi.volume_attributes.get("radosNamespace", ""),
    )


def check_claim_bound(claim: Claim | None, warnings: Sequence[str], within: float) -> Findings:
    """Return a finding, with the first warning event, unless the claim is Bound."""
    if claim is None:
        raise InconclusiveError(Finding("the claim is gone: someone else deleted it"))
    if claim.phase == "Bound":
        return ()
    message = f"the claim is {claim.phase} after {within:g} s"
    finding = Finding(
        message,
        expected="must be Bound",
        details=[f"first warning: {excerpt(warning)}" for warning in warnings[:1]],
        cause=format_object_cause(Claim.kind_name, str(claim)),
        hint=Diagnose(_PROVISIONER_LOGS),
        subjects=[Subject(Kind.CLAIM, str(claim), is_temporary=True)],
    )
    return (finding,)


def require_provisioned_volume(volume: Volume | None, claim: Claim, cluster: Cluster) -> Volume:
    """Return the volume if the RBD driver created it for the claim and recorded its image.

    Raises:
        InconclusiveError: the volume is missing, is not the claim's RBD image, or existed before
            the claim.
    """
    if volume is None:
        raise InconclusiveError(
            Finding(f"the claim's volume {excerpt(claim.volume)} does not exist")
        )
    if volume.claim_uid != claim.uid or volume.has_other_driver or volume.lacks_image_name:
        attributes = {
            "name": volume.name,
            "driver": volume.driver,
            "claim": volume.claim_uid,
            "image": volume.image,
        }
        details = [f"{key} {excerpt(value)}" for key, value in attributes.items()]
        message = f"the volume is not the RBD image of claim {claim.name}"
        raise InconclusiveError(Finding(message, details=details, hint=Diagnose("kubectl get pv")))
    if volume.preexisting:
        message = "the claim was bound to an existing volume, so the driver was not tested"
        details = [f"{excerpt(volume.name)} was Available; deleting the claim may delete it"]
        hint = (
            f"find its owner and take it out of class {require_ceph(cluster).storage_class}: "
            "kubectl get pv"
        )
        raise InconclusiveError(Finding(message, details=details, hint=Fix(hint)))
    return volume


def filter_volumes_by_namespace(
    volumes: Iterable[Volume], namespaces: Iterable[str]
) -> tuple[Volume, ...]:
    """Return the volumes whose claims are in one of the namespaces."""
    wanted = frozenset(namespaces)
    return tuple(volume for volume in volumes if volume.claim_namespace in wanted)


def are_all_retained(volumes: Sequence[Volume]) -> bool:
    """Return whether the list is empty or has only volumes that the driver never deletes."""
    return all(volume.is_retained for volume in volumes)


def format_leftover_volumes(volumes: Sequence[Volume]) -> str:
    """Describe the volumes that outlived their claims, and how to remove them."""
    return format_findings(map(_describe_leftover_volume, volumes))


def _describe_leftover_volume(volume: Volume) -> Finding:
    """Build the finding for one leftover volume, with the commands that remove it."""
    image = "/".join(part for part in (volume.pool, volume.image) if part)
    message = f"PersistentVolume {excerpt(volume.name)} is left over"
    commands = f"kubectl delete pv {shlex.quote(volume.name)}"
    if image:
        commands += f", then on a host with rbd: rbd rm {shlex.quote(image)}"
    if volume.is_retained:
        return Finding(f"{message}, its reclaim policy is Retain", hint=Fix(commands))
    hint = (
        f"the provisioner keeps retrying:\n{_PROVISIONER_LOGS}\n"
        f"only if it keeps failing: {commands}"
    )
    return Finding(
        f"{message} ({excerpt(volume.phase)}), its driver has not deleted it",
        hint=Fix(hint),
        subjects=[Subject(Kind.VOLUME, volume.name, is_temporary=True)],
    )


def add_leftover_volumes(finding: str, volumes: Sequence[Volume]) -> Finding:
    """Return a finding about an image that stays, with the volumes that have stayed with it."""
    result = Finding(finding)
    for volume in volumes:
        if not volume.is_retained:
            # In the hint, it does not change which failure an earlier acceptance covers.
            step = (
                f"its PersistentVolume is left over too ({excerpt(volume.phase)}): "
                f"kubectl describe pv {shlex.quote(volume.name)}"
            )
            hint = Diagnose("\n".join(filter(None, (result.hint, step))))
            result = _add_subject(Finding(result, hint=hint), volume)
    return result


def _add_subject(finding: Finding, volume: Volume) -> Finding:
    """Return the finding with the subject for which the session reads the driver's logs."""
    return Finding(
        finding,
        cause=format_object_cause(PersistentVolume.kind_name, volume.name),
        subjects=[Subject(Kind.VOLUME, volume.name, is_temporary=True)],
    )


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
        client = find_ceph_client(self.cluster, "rbd")
        if client is None:
            # A dry run continues, so that it can list what would be deleted afterwards.
            return self.or_placeholder(
                lambda: _raise_no_rbd_host(self.cluster, pool), cast("PoolContents", NotQueried())
            )
        host, rbd = client
        listing = f"ls {files.quote_path(pool)} --format json"
        # Without --all, an image whose removal was interrupted is not listed.
        commands = (f"{rbd} {listing}", f"{rbd} trash {listing} --all")
        listed, trash = yield [self.command_on(host, command) for command in commands]
        images = parse_stdout(require_success(listed), parse_rbd_images)
        return PoolContents(pool, images, parse_stdout(require_success(trash), parse_rbd_trash))


def build_attestation_request(volume: Volume, cluster: Cluster) -> AttestationRequest:
    """Return the request to attest that the image of a deleted volume is gone."""
    pool = volume.pool or require_ceph(cluster).pool
    location = f"{pool}/{volume.rados_namespace}" if volume.rados_namespace else f"{pool}"
    # Without a clusterID, nothing shows that a later volume is in the same Ceph.
    ceph = f"clusterID {volume.cluster_id}" if volume.cluster_id else f"volume {volume.name}"
    argument = files.quote_path(location)
    return AttestationRequest(
        subject=volume.image,
        scope=f"pool {location} of {ceph}",
        instructions=(
            "the claim and its volume are gone; ask Ceph's owner to list the pool and its trash:",
            f"rbd ls {argument} && rbd trash ls --all {argument}",
            f"in the TEXT of F2.d, state who saw that neither list has {volume.image}",
        ),
        reason=_describe_no_rbd_host(cluster, require_ceph(cluster).pool),
    )


def _raise_no_rbd_host(cluster: Cluster, pool: str) -> NoReturn:
    """Raise `InconclusiveError` because `rbd_host` is missing or invalid."""
    raise InconclusiveError(_describe_no_rbd_host(cluster, pool))


def _describe_no_rbd_host(cluster: Cluster, pool: str) -> Finding:
    """Return the finding for a missing or invalid `rbd_host`, with the steps to set it up."""
    host, names = cluster.names.get("rbd_host"), ", ".join(get_sudo_prefixes(cluster))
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
    return Finding(f"no host is set up to list pool {pool}", details=details, hint=Fix(hint))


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
            f"kubectl get pv; {_PROVISIONER_LOGS}",
        )
    elif volume.image in pool.trash:
        message = f"is still in the trash of {pool.name}"
        hint = f"on a Ceph host: rbd trash ls -l --all {pool.name}; ceph rbd task list"
    else:
        return ()
    details = [f"image {excerpt(volume.image)} of volume {excerpt(volume.name)}"]
    finding = Finding(f"the deleted claim's image {message}", details=details, hint=Diagnose(hint))
    if volume.image in pool.images and not volume.is_retained:
        finding = _add_subject(finding, volume)
    return (finding,)
