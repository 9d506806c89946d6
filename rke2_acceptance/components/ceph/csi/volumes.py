"""Claims and their volumes: bound (F2.bound), and what is left of them afterwards.

A volume outlives its claim's namespace, and is the driver's to delete. A run only sees that it is
gone, or says what is left of it.
"""

from __future__ import annotations

import shlex
from typing import TYPE_CHECKING, Annotated, Any, Final, NamedTuple
from urllib.parse import quote

from msgspec import Meta, field

from rke2_acceptance.components.ceph.inventory_keys import require_ceph
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.fields import require_time
from rke2_acceptance.queries.findings import Finding, Findings, format_findings
from rke2_acceptance.queries.json_models import JsonModel, as_json, convert_json
from rke2_acceptance.queries.kube import kubectl as kube
from rke2_acceptance.queries.kube import objects
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.requests import KubeGet
from rke2_acceptance.queries.results import ParseError, excerpt

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence
    from datetime import datetime

    from rke2_acceptance.inventory.cluster import Cluster

CLAIM_STEP: Final = "claim a volume"
"""The step from which on the driver may make one; its state `done` says that none is left."""

RBD_DRIVER: Final = "rbd.csi.ceph.com"
PROVISIONER_LOGS: Final = "kubectl -n kube-system logs -l component=provisioner --all-containers"
_VOLUMES_PATH: Final = "/api/v1/persistentvolumes"
Name = Annotated[str, Meta(min_length=1)]


class Claim(NamedTuple):
    """A PersistentVolumeClaim."""

    name: str
    uid: str
    phase: str
    volume: str  # empty until it is bound
    created: datetime  # on the API's clock


class Volume(NamedTuple):
    """A PersistentVolume; what it does not tell is empty."""

    name: str
    phase: str
    driver: str
    claim_uid: str  # the UID of the claim it is for
    claim_namespace: str  # the namespace of that claim
    handle: str
    image: str
    pool: str
    reclaim_policy: str
    # It was there before its claim, and Kubernetes gave it to that; a driver that makes one for a
    # claim writes the claim into it from the start.
    preexisting: bool

    @property
    def is_retained(self) -> bool:
        """Nobody but a human deletes it once its claim is gone."""
        return self.reclaim_policy == "Retain"

    @property
    def lacks_image_name(self) -> bool:
        """The driver does not tell which image it is."""
        return not self.image


class Volumes(Observer):
    """Claims and volumes."""

    @query
    def claim(self, namespace: str, name: str) -> Query[Claim | None]:
        """That claim; None if the API answers that there is none."""
        answer = yield KubeGet(build_claim_path(namespace, name), self.cluster.limits.kubectl)
        return objects.parse_response_or_none(answer, parse_claim)

    @query
    def volume(self, name: str) -> Query[Volume | None]:
        """That volume; None if the API answers that there is none."""
        answer = yield KubeGet(
            f"{_VOLUMES_PATH}/{quote(name, safe='')}", self.cluster.limits.kubectl
        )
        return objects.parse_response_or_none(answer, parse_volume)

    @query
    def all_volumes(self) -> Query[tuple[Volume, ...]]:
        """All volumes of the cluster."""
        return objects.parse_response(
            (yield objects.build_list_request(self.cluster, _VOLUMES_PATH)), parse_volumes
        )


def build_claim_path(namespace: str, name: str) -> str:
    """The path of a claim."""
    return f"/api/v1/namespaces/{namespace}/persistentvolumeclaims/{name}"


class Metadata(JsonModel, frozen=True):
    """Of a class, a claim or a volume; all but the name is checked where it is needed."""

    name: Name
    uid: Any = None
    creation_timestamp: Any = None
    annotations: Any = field(default_factory=dict)


class _Csi(JsonModel, frozen=True):
    driver: str = ""
    volume_handle: str = ""
    volume_attributes: dict[str, str] = field(default_factory=dict)


class _ClaimRef(JsonModel, frozen=True):
    uid: str = ""
    namespace: str = ""


class _Spec(JsonModel, frozen=True):
    volume_name: str = ""
    csi: _Csi = _Csi()
    claim_ref: _ClaimRef = _ClaimRef()
    persistent_volume_reclaim_policy: str = ""


class _Object(JsonModel, frozen=True):
    metadata: Metadata
    kind: Any = None
    spec: _Spec = _Spec()
    status: dict[str, Any] = field(default_factory=dict)


def parse_claim(text: str) -> Claim:
    """One claim."""
    item = as_json(_Object)(text)
    about, phase = item.metadata, convert_json(item.status.get("phase", "Pending"), str)
    in_a_phase = phase in {"Pending", "Bound", "Lost"}
    if item.kind != "PersistentVolumeClaim" or not in_a_phase or not about.uid:
        raise ParseError("it is no claim")
    created = require_time(about.creation_timestamp, "creationTimestamp")
    return Claim(about.name, convert_json(about.uid, str), phase, item.spec.volume_name, created)


def parse_volume(text: str) -> Volume:
    """One volume."""
    if (item := as_json(_Object)(text)).kind != "PersistentVolume":
        raise ParseError("it is no volume")
    return _to_volume(item)


def parse_volumes(text: str) -> tuple[Volume, ...]:
    """A list of volumes, of whichever driver, in the API's order."""
    return tuple(_to_volume(convert_json(item, _Object)) for item in kube.parse_list_items(text))


def _to_volume(item: _Object) -> Volume:
    spec, annotated = item.spec, convert_json(item.metadata.annotations, dict[str, str])
    return Volume(
        name=item.metadata.name,
        phase=convert_json(item.status.get("phase", ""), str),
        driver=spec.csi.driver,
        claim_uid=spec.claim_ref.uid,
        claim_namespace=spec.claim_ref.namespace,
        handle=spec.csi.volume_handle,
        image=spec.csi.volume_attributes.get("imageName", ""),
        pool=spec.csi.volume_attributes.get("pool", ""),
        reclaim_policy=spec.persistent_volume_reclaim_policy,
        preexisting="pv.kubernetes.io/bound-by-controller" in annotated,
    )


def check_claim_bound(claim: Claim | None, warnings: Sequence[str], cluster: Cluster) -> Findings:
    """The claim is Bound; what was warned of it is told if it is not."""
    if claim is None:
        raise InconclusiveError(Finding("the claim is gone: somebody has deleted it"))
    if claim.phase == "Bound":
        return ()
    seen = f"the claim is {claim.phase} after {cluster.limits.pvc_bound:g} s"
    rows = [claim.name, *(f"last warning: {excerpt(each)}" for each in warnings[-1:])]
    look = f"placeholder clusterID or monitors, wrong userKey, routing?\n{PROVISIONER_LOGS}"
    return (Finding(seen, expected="must be Bound", details=rows, hint=look),)


def require_provisioned_volume(volume: Volume | None, claim: Claim, cluster: Cluster) -> Volume:
    """The volume, if the driver made it for the claim and names its image; else `InconclusiveError`."""
    if volume is None:
        raise InconclusiveError(Finding(f"the claim's volume {excerpt(claim.volume)} is not there"))
    if volume.claim_uid != claim.uid or volume.driver != RBD_DRIVER or volume.lacks_image_name:
        about = {
            "name": volume.name,
            "driver": volume.driver,
            "claim": volume.claim_uid,
            "image": volume.image,
        }
        rows = [f"{key} {excerpt(value)}" for key, value in about.items()]
        what = f"the volume is not the RBD image of claim {claim.name}"
        raise InconclusiveError(Finding(what, details=rows, hint="kubectl get pv"))
    if volume.preexisting:
        what = "the claim got a volume that was there before it: the driver was not asked for one"
        rows = [f"{excerpt(volume.name)} was free (Available); the claim's removal may delete it"]
        look = (
            f"whose is it? Take it out of class {require_ceph(cluster).storage_class}: kubectl "
            f"get pv"
        )
        raise InconclusiveError(Finding(what, details=rows, hint=look))
    return volume


def filter_volumes_by_namespace(
    volumes: Iterable[Volume], namespaces: Iterable[str]
) -> tuple[Volume, ...]:
    """Those of the volumes that are for claims in these namespaces."""
    wanted = frozenset(namespaces)
    return tuple(each for each in volumes if each.claim_namespace in wanted)


def are_all_retained(volumes: Sequence[Volume]) -> bool:
    """No volume is left, or only such as the driver does not delete."""
    return all(each.is_retained for each in volumes)


def format_leftover_volumes(volumes: Sequence[Volume]) -> str:
    """What is left on the cluster of volumes whose claims are gone, and who can remove it."""
    return format_findings(map(_describe_leftover_volume, volumes))


def _describe_leftover_volume(volume: Volume) -> Finding:
    image = "/".join(part for part in (volume.pool, volume.image) if part)
    what = f"PersistentVolume {excerpt(volume.name)} is left"
    by_hand = f"kubectl delete pv {shlex.quote(volume.name)}"
    if image:
        by_hand += f", then on a host with rbd: rbd rm {shlex.quote(image)}"
    if volume.is_retained:
        return Finding(f"{what}, its reclaim policy is Retain", hint=by_hand)
    look = f"the provisioner goes on trying:\n{PROVISIONER_LOGS}\nonly if it cannot: {by_hand}"
    return Finding(f"{what} ({excerpt(volume.phase)}), its driver has not deleted it", hint=look)
