"""The Kubernetes objects of the lab and the resource types its API serves."""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any, TypeAlias

from rke2_acceptance.lab.model.phase import Phase

KubeObject: TypeAlias = dict[str, Any]
# What an object was and what it is now; None before it was made and after it is gone.
Watcher: TypeAlias = "Callable[[KubeObject | None, KubeObject | None], None]"


@dataclass(frozen=True, slots=True)
class ResourceType:
    """A resource type as discovery lists it; `installed_in_phase` is the phase that installs a CRD."""

    kind: str
    group_version: str = "v1"
    short_names: tuple[str, ...] = ()
    namespaced: bool = True
    installed_in_phase: Phase = Phase.ZERO

    @property
    def plural(self) -> str:
        """Its name in paths."""
        name = self.kind.lower()
        return name[:-1] + {"y": "ies", "s": "ses"}.get(name[-1], f"{name[-1]}s")

    @property
    def group(self) -> str:
        """The API group; empty for core."""
        return self.group_version.rpartition("/")[0]

    def qualify_name(self, name: str = "") -> str:
        """A name of it, else the plural, with its group, as messages print it."""
        return f"{name or self.plural}.{self.group}".rstrip(".")


RESOURCE_TYPES = (
    ResourceType("Node", short_names=("no",), namespaced=False),
    ResourceType("Pod", short_names=("po",)),
    ResourceType("Namespace", short_names=("ns",), namespaced=False),
    ResourceType("Service", short_names=("svc",)),
    ResourceType("ConfigMap", short_names=("cm",)),
    ResourceType("Secret"),
    ResourceType("ServiceAccount", short_names=("sa",)),
    ResourceType("Event", short_names=("ev",)),
    ResourceType("PersistentVolume", short_names=("pv",), namespaced=False),
    ResourceType("PersistentVolumeClaim", short_names=("pvc",)),
    ResourceType("Deployment", "apps/v1", ("deploy",)),
    ResourceType("ReplicaSet", "apps/v1", ("rs",)),
    ResourceType("DaemonSet", "apps/v1", ("ds",)),
    ResourceType("StatefulSet", "apps/v1", ("sts",)),
    ResourceType("Job", "batch/v1"),
    ResourceType("CronJob", "batch/v1", ("cj",)),
    ResourceType("HorizontalPodAutoscaler", "autoscaling/v2", ("hpa",)),
    ResourceType("ResourceQuota", short_names=("quota",)),
    ResourceType("StorageClass", "storage.k8s.io/v1", ("sc",), namespaced=False),
    ResourceType(
        "CiliumNode",
        "cilium.io/v2",
        ("cn", "ciliumn"),
        namespaced=False,
        installed_in_phase=Phase.E,
    ),
    ResourceType("CiliumEndpoint", "cilium.io/v2", ("cep", "ciliumep"), installed_in_phase=Phase.E),
    ResourceType(
        "Application", "argoproj.io/v1alpha1", ("app", "apps"), installed_in_phase=Phase.G
    ),
    ResourceType("HelmChart", "helm.cattle.io/v1"),
    ResourceType("CiliumIdentity", "cilium.io/v2", namespaced=False),
    ResourceType("APIService", "apiregistration.k8s.io/v1", namespaced=False),
    ResourceType("ETCDSnapshotFile", "k3s.cattle.io/v1", namespaced=False),
    ResourceType(
        "MutatingWebhookConfiguration", "admissionregistration.k8s.io/v1", namespaced=False
    ),
    ResourceType(
        "ValidatingWebhookConfiguration", "admissionregistration.k8s.io/v1", namespaced=False
    ),
    ResourceType("VolumeAttachment", "storage.k8s.io/v1", namespaced=False),
    ResourceType("Lease", "coordination.k8s.io/v1"),
    ResourceType("EndpointSlice", "discovery.k8s.io/v1"),
    ResourceType("PodDisruptionBudget", "policy/v1", ("pdb",)),
    ResourceType("NetworkPolicy", "networking.k8s.io/v1", ("netpol",)),
)
RESOURCE_TYPES_BY_KIND = {resource.kind: resource for resource in RESOURCE_TYPES}


def find_resource_type(name: str) -> ResourceType | None:
    """The type of that plural, short name or kind, with or without its group."""
    own, _, group = name.lower().partition(".")
    for each in RESOURCE_TYPES:
        if own in (each.plural, each.kind.lower(), *each.short_names) and group in ("", each.group):
            return each
    return None


class ObjectStore:
    """Objects by kind, namespace and name. `version` grows with every change."""

    def __init__(self) -> None:
        self._objects: dict[str, dict[tuple[str, str], KubeObject]] = {}
        self._watchers: list[Watcher] = []
        # Per kind, what brings the copy that a reader gets up to date (times that pass).
        self.read_hooks: dict[str, Callable[[KubeObject], None]] = {}
        self.version = 1000

    def watch(self, watcher: Watcher) -> None:
        """Tell `watcher` of every change from now on. It must not change what it is given."""
        self._watchers.append(watcher)

    def put(self, item: KubeObject) -> None:
        """Create or replace an object."""
        self.version += 1
        item["metadata"]["resourceVersion"] = str(self.version)
        kind, namespace, name = get_object_key(item)
        before = self.peek(kind, namespace, name)
        self._objects.setdefault(kind, {})[namespace, name] = item
        self._notify_watchers(before, item)

    def get_current(self, item: KubeObject) -> KubeObject | None:
        """A copy of the object as it is now; a successor of the same name is not it."""
        found = self.get(*get_object_key(item))
        return found if found and found["metadata"]["uid"] == item["metadata"]["uid"] else None

    def get(self, kind: str, namespace: str, name: str) -> KubeObject | None:
        """A copy of one object."""
        found = self.peek(kind, namespace, name)
        return self._copy_for_reader(found) if found is not None else None

    def peek(self, kind: str, namespace: str, name: str) -> KubeObject | None:
        """One object itself, not to be changed."""
        return self._objects.get(kind, {}).get((namespace, name))

    def iterate(self, kind: str, namespace: str | None = None) -> Iterator[KubeObject]:
        """The objects of a kind themselves, not to be changed, in the API's order."""
        for place, item in sorted(self._objects.get(kind, {}).items()):
            if namespace is None or place[0] == namespace:
                yield item

    def list_all(self) -> list[KubeObject]:
        """A copy of every object."""
        return [
            self._copy_for_reader(item)
            for below in self._objects.values()
            for item in below.values()
        ]

    def copy_for_dry_run(self) -> "ObjectStore":
        """Return a copy without watchers, on which a dry run can be carried out."""
        copy = ObjectStore()
        copy.version, copy.read_hooks = self.version, self.read_hooks
        copy._objects = copy_json(self._objects)
        return copy

    def delete(self, kind: str, namespace: str, name: str) -> bool:
        """Remove one object; whether it was there."""
        self.version += 1
        gone = self._objects.get(kind, {}).pop((namespace, name), None)
        if gone is not None:
            self._notify_watchers(gone, None)
        return gone is not None

    def merge(self, kind: str, namespace: str, name: str, patch: KubeObject) -> None:
        """Apply a merge patch; KeyError without such an object."""
        self.put(apply_merge_patch(self._objects[kind][namespace, name], patch))

    def select(
        self,
        kind: str,
        namespace: str | None = None,
        labels: dict[str, str] | None = None,
        node_name: str | None = None,
    ) -> list[KubeObject]:
        """Copies of the objects of a kind, in the API's order: by namespace, then name."""
        return [
            self._copy_for_reader(item)
            for item in self.iterate(kind, namespace)
            if (node_name is None or item.get("spec", {}).get("nodeName") == node_name)
            and has_labels(item, labels or {})
        ]

    def _copy_for_reader(self, item: KubeObject) -> KubeObject:
        copy: KubeObject = copy_json(item)
        view = self.read_hooks.get(item["kind"])
        if view is not None:
            view(copy)
        return copy

    def _notify_watchers(self, before: KubeObject | None, after: KubeObject | None) -> None:
        for watcher in list(self._watchers):
            watcher(before, after)


def copy_json(value: Any) -> Any:
    """A copy of JSON values; several times as fast as `deepcopy`, which matters for lists."""
    if isinstance(value, dict):
        return {key: copy_json(below) for key, below in value.items()}
    if isinstance(value, list):
        return [copy_json(below) for below in value]
    return value


def has_labels(item: KubeObject, labels: dict[str, str]) -> bool:
    """Whether the object carries all these labels."""
    own = item["metadata"].get("labels", {})
    return all(own.get(key) == value for key, value in labels.items())


def apply_merge_patch(target: KubeObject, patch: KubeObject) -> KubeObject:
    """A merge patch (RFC 7386) applied to a copy of `target`."""
    result: KubeObject = copy_json(target)
    for key, value in patch.items():
        below = result.get(key)
        if value is None:
            result.pop(key, None)
        elif isinstance(value, dict):
            result[key] = apply_merge_patch(below if isinstance(below, dict) else {}, value)
        elif key == "conditions" and isinstance(value, list):
            # A scenario means one of them, as a status update with strategic merge does.
            by_type = {each["type"]: each for each in below or ()}
            for each in value:
                by_type.setdefault(each["type"], {}).update(each)
            result[key] = list(by_type.values())
        else:
            result[key] = value
    return result


def get_object_key(item: KubeObject) -> tuple[str, str, str]:
    """Kind, namespace and name: where a store has it."""
    return item["kind"], item["metadata"].get("namespace", ""), item["metadata"]["name"]


def is_terminating(item: KubeObject) -> bool:
    """Whether it was deleted, and something still holds it."""
    return "deletionTimestamp" in item["metadata"]


def is_owner(owner: KubeObject, item: KubeObject) -> bool:
    """Whether the item names it among its owners."""
    references = item["metadata"].get("ownerReferences", ())
    return any(each["uid"] == owner["metadata"]["uid"] for each in references)
