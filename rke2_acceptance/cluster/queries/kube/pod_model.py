"""The model of a Pod, and the rules for where it can run. `pod.py` has the views of it."""

from collections.abc import Collection, Mapping
from typing import ClassVar, Final

from msgspec import field

from rke2_acceptance.cluster.queries.kube.model import (
    Expression,
    Object,
    Quantities,
    Selector,
    Status,
    Struct,
    Time,
    parse_quantity,
    require_fields,
)
from rke2_acceptance.cluster.queries.results import REASONS_WITH_OUTPUT, ParseError
lazy from rke2_acceptance.cluster.inventory.cluster import Taint
lazy from rke2_acceptance.cluster.queries.kube.nodes import RegisteredNode

FINISHED_PHASES: Final = frozenset({"Succeeded", "Failed"})
"""The phases of a pod that will never run again."""
_PHASES: Final = FINISHED_PHASES | {"Pending", "Running", "Unknown"}
_SERVER_LABELS: Final = frozenset(
    f"node-role.kubernetes.io/{role}" for role in ("control-plane", "etcd", "master")
)


class Toleration(Struct, frozen=True):
    """A toleration of a pod or of an upgrade Plan."""

    key: str = ""
    operator: str = "Equal"
    value: str = ""
    effect: str = ""

    def tolerates(self, taint: Taint) -> bool:
        """Return whether a pod with this toleration may run on a node with that taint."""
        if self.effect not in {"", taint.effect}:
            return False
        if self.operator == "Exists":
            return self.key in {"", taint.key}
        return (self.key, self.value) == (taint.key, taint.value)


class _Term(Struct, frozen=True):
    match_expressions: tuple[Expression, ...] = ()
    match_fields: tuple[Expression, ...] = ()


class NodeSelector(Struct, frozen=True):
    """The required node affinity of a pod or a volume."""

    terms: tuple[_Term, ...] = field(name="nodeSelectorTerms", default=(_Term(),))

    def matches(self, node: RegisteredNode) -> bool:
        """Return whether the node satisfies one of the terms."""
        fields = {"metadata.name": node.name}
        return any(
            all(expression.matches(node.metadata.labels) for expression in term.match_expressions)
            and all(expression.matches(fields) for expression in term.match_fields)
            for term in self.terms
        )


class _Preference(Struct, frozen=True):
    preference: _Term = _Term()


class _NodeAffinity(Struct, frozen=True):
    required: NodeSelector = field(
        name="requiredDuringSchedulingIgnoredDuringExecution", default=NodeSelector()
    )
    preferred: tuple[_Preference, ...] = field(
        name="preferredDuringSchedulingIgnoredDuringExecution", default=()
    )


class _PodTerm(Struct, frozen=True):
    topology_key: str = ""
    label_selector: Selector | None = None
    namespaces: tuple[str, ...] = ()
    namespace_selector: Selector | None = None


class _PodAntiAffinity(Struct, frozen=True):
    required: tuple[_PodTerm, ...] = field(
        name="requiredDuringSchedulingIgnoredDuringExecution", default=()
    )


class _Affinity(Struct, frozen=True):
    node_affinity: _NodeAffinity = _NodeAffinity()
    pod_anti_affinity: _PodAntiAffinity = _PodAntiAffinity()


class AntiAffinity(Struct, frozen=True, cache_hash=True):
    """The pods with which a pod must not share a topology domain, such as a node or a zone.

    Attributes:
        namespaces: The namespaces of those pods, or None for all.
    """

    topology_key: str
    expressions: tuple[Expression, ...]
    namespaces: tuple[str, ...] | None

    def selects(self, namespace: str, labels: Mapping[str, str]) -> bool:
        """Return whether it applies to a pod with this namespace and these labels."""
        if self.namespaces is not None and namespace not in self.namespaces:
            return False
        return all(expression.matches(labels) for expression in self.expressions)


class SchedulingRules(Struct, frozen=True, cache_hash=True):
    """What a pod requires of a node's labels and taints."""

    node_selector: frozenset[tuple[str, str]]
    node_affinity: NodeSelector
    tolerations: tuple[Toleration, ...]

    def allow(self, node: RegisteredNode) -> bool:
        """Return whether the node's taints and labels let the scheduler put the pod there."""
        return self.selects(node) and not self.list_blocking_taints(node)

    def selects(self, node: RegisteredNode) -> bool:
        """Return whether the node has the labels that the pod requires."""
        has_labels = self.node_selector <= node.metadata.labels.items()
        return has_labels and self.node_affinity.matches(node)

    def require_server(self, servers: Collection[str]) -> bool:
        """Return whether only a node with a server's role, or with one of these names, would do."""

        def excludes_agents(item: Expression) -> bool:
            if item.key in {"kubernetes.io/hostname", "metadata.name"}:
                return item.operator == "In" and all(name in servers for name in item.values)
            return item.key in _SERVER_LABELS and item.operator in {"In", "Exists"}

        selector = [Expression(key, "In", (value,)) for key, value in self.node_selector]
        return all(
            any(map(excludes_agents, (*selector, *term.match_expressions, *term.match_fields)))
            for term in self.node_affinity.terms or (_Term(),)
        )

    def list_blocking_taints(self, node: RegisteredNode) -> list[Taint]:
        """Return the node's taints that keep the pod away."""
        return [
            taint
            for taint in node.taints
            if taint.effect != "PreferNoSchedule"
            if not any(toleration.tolerates(taint) for toleration in self.tolerations)
        ]


class _Port(Struct, frozen=True):
    host_port: int = 0
    host_ip: str = field(name="hostIP", default="")
    protocol: str = "TCP"


class _Resources(Struct, frozen=True):
    requests: Quantities = field(default_factory=dict)


class _Variable(Struct, frozen=True):
    name: str = ""
    value: str = ""


class ContainerSpec(Struct, frozen=True):
    """A container in the spec of a pod."""

    image: str = ""
    env: tuple[_Variable, ...] = ()
    resources: _Resources = _Resources()
    ports: tuple[_Port, ...] = ()
    restart_policy: str = ""

    @property
    def program(self) -> str:
        """Return the image's name without its registry, tag and digest."""
        return self.image.partition("@")[0].rpartition("/")[2].partition(":")[0]


class _ClaimSource(Struct, frozen=True):
    claim_name: str = ""


class _HostPath(Struct, frozen=True):
    path: str = ""


class _Volume(Struct, frozen=True):
    name: str = ""
    claim: _ClaimSource | None = field(name="persistentVolumeClaim", default=None)
    ephemeral: Struct | None = None
    empty_dir: Struct | None = None
    host_path: _HostPath = _HostPath()


class PodSpec(Struct, frozen=True):
    """The spec of a pod, or of the pod template of a workload."""

    node_name: str = ""
    host_network: bool = False
    restart_policy: str = "Always"
    scheduling_gates: tuple[Struct, ...] = ()
    node_selector: dict[str, str] = field(default_factory=dict)
    affinity: _Affinity = _Affinity()
    tolerations: tuple[Toleration, ...] = ()
    init_containers: tuple[ContainerSpec, ...] = ()
    containers: tuple[ContainerSpec, ...] = ()
    volumes: tuple[_Volume, ...] = ()

    @property
    def scheduling_rules(self) -> SchedulingRules:
        """Return what it requires of a node's labels and taints."""
        selector = frozenset(self.node_selector.items())
        return SchedulingRules(selector, self.affinity.node_affinity.required, self.tolerations)

    @property
    def node_expressions(self) -> list[Expression]:
        """Return the label expressions of its required and preferred node affinity."""
        affinity = self.affinity.node_affinity
        terms = (*affinity.required.terms, *(entry.preference for entry in affinity.preferred))
        return [expression for term in terms for expression in term.match_expressions]


class StateDetails(Struct, frozen=True):
    """Why and since when a container is waiting, running or terminated."""

    reason: str = ""
    message: str = ""
    exit_code: int | None = None
    started_at: Time | None = None
    finished_at: Time | None = None

    @property
    def was_lost(self) -> bool:
        """Return whether the container was gone when containerd started, as after a reboot."""
        return (self.exit_code, self.reason) == (255, "Unknown")

    def without_output(self) -> StateDetails:
        """Return a waiting state without what a lifecycle hook has printed in the container."""
        if self.reason not in REASONS_WITH_OUTPUT:
            return self
        return StateDetails(reason=self.reason, message="its postStart hook failed")


class _State(Struct, frozen=True):
    waiting: StateDetails | None = None
    running: StateDetails | None = None
    terminated: StateDetails | None = None

    @property
    def is_attempted(self) -> bool:
        """Return whether the container no longer waits for the init containers before it."""
        return self.waiting is None or self.waiting.reason != "PodInitializing"


class ContainerStatus(Struct, frozen=True):
    """The status of a container, an init container or a sidecar."""

    name: str
    ready: bool | None = None
    image: str = ""
    restart_count: int = 0
    state: _State = _State()
    last_state: _State = _State()


class _PodIp(Struct, frozen=True):
    ip: str = ""


class _PodStatus(Status, frozen=True):
    reason: str = ""
    message: str = ""
    start_time: Time | None = None
    pod_ip: str = field(name="podIP", default="")
    pod_ips: tuple[_PodIp, ...] = field(name="podIPs", default=())
    init_container_statuses: tuple[ContainerStatus, ...] = ()
    container_statuses: tuple[ContainerStatus, ...] = ()
    ephemeral_container_statuses: tuple[ContainerStatus, ...] = ()

    @property
    def running_init_containers(self) -> list[ContainerStatus]:
        """Return the init containers that run. In a Ready pod, these are its native sidecars."""
        return [item for item in self.init_container_statuses if item.state.running]

    @property
    def blocking_init_container(self) -> str:
        """Return the name of the init container that keeps all others from starting, or ""."""
        # A sidecar is listed among them, but the next one starts as soon as the sidecar runs.
        unfinished = [
            container.name
            for container in self.init_container_statuses
            if not container.ready and container.state.is_attempted
            if container.state.terminated is None or container.state.terminated.exit_code
        ]
        # After a reboot, the other containers stay terminated until the init containers are done.
        states = (container.state for container in self.container_statuses)
        if not unfinished or any(state.is_attempted and not state.terminated for state in states):
            return ""
        return unfinished[-1]


class PodObject(Object, frozen=True):
    """A Pod."""

    kind_name: ClassVar[str] = "Pod"
    path: ClassVar[str] = "/api/v1/pods"
    required: ClassVar[tuple[str, ...]] = ("metadata.namespace", "metadata.uid")
    spec: PodSpec = PodSpec()
    status: _PodStatus = _PodStatus()

    def validate(self) -> None:
        """Raise `ParseError` if the pod, its status or its node affinity is incomplete."""
        super().validate()
        self.status.validate()
        if self.status.phase not in _PHASES:
            raise ParseError("status.phase is not a phase of a pod")
        for container in self.status.container_statuses:
            require_fields(container, "ready")
        for volume in self.spec.volumes:
            require_fields(volume, "name")
        if any(item.operator == "In" and not item.values for item in self.spec.node_expressions):
            raise ParseError("an expression of the node affinity has no values")

    @property
    def finished(self) -> bool:
        """Return whether it has succeeded or failed, and so will never run again."""
        return self.status.phase in FINISHED_PHASES

    @property
    def is_evicted_by_drain(self) -> bool:
        """Return whether a drain has to evict it. Static pods and those of DaemonSets stay."""
        owners = {owner.kind for owner in self.metadata.owner_references}
        return not self.deleting and owners.isdisjoint({"DaemonSet", "Node"})

    @property
    def requests(self) -> dict[str, float]:
        """Return how much of each allocatable resource the scheduler reserves for it."""
        running: dict[str, float] = {"pods": 1}
        peak = dict(running)
        # An init container runs only beside the sidecars that were started before it.
        stages = [(item, item.restart_policy == "Always") for item in self.spec.init_containers]
        stages += [(item, True) for item in self.spec.containers]
        for container, keeps_running in stages:
            for resource, quantity in container.resources.requests.items():
                amount = running.get(resource, 0) + parse_quantity(quantity)
                if amount > peak.get(resource, 0):
                    peak[resource] = amount
                if keeps_running:
                    running[resource] = amount
        return peak

    @property
    def scheduling_rules(self) -> SchedulingRules:
        """Return what it requires of a node's labels and taints."""
        return self.spec.scheduling_rules

    @property
    def anti_affinity(self) -> tuple[AntiAffinity, ...]:
        """Return its required anti-affinity. A selector of namespaces is taken to select all."""
        return tuple(
            AntiAffinity(
                term.topology_key,
                term.label_selector.expressions,
                None if term.namespace_selector else term.namespaces or (self.namespace,),
            )
            for term in self.spec.affinity.pod_anti_affinity.required
            if term.label_selector is not None
        )
