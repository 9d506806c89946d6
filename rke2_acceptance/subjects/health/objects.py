"""The lists of the API that a health run reads, and what their objects have in common."""

from __future__ import annotations

import shlex
from enum import StrEnum
from functools import lru_cache
from typing import TYPE_CHECKING, Any, TypeVar

from msgspec import field

from rke2_acceptance.asking.answers import Misread
from rke2_acceptance.asking.fields import JsonObject, time_if_any
from rke2_acceptance.asking.findings import Finding
from rke2_acceptance.asking.kube import kubectl, objects
from rke2_acceptance.asking.question import Asking, Observer, question
from rke2_acceptance.asking.rows import Row, typed

if TYPE_CHECKING:
    from datetime import datetime

    from rke2_acceptance.asking.requests import Answer

T = TypeVar("T")


class Listed(StrEnum):
    """The path of each list."""

    PODS = "/api/v1/pods"
    CLAIMS = "/api/v1/persistentvolumeclaims"
    VOLUMES = "/api/v1/persistentvolumes"
    CLASSES = "/apis/storage.k8s.io/v1/storageclasses"
    ATTACHMENTS = "/apis/storage.k8s.io/v1/volumeattachments"
    SNAPSHOTS = "/apis/k3s.cattle.io/v1/etcdsnapshotfiles"
    LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases"
    CHARTS = "/apis/helm.cattle.io/v1/helmcharts"
    JOBS = "/apis/batch/v1/namespaces/kube-system/jobs"
    VALIDATING = "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations"
    MUTATING = "/apis/admissionregistration.k8s.io/v1/mutatingwebhookconfigurations"
    ENDPOINTS = "/apis/discovery.k8s.io/v1/endpointslices"
    APISERVICES = "/apis/apiregistration.k8s.io/v1/apiservices"
    IDENTITIES = "/apis/cilium.io/v2/ciliumidentities?limit=1"
    APPLICATIONS = "/apis/argoproj.io/v1alpha1/applications"


# Four checks read all pods.
_items = lru_cache(maxsize=len(Listed))(kubectl.items)


class Lists(Observer):
    """The API's lists."""

    @question
    def answer(self, listed: Listed) -> Asking[Answer]:
        """Whatever the API says, and when."""
        answer: Answer = yield objects.listing(self.cluster, listed.value)
        return answer

    def items(self, listed: Listed) -> list[JsonObject]:
        """Its objects."""
        return objects.got(self.answer(listed), _items)


def row(item: object, kind: type[T]) -> T:
    """An object as that type; Go writes what is empty as null, or leaves it out."""
    try:
        return typed(item, kind)
    except Misread:
        return typed(_without_nulls(item), kind)


def _without_nulls(value: object) -> object:
    if isinstance(value, dict):
        return {key: _without_nulls(each) for key, each in value.items() if each is not None}
    return list(map(_without_nulls, value)) if isinstance(value, list) else value


class Named(Row, frozen=True):
    """What names an object."""

    name: str
    namespace: str = ""

    def __str__(self) -> str:
        return f"{self.namespace}/{self.name}".removeprefix("/")

    def kubectl(self, *words: str) -> str:
        """That command about it."""
        within = ("-n", self.namespace) if self.namespace else ()
        return shlex.join(["kubectl", *within, *words, self.name])


class _Metadata(Named, frozen=True):
    labels: dict[str, Any] = field(default_factory=dict)
    annotations: dict[str, Any] = field(default_factory=dict)
    creation_timestamp: Any = None


class Item(Row, frozen=True):
    """Any object of a list."""

    metadata: _Metadata

    def finding(self, seen: str, kind: str, *rows: str) -> Finding:
        """What is wrong with it; `kind` is kubectl's word for it."""
        look = self.metadata.kubectl("describe", kind)
        return Finding(seen, where=str(self.metadata), rows=rows, look=look)

    def older(self, than: datetime) -> bool:
        """Whether it was made before then, or does not tell."""
        made = time_if_any(self.metadata.creation_timestamp)
        return made is None or made < than
