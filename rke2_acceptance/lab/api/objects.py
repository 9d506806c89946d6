"""The Kubernetes objects of the lab and the resource types its API serves."""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any, TypeAlias

from rke2_acceptance.lab.model.phase import Phase

Object: TypeAlias = dict[str, Any]
# What an object was and what it is now; None before it was made and after it is gone.
Watcher: TypeAlias = "Callable[[Object | None, Object | None], None]"


@dataclass(frozen=True, slots=True)
class Resource:
    """A resource type as discovery lists it; `since` is the phase that installs a CRD."""

    kind: str
    group_version: str = "v1"
    short: tuple[str, ...] = ()
    namespaced: bool = True
    since: Phase = Phase.ZERO

    @property
    def plural(self) -> str:
        """Its name in paths."""
        name = self.kind.lower()
        return name[:-1] + {"y": "ies", "s": "ses"}.get(name[-1], f"{name[-1]}s")

    @property
    def group(self) -> str:
        """The API group; empty for core."""
        return self.group_version.rpartition("/")[0]

    def grouped(self, name: str = "") -> str:
        """A name of it, else the plural, with its group, as messages print it."""
        return f"{name or self.plural}.{self.group}".rstrip(".")


RESOURCES = (
    Resource("Node", short=("no",), namespaced=False),
    Resource("Pod", short=("po",)),
    Resource("Namespace", short=("ns",), namespaced=False),
    Resource("Service", short=("svc",)),
    Resource("ConfigMap", short=("cm",)),
    Resource("Secret"),
    Resource("ServiceAccount", short=("sa",)),
    Resource("Event", short=("ev",)),
    Resource("PersistentVolume", short=("pv",), namespaced=False),
    Resource("PersistentVolumeClaim", short=("pvc",)),
    Resource("Deployment", "apps/v1", ("deploy",)),
    Resource("ReplicaSet", "apps/v1", ("rs",)),
    Resource("DaemonSet", "apps/v1", ("ds",)),
    Resource("StatefulSet", "apps/v1", ("sts",)),
    Resource("Job", "batch/v1"),
    Resource("CronJob", "batch/v1", ("cj",)),
    Resource("HorizontalPodAutoscaler", "autoscaling/v2", ("hpa",)),
    Resource("ResourceQuota", short=("quota",)),
    Resource("StorageClass", "storage.k8s.io/v1", ("sc",), namespaced=False),
    Resource("CiliumNode", "cilium.io/v2", ("cn", "ciliumn"), namespaced=False, since=Phase.E),
    Resource("CiliumEndpoint", "cilium.io/v2", ("cep", "ciliumep"), since=Phase.E),
    Resource("Application", "argoproj.io/v1alpha1", ("app", "apps"), since=Phase.G),
    Resource("HelmChart", "helm.cattle.io/v1"),
    Resource("CiliumIdentity", "cilium.io/v2", namespaced=False),
    Resource("APIService", "apiregistration.k8s.io/v1", namespaced=False),
    Resource("ETCDSnapshotFile", "k3s.cattle.io/v1", namespaced=False),
    Resource("MutatingWebhookConfiguration", "admissionregistration.k8s.io/v1", namespaced=False),
    Resource("ValidatingWebhookConfiguration", "admissionregistration.k8s.io/v1", namespaced=False),
    Resource("VolumeAttachment", "storage.k8s.io/v1", namespaced=False),
    Resource("Lease", "coordination.k8s.io/v1"),
    Resource("EndpointSlice", "discovery.k8s.io/v1"),
    Resource("PodDisruptionBudget", "policy/v1", ("pdb",)),
    Resource("NetworkPolicy", "networking.k8s.io/v1", ("netpol",)),
)
BY_KIND = {resource.kind: resource for resource in RESOURCES}


def resource_named(name: str) -> Resource | None:
    """The type of that plural, short name or kind, with or without its group."""
    own, _, group = name.lower().partition(".")
    for each in RESOURCES:
        if own in (each.plural, each.kind.lower(), *each.short) and group in ("", each.group):
            return each
    return None


class Store:
    """Objects by kind, namespace and name. `version` grows with every change."""

    def __init__(self) -> None:
        self._objects: dict[str, dict[tuple[str, str], Object]] = {}
        self._watchers: list[Watcher] = []
        # Per kind, what brings the copy that a reader gets up to date (times that pass).
        self.views: dict[str, Callable[[Object], None]] = {}
        self.version = 1000

    def watch(self, watcher: Watcher) -> None:
        """Tell `watcher` of every change from now on. It must not change what it is given."""
        self._watchers.append(watcher)

    def put(self, item: Object) -> None:
        """Create or replace an object."""
        self.version += 1
        item["metadata"]["resourceVersion"] = str(self.version)
        kind, namespace, name = key_of(item)
        before = self.peek(kind, namespace, name)
        self._objects.setdefault(kind, {})[namespace, name] = item
        self._tell(before, item)

    def current(self, item: Object) -> Object | None:
        """A copy of the object as it is now; a successor of the same name is not it."""
        found = self.get(*key_of(item))
        return found if found and found["metadata"]["uid"] == item["metadata"]["uid"] else None

    def get(self, kind: str, namespace: str, name: str) -> Object | None:
        """A copy of one object."""
        found = self.peek(kind, namespace, name)
        return self._copy(found) if found is not None else None

    def peek(self, kind: str, namespace: str, name: str) -> Object | None:
        """One object itself, not to be changed."""
        return self._objects.get(kind, {}).get((namespace, name))

    def each(self, kind: str, namespace: str | None = None) -> Iterator[Object]:
        """The objects of a kind themselves, not to be changed, in the API's order."""
        for place, item in sorted(self._objects.get(kind, {}).items()):
            if namespace is None or place[0] == namespace:
                yield item

    def everything(self) -> list[Object]:
        """A copy of every object."""
        return [self._copy(item) for below in self._objects.values() for item in below.values()]

    def scratch_copy(self) -> "Store":
        """Return a copy without watchers, on which a dry run can be carried out."""
        copy = Store()
        copy.version, copy.views = self.version, self.views
        copy._objects = copied(self._objects)
        return copy

    def delete(self, kind: str, namespace: str, name: str) -> bool:
        """Remove one object; whether it was there."""
        self.version += 1
        gone = self._objects.get(kind, {}).pop((namespace, name), None)
        if gone is not None:
            self._tell(gone, None)
        return gone is not None

    def merge(self, kind: str, namespace: str, name: str, patch: Object) -> None:
        """Apply a merge patch; KeyError without such an object."""
        self.put(merged(self._objects[kind][namespace, name], patch))

    def select(
        self,
        kind: str,
        namespace: str | None = None,
        labels: dict[str, str] | None = None,
        on: str | None = None,
    ) -> list[Object]:
        """Copies of the objects of a kind, in the API's order: by namespace, then name."""
        return [
            self._copy(item)
            for item in self.each(kind, namespace)
            if (on is None or item.get("spec", {}).get("nodeName") == on)
            and has_labels(item, labels or {})
        ]

    def _copy(self, item: Object) -> Object:
        copy: Object = copied(item)
        view = self.views.get(item["kind"])
        if view is not None:
            view(copy)
        return copy

    def _tell(self, before: Object | None, after: Object | None) -> None:
        for watcher in list(self._watchers):
            watcher(before, after)


def copied(value: Any) -> Any:
    """A copy of JSON values; several times as fast as `deepcopy`, which matters for lists."""
    if isinstance(value, dict):
        return {key: copied(below) for key, below in value.items()}
    if isinstance(value, list):
        return [copied(below) for below in value]
    return value


def has_labels(item: Object, labels: dict[str, str]) -> bool:
    """Whether the object carries all these labels."""
    own = item["metadata"].get("labels", {})
    return all(own.get(key) == value for key, value in labels.items())


def merged(target: Object, patch: Object) -> Object:
    """A merge patch (RFC 7386) applied to a copy of `target`."""
    result: Object = copied(target)
    for key, value in patch.items():
        below = result.get(key)
        if value is None:
            result.pop(key, None)
        elif isinstance(value, dict):
            result[key] = merged(below if isinstance(below, dict) else {}, value)
        elif key == "conditions" and isinstance(value, list):
            # A scenario means one of them, as a status update with strategic merge does.
            by_type = {each["type"]: each for each in below or ()}
            for each in value:
                by_type.setdefault(each["type"], {}).update(each)
            result[key] = list(by_type.values())
        else:
            result[key] = value
    return result


def key_of(item: Object) -> tuple[str, str, str]:
    """Kind, namespace and name: where a store has it."""
    return item["kind"], item["metadata"].get("namespace", ""), item["metadata"]["name"]


def is_going(item: Object) -> bool:
    """Whether it was deleted, and something still holds it."""
    return "deletionTimestamp" in item["metadata"]


def owns(owner: Object, item: Object) -> bool:
    """Whether the item names it among its owners."""
    references = item["metadata"].get("ownerReferences", ())
    return any(each["uid"] == owner["metadata"]["uid"] for each in references)
