"""The Kubernetes objects of the lab: their resource types, their store, and common builders."""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from datetime import datetime
from typing import Any

from rke2_acceptance.cluster.inventory.parts import Cni, Part
from rke2_acceptance.lab.model.layout import Layout
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.model.seed import Seed

type KubeObject = dict[str, Any]
# A watcher gets the old and the new object. The old one is None on creation, the new one on
# deletion.
type Watcher = Callable[[KubeObject | None, KubeObject | None], None]

CNI_NOT_INITIALIZED_MESSAGE = (
    "container runtime network not ready: NetworkReady=false reason:NetworkPluginNotReady "
    "message:Network plugin returns error: cni plugin not initialized"
)
CONTROL_PLANE_ROLE_KEY = "node-role.kubernetes.io/control-plane"
# Marks an object of software that the lab does not run, so no controller changes its status.
UNMANAGED_ANNOTATION = "lab.rke2-acceptance/unmanaged"
ETCD_ROLE_KEY = "node-role.kubernetes.io/etcd"
# Reason and message of a node's conditions.
READY_CONDITION = ("KubeletReady", "kubelet is posting ready status")
NO_PRESSURE_CONDITIONS = {
    "MemoryPressure": ("KubeletHasSufficientMemory", "kubelet has sufficient memory available"),
    "DiskPressure": ("KubeletHasNoDiskPressure", "kubelet has no disk pressure"),
    "PIDPressure": ("KubeletHasSufficientPID", "kubelet has sufficient PID available"),
}


@dataclass(frozen=True, slots=True)
class ResourceType:
    """A resource type as discovery lists it. `installed_in_phase` applies to CRDs.

    The `kind` of a scenario's own type ends with its API version, as in `Node.longhorn.io/v1beta2`.
    Its objects are stored with that kind, so that no controller takes them for built-in ones.
    """

    kind: str
    group_version: str = "v1"
    short_names: tuple[str, ...] = ()
    namespaced: bool = True
    installed_in_phase: Phase = Phase.ZERO
    # Whether its CRD belongs to an add-on that exists only once a scenario has created an object.
    is_optional: bool = False
    irregular_plural: str = ""

    @property
    def public_kind(self) -> str:
        """Return the kind that clients see."""
        return self.kind.partition(".")[0]

    @property
    def plural(self) -> str:
        """Return the lowercase plural name that API paths use."""
        name = self.public_kind.lower()
        if self.irregular_plural or name.endswith("ay"):
            return self.irregular_plural or f"{name}s"
        return name[:-1] + {"y": "ies", "s": "ses"}.get(name[-1], f"{name[-1]}s")

    @property
    def group(self) -> str:
        """Return the API group, which is empty for the core group."""
        return self.group_version.rpartition("/")[0]

    def is_served(self, layout: Layout, phase: Phase, store: ObjectStore) -> bool:
        """Return whether the API has this type. A CRD exists only together with its owner."""
        if self.kind in store.declared_kinds:
            return True
        if self.is_optional:
            return store.has_had(self.kind)
        has_owner = {"cilium.io": layout.cni is Cni.CILIUM, "argoproj.io": layout.has(Part.ARGOCD)}
        return phase.has_reached(self.installed_in_phase) and has_owner.get(self.group, True)

    def qualify_name(self, name: str = "") -> str:
        """Return `name`, or else the plural, followed by the API group as in error messages."""
        return f"{name.partition('.')[0] or self.plural}.{self.group}".rstrip(".")


_BUILT_IN_TYPES = (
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
    ResourceType("CustomResourceDefinition", "apiextensions.k8s.io/v1", ("crd",), namespaced=False),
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
    ResourceType("CiliumNetworkPolicy", "cilium.io/v2", ("cnp",), installed_in_phase=Phase.E),
    ResourceType("Ingress", "networking.k8s.io/v1", ("ing",)),
    ResourceType("IngressClass", "networking.k8s.io/v1", namespaced=False),
    ResourceType("Gateway", "gateway.networking.k8s.io/v1", is_optional=True),
    ResourceType("HTTPRoute", "gateway.networking.k8s.io/v1", is_optional=True),
    ResourceType(
        "GlobalNetworkPolicy", "crd.projectcalico.org/v1", namespaced=False, is_optional=True
    ),
    ResourceType(
        "CiliumClusterwideNetworkPolicy", "cilium.io/v2", namespaced=False, is_optional=True
    ),
    ResourceType(
        "AdminNetworkPolicy",
        "policy.networking.k8s.io/v1alpha1",
        namespaced=False,
        is_optional=True,
    ),
    ResourceType("Plan", "upgrade.cattle.io/v1", is_optional=True),
    ResourceType("Volume", "longhorn.io/v1beta2", is_optional=True),
    ResourceType("Replica", "longhorn.io/v1beta2", is_optional=True),
)
BUILT_IN_KINDS = frozenset(resource.kind for resource in _BUILT_IN_TYPES)
# Scenarios add their own types, which only the stores that declare them serve.
RESOURCE_TYPES_BY_KIND = {resource.kind: resource for resource in _BUILT_IN_TYPES}
RESOURCE_TYPES = RESOURCE_TYPES_BY_KIND.values()


def register_resource_type(
    group_version: str, kind: str, plural: str, *, namespaced: bool
) -> ResourceType:
    """Return the type that has this API path, and add it if there is none."""
    resource = ResourceType(
        f"{kind}.{group_version}",
        group_version,
        namespaced=namespaced,
        is_optional=True,
        irregular_plural=plural,
    )
    for existing in RESOURCE_TYPES:
        if existing.kind == resource.kind and namespaced and not existing.namespaced:
            break
        if existing.group_version == group_version and (
            existing.plural == resource.plural or existing.public_kind == kind
        ):
            return existing
    RESOURCE_TYPES_BY_KIND[resource.kind] = resource
    return resource


def with_public_kind(item: KubeObject) -> KubeObject:
    """Return a stored object, or a Status, with the kind that clients see."""
    return item | {"kind": item["kind"].partition(".")[0]}


def find_resource_type(
    name: str, resources: Iterable[ResourceType] = RESOURCE_TYPES
) -> ResourceType | None:
    """Return the type with this plural, short name or kind, or None. The group is optional."""
    bare_name, _, group = name.lower().partition(".")
    for resource in resources:
        if bare_name in (
            resource.plural,
            resource.public_kind.lower(),
            *resource.short_names,
        ) and group in ("", resource.group):
            return resource
    return None


def add_required_pod_fields(pod: KubeObject) -> None:
    """Add the fields that a real API never omits, and without which its client rejects a pod."""
    pod.setdefault("spec", {}).setdefault("containers", [])
    for owner in pod["metadata"].get("ownerReferences") or ():
        for key in ("apiVersion", "name", "uid"):
            owner.setdefault(key, "")
    for key in ("initContainerStatuses", "containerStatuses"):
        for container in (pod.get("status") or {}).get(key) or ():
            container.setdefault("image", "")
            container.setdefault("imageID", "")
            container.setdefault("restartCount", 0)


class ObjectStore:
    """Objects by kind, namespace and name. `version` grows with every change."""

    def __init__(self) -> None:
        self._objects: dict[str, dict[tuple[str, str], KubeObject]] = {}
        self._watchers: list[Watcher] = []
        # Functions by kind that update time-dependent fields in the copy that a reader gets.
        self.read_hooks: dict[str, Callable[[KubeObject], None]] = {}
        # The kinds that a scenario has installed, whether or not they have objects.
        self.declared_kinds: set[str] = set()
        self.version = 1000

    def watch(self, watcher: Watcher) -> None:
        """Call `watcher` on every later change. It must not modify its arguments."""
        self._watchers.append(watcher)

    def put(self, item: KubeObject) -> None:
        """Create or replace an object."""
        self.version += 1
        item["metadata"]["resourceVersion"] = str(self.version)
        if item["kind"] == "Pod":
            add_required_pod_fields(item)
        kind, namespace, name = get_object_key(item)
        before = self.peek(kind, namespace, name)
        self._objects.setdefault(kind, {})[namespace, name] = item
        self._notify_watchers(before, item)

    def get_current(self, item: KubeObject) -> KubeObject | None:
        """Return a current copy of the object, or None if it was deleted or recreated."""
        current = self.get(*get_object_key(item))
        return (
            current if current and current["metadata"]["uid"] == item["metadata"]["uid"] else None
        )

    def get(self, kind: str, namespace: str, name: str) -> KubeObject | None:
        """Return a copy of the object, or None if it does not exist."""
        item = self.peek(kind, namespace, name)
        return self.copy_for_reader(item) if item is not None else None

    def peek(self, kind: str, namespace: str, name: str) -> KubeObject | None:
        """Return the stored object itself, or None. The caller must not modify it."""
        return self._objects.get(kind, {}).get((namespace, name))

    def iterate(self, kind: str, namespace: str | None = None) -> Iterator[KubeObject]:
        """Yield the stored objects of a kind in the API's order. Do not modify them."""
        for key, item in sorted(self._objects.get(kind, {}).items()):
            if namespace is None or key[0] == namespace:
                yield item

    def has_had(self, kind: str) -> bool:
        """Return whether an object of this kind has ever been stored."""
        return kind in self._objects

    def list_all(self) -> list[KubeObject]:
        """Return a copy of every object."""
        return list(map(self.copy_for_reader, self.peek_all()))

    def peek_all(self) -> list[KubeObject]:
        """Return every stored object itself. The caller must not modify them."""
        return [item for items in self._objects.values() for item in items.values()]

    def copy_for_dry_run(self) -> ObjectStore:
        """Return a copy without watchers, on which a dry run can be carried out."""
        copy = ObjectStore()
        copy.version, copy.read_hooks = self.version, self.read_hooks
        copy._objects = copy_json(self._objects)
        return copy

    def delete(self, kind: str, namespace: str, name: str) -> bool:
        """Remove an object and return whether it existed."""
        self.version += 1
        removed = self._objects.get(kind, {}).pop((namespace, name), None)
        if removed is not None:
            self._notify_watchers(removed, None)
        return removed is not None

    def merge(self, kind: str, namespace: str, name: str, patch: KubeObject) -> None:
        """Apply a merge patch to an object; raise KeyError if it does not exist."""
        self.put(apply_merge_patch(self._objects[kind][namespace, name], patch))

    def select(
        self,
        kind: str,
        namespace: str | None = None,
        labels: dict[str, str] | None = None,
        node_name: str | None = None,
    ) -> list[KubeObject]:
        """Return copies of the matching objects, sorted by namespace and then by name."""
        return [
            self.copy_for_reader(item)
            for item in self.iterate(kind, namespace)
            if (node_name is None or item.get("spec", {}).get("nodeName") == node_name)
            and has_labels(item, labels or {})
        ]

    def copy_for_reader(self, item: KubeObject) -> KubeObject:
        """Return a copy of the object with its kind's read hook applied."""
        copy: KubeObject = copy_json(item)
        read_hook = self.read_hooks.get(item["kind"])
        if read_hook is not None:
            read_hook(copy)
        return copy

    def _notify_watchers(self, before: KubeObject | None, after: KubeObject | None) -> None:
        """Call every watcher with the old and new versions of a changed object."""
        for watcher in list(self._watchers):
            watcher(before, after)


def copy_json(value: Any) -> Any:
    """Return a deep copy of JSON data. This is several times faster than `deepcopy`."""
    if isinstance(value, dict):
        return {key: copy_json(child) for key, child in value.items()}
    if isinstance(value, list):
        return [copy_json(child) for child in value]
    return value


def has_labels(item: KubeObject, labels: dict[str, str]) -> bool:
    """Return whether the object carries all these labels."""
    item_labels = item["metadata"].get("labels", {})
    return all(item_labels.get(key) == value for key, value in labels.items())


def apply_merge_patch(target: KubeObject, patch: KubeObject) -> KubeObject:
    """Return a copy of `target` with a merge patch (RFC 7386) applied."""
    result: KubeObject = copy_json(target)
    for key, value in patch.items():
        current = result.get(key)
        if value is None:
            result.pop(key, None)
        elif isinstance(value, dict):
            result[key] = apply_merge_patch(current if isinstance(current, dict) else {}, value)
        elif key == "conditions" and isinstance(value, list):
            # Merge conditions by type, as a strategic merge does, so a scenario can patch just one.
            by_type = {condition["type"]: condition for condition in current or ()}
            for condition in value:
                by_type.setdefault(condition["type"], {}).update(condition)
            result[key] = list(by_type.values())
        else:
            result[key] = value
    return result


def get_object_key(item: KubeObject) -> tuple[str, str, str]:
    """Return the object's kind, namespace and name, which are its key in a store."""
    return item["kind"], item["metadata"].get("namespace", ""), item["metadata"]["name"]


def is_terminating(item: KubeObject) -> bool:
    """Return whether the object has a deletion timestamp."""
    return "deletionTimestamp" in item["metadata"]


def is_owner(owner: KubeObject, item: KubeObject) -> bool:
    """Return whether `owner` is among the owner references of `item`."""
    references = item["metadata"].get("ownerReferences", ())
    return any(reference["uid"] == owner["metadata"]["uid"] for reference in references)


def format_timestamp(moment: datetime) -> str:
    """Format a time as the API does, in RFC 3339 with whole seconds."""
    return moment.strftime("%Y-%m-%dT%H:%M:%SZ")


def format_micro_timestamp(moment: datetime) -> str:
    """Format a time in RFC 3339 with microseconds, as Leases use it."""
    return moment.strftime("%Y-%m-%dT%H:%M:%S.%fZ")


def build_object(
    kind: str, namespace: str, name: str, created: datetime, uid: str, **extra_metadata: Any
) -> KubeObject:
    """Return an object that has only an API version, a kind and metadata."""
    metadata = {
        "creationTimestamp": format_timestamp(created),
        "name": name,
        "uid": uid,
        **extra_metadata,
    }
    if namespace:
        metadata["namespace"] = namespace
    return {
        "apiVersion": RESOURCE_TYPES_BY_KIND[kind].group_version,
        "kind": kind,
        "metadata": metadata,
    }


def build_object_reference(item: KubeObject) -> KubeObject:
    """Return a reference to the object, with its API version, kind, name and UID."""
    name, uid = item["metadata"]["name"], item["metadata"]["uid"]
    return {"apiVersion": item["apiVersion"], "kind": item["kind"], "name": name, "uid": uid}


def build_node_lease(seed: Seed, name: str, created: datetime) -> KubeObject:
    """Return a node's Lease. A read hook updates its renewal time later."""
    item = build_object("Lease", "kube-node-lease", name, created, seed.derive_uuid("lease", name))
    owner = {
        "apiVersion": "v1",
        "kind": "Node",
        "name": name,
        "uid": seed.derive_uuid("node", name),
    }
    item["metadata"]["ownerReferences"] = [owner]
    spec = {
        "holderIdentity": name,
        "leaseDurationSeconds": 40,
        "renewTime": format_micro_timestamp(created),
    }
    return item | {"spec": spec}


def build_namespace(seed: Seed, name: str, created: datetime) -> KubeObject:
    """Return a Namespace object in the Active phase."""
    return activate_namespace(
        build_object("Namespace", "", name, created, seed.derive_uuid("namespace", name))
    )


def activate_namespace(item: KubeObject) -> KubeObject:
    """Add the name label, the finalizer and the Active phase to a namespace and return it."""
    metadata = item["metadata"]
    metadata["labels"] = (metadata.get("labels") or {}) | {
        "kubernetes.io/metadata.name": metadata["name"]
    }
    item |= {"spec": {"finalizers": ["kubernetes"]}, "status": {"phase": "Active"}}
    return item


def build_metadata(name: str, uid: str, created: datetime, **extra_fields: object) -> KubeObject:
    """Return an object's metadata with its keys sorted, as the API does."""
    fields = {
        "creationTimestamp": format_timestamp(created),
        "name": name,
        "uid": uid,
        **extra_fields,
    }
    return dict(sorted(fields.items()))
