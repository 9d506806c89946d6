"""Checks that a claim is bound (F2.bound), and that no volume remains afterwards.

A volume outlives the namespace of its claim, and it is the driver's job to delete it. A run only
verifies that the volume is gone, or reports what remains.
"""

from __future__ import annotations

import shlex
from typing import TYPE_CHECKING, Final, NamedTuple
from urllib.parse import quote

from rke2_acceptance.components.ceph.inventory_keys import require_ceph
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Diagnose, Finding, Findings, Fix, format_findings
from rke2_acceptance.queries.kube import objects
from rke2_acceptance.queries.kube.model import parse_list, parse_object
from rke2_acceptance.queries.kube.storage import Claim, PersistentVolume
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.requests import KubeGet
from rke2_acceptance.queries.results import excerpt

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from rke2_acceptance.inventory.cluster import Cluster

CLAIM_STEP: Final = "claim a volume"
"""The logged step after which a volume may exist. The state `done` means that none remains."""

RBD_DRIVER: Final = "rbd.csi.ceph.com"
PROVISIONER_LOGS: Final = "kubectl -n kube-system logs -l component=provisioner --all-containers"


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

    @property
    def is_retained(self) -> bool:
        """Return whether the volume must be deleted by hand once its claim is gone."""
        return self.reclaim_policy == "Retain"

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
    )


def check_claim_bound(claim: Claim | None, warnings: Sequence[str], cluster: Cluster) -> Findings:
    """Return a finding, with the last warning event, unless the claim is Bound."""
    if claim is None:
        raise InconclusiveError(Finding("the claim is gone: someone else deleted it"))
    if claim.phase == "Bound":
        return ()
    message = f"the claim is {claim.phase} after {cluster.limits.pvc_bound:g} s"
    details = [claim.name, *(f"last warning: {excerpt(warning)}" for warning in warnings[-1:])]
    hint = (
        f"check the routing, the userKey, and clusterID or monitors for "
        f"placeholders:\n{PROVISIONER_LOGS}"
    )
    return (Finding(message, expected="must be Bound", details=details, hint=Diagnose(hint)),)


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
    if volume.claim_uid != claim.uid or volume.driver != RBD_DRIVER or volume.lacks_image_name:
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
        f"the provisioner keeps retrying:\n{PROVISIONER_LOGS}\nonly if it keeps failing: {commands}"
    )
    return Finding(
        f"{message} ({excerpt(volume.phase)}), its driver has not deleted it", hint=Fix(hint)
    )
