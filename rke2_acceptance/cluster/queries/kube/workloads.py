"""The models and queries of workloads, Jobs, autoscalers and PodDisruptionBudgets."""

from collections.abc import Mapping
from datetime import datetime
from typing import ClassVar, Final

from msgspec import field

from rke2_acceptance.cluster.queries.kube import objects
from rke2_acceptance.cluster.queries.kube.model import (
    Object,
    Reference,
    Selector,
    Status,
    Struct,
    Time,
    require_fields,
)
from rke2_acceptance.cluster.queries.kube.pod_model import PodSpec
from rke2_acceptance.cluster.queries.query import Observer, Query, query

HELM_JOB_PREFIX: Final = "helm-install-"
_HELM_CHART_LABEL: Final = "helmcharts.helm.cattle.io/chart"
"""What RKE2's Helm controller puts before a chart's name to name the Job that installs it."""


class _RollingUpdate(Struct, frozen=True):
    partition: int = 0


class _Strategy(Struct, frozen=True):
    type: str = ""
    rolling_update: _RollingUpdate = _RollingUpdate()


class _TemplateMetadata(Struct, frozen=True):
    labels: dict[str, str] = field(default_factory=dict)


class _Template(Struct, frozen=True):
    spec: PodSpec = PodSpec()
    metadata: _TemplateMetadata = _TemplateMetadata()


class _WorkloadSpec(Struct, frozen=True):
    replicas: int = 1
    paused: bool = False
    update_strategy: _Strategy = _Strategy()
    template: _Template = _Template()


class _WorkloadStatus(Status, frozen=True):
    observed_generation: int | None = None
    replicas: int = 0
    available_replicas: int = 0
    unavailable_replicas: int = 0
    ready_replicas: int = 0
    updated_replicas: int | None = None
    current_revision: str = ""
    update_revision: str = ""
    desired_number_scheduled: int = 0
    current_number_scheduled: int | None = None
    updated_number_scheduled: int = 0
    number_available: int = 0
    number_misscheduled: int = 0


class Workload(Object, frozen=True):
    """A controller that keeps a number of pods running.

    Attributes:
        pod_owner: The kind of the direct owner of its pods.
    """

    required: ClassVar[tuple[str, ...]] = ("metadata.namespace", "metadata.uid")
    pod_owner: ClassVar[str]
    spec: _WorkloadSpec = _WorkloadSpec()
    status: _WorkloadStatus = _WorkloadStatus()

    @property
    def kind_and_name(self) -> str:
        """Return its name in the form `Deployment namespace/name`."""
        return f"{self.kind_name} {self}"

    @property
    def images(self) -> tuple[str, ...]:
        """Return the images of its containers, init containers first."""
        spec = self.spec.template.spec
        return tuple(container.image for container in spec.init_containers + spec.containers)

    @property
    def programs(self) -> tuple[str, ...]:
        """Return the names of its containers' images, without registry and tag."""
        return tuple(container.program for container in self.spec.template.spec.containers)

    @property
    def release(self) -> str:
        """Return the name of the Helm release that it belongs to, or "" if it names none."""
        instance = self.metadata.labels.get("app.kubernetes.io/instance", "")
        return self.metadata.annotations.get("meta.helm.sh/release-name", instance)

    @property
    def desired(self) -> int:
        """Return the number of pods that it should have."""
        return self.spec.replicas

    @property
    def available(self) -> int:
        """Return the number of its pods that are available."""
        return self.status.available_replicas

    @property
    def outdated(self) -> int:
        """Return the number of pods that still need its current template."""
        updated = self.status.updated_replicas
        return 0 if updated is None or self.spec.paused else self.desired - updated

    @property
    def remaining_work(self) -> dict[str, int]:
        """Return what its controller has left to do, for `Finding.remaining`."""
        return {"outdated pods": self.outdated, "unavailable pods": self.desired - self.available}

    @property
    def has_old_pods(self) -> bool:
        """Return whether a rollout is under way, and pods of an earlier template still exist."""
        updated = self.status.updated_replicas
        return updated is not None and updated < self.status.replicas and not self.spec.paused

    @property
    def is_status_current(self) -> bool:
        """Return whether the status reflects the current generation of the spec."""
        return (self.status.observed_generation or 0) >= self.metadata.generation

    @property
    def has_unobserved_change(self) -> bool:
        """Return whether the status is that of an earlier generation of the spec."""
        return self.status.observed_generation is not None and not self.is_status_current

    @property
    def is_rolling_out(self) -> bool:
        """Return whether its controller has yet to replace some of its pods.

        A rollout that waits for its owner, because it is paused or uses OnDelete, does not count.
        """
        if self.spec.paused or self.spec.update_strategy.type == "OnDelete":
            return False
        # The old pods can all be available while a new one is crash-looping.
        has_unready_surge = self.status.unavailable_replicas > max(0, self.desired - self.available)
        return self.outdated > 0 or has_unready_surge or self.has_unobserved_change


class Deployment(Workload, frozen=True):
    """A Deployment."""

    kind_name: ClassVar[str] = "Deployment"
    path: ClassVar[str] = "/apis/apps/v1/deployments"
    pod_owner: ClassVar[str] = "ReplicaSet"


class ReplicaSet(Workload, frozen=True):
    """A ReplicaSet."""

    kind_name: ClassVar[str] = "ReplicaSet"
    path: ClassVar[str] = "/apis/apps/v1/replicasets"
    pod_owner: ClassVar[str] = "ReplicaSet"


class StatefulSet(Workload, frozen=True):
    """A StatefulSet."""

    kind_name: ClassVar[str] = "StatefulSet"
    path: ClassVar[str] = "/apis/apps/v1/statefulsets"
    pod_owner: ClassVar[str] = "StatefulSet"

    @property
    def available(self) -> int:
        """Return the number of its pods that are Ready."""
        return self.status.ready_replicas

    @property
    def outdated(self) -> int:
        """Return the number of pods that still need its template. A partition holds some back."""
        status = self.status
        if status.updated_replicas is None and status.current_revision == status.update_revision:
            return 0
        to_update = self.desired - self.spec.update_strategy.rolling_update.partition
        return to_update - (status.updated_replicas or 0)


class DaemonSet(Workload, frozen=True):
    """A DaemonSet."""

    kind_name: ClassVar[str] = "DaemonSet"
    path: ClassVar[str] = "/apis/apps/v1/daemonsets"
    required: ClassVar[tuple[str, ...]] = ("metadata.namespace",)
    pod_owner: ClassVar[str] = "DaemonSet"

    @property
    def desired(self) -> int:
        """Return the number of nodes that should run its pod."""
        return self.status.desired_number_scheduled

    @property
    def available(self) -> int:
        """Return the number of those nodes on which its pod is available."""
        scheduled = self.status.current_number_scheduled
        return min(self.status.number_available, self.desired if scheduled is None else scheduled)

    @property
    def updated(self) -> int:
        """Return the number of nodes whose pod has its current template."""
        return self.status.updated_number_scheduled

    @property
    def outdated(self) -> int:
        """Return the number of nodes that still need a pod with its current template."""
        return self.desired - self.updated


WORKLOAD_KINDS: Final = (Deployment, StatefulSet, DaemonSet)
"""The kinds of workload that users and charts create. A ReplicaSet belongs to a Deployment."""


class _JobSpec(Struct, frozen=True):
    suspend: bool = False
    active_deadline_seconds: int | None = None


class _JobStatus(Status, frozen=True):
    succeeded: int = 0
    start_time: Time | None = None


class Job(Object, frozen=True):
    """A Job."""

    kind_name: ClassVar[str] = "Job"
    path: ClassVar[str] = "/apis/batch/v1/jobs"
    spec: _JobSpec = _JobSpec()
    status: _JobStatus = _JobStatus()

    def validate(self) -> None:
        """Raise `ParseError` if the Job or one of its conditions is invalid."""
        super().validate()
        self.status.validate()

    @property
    def started(self) -> datetime:
        """Return when the Job started, or when it was created if it has not started."""
        return self.status.start_time or self.metadata.exists_since

    @property
    def failed(self) -> bool:
        """Return whether the Job's Failed condition is true."""
        return self.status.find("Failed", "True") is not None

    @property
    def complete(self) -> bool:
        """Return whether the Job's Complete condition is true."""
        return self.status.find("Complete", "True") is not None

    @property
    def installs_chart(self) -> bool:
        """Return whether this Job installs a HelmChart. It runs in that chart's namespace."""
        is_managed = self.namespace == "kube-system" or _HELM_CHART_LABEL in self.metadata.labels
        return is_managed and self.name.startswith(HELM_JOB_PREFIX)


class _PodLabels(Struct, frozen=True):
    metadata: _TemplateMetadata = _TemplateMetadata()


class _JobTemplateSpec(Struct, frozen=True):
    template: _PodLabels = _PodLabels()


class _JobTemplate(Struct, frozen=True):
    spec: _JobTemplateSpec = _JobTemplateSpec()


class _CronJobSpec(_JobSpec, frozen=True):
    job_template: _JobTemplate = _JobTemplate()


class _CronJobStatus(Struct, frozen=True):
    last_successful_time: Time | None = None


class CronJob(Object, frozen=True):
    """A CronJob."""

    kind_name: ClassVar[str] = "CronJob"
    path: ClassVar[str] = "/apis/batch/v1/cronjobs"
    spec: _CronJobSpec = _CronJobSpec()
    status: _CronJobStatus = _CronJobStatus()

    @property
    def pod_labels(self) -> dict[str, str]:
        """Return the labels that the pods of its Jobs get."""
        return self.spec.job_template.spec.template.metadata.labels


class _AutoscalerSpec(Struct, frozen=True):
    scale_target_ref: Reference = Reference()
    min_replicas: int = 1
    max_replicas: int = 0


class _AutoscalerStatus(Status, frozen=True):
    current_replicas: int = 0
    desired_replicas: int = 0
    last_scale_time: Time | None = None


class Autoscaler(Object, frozen=True):
    """A HorizontalPodAutoscaler."""

    kind_name: ClassVar[str] = "HorizontalPodAutoscaler"
    path: ClassVar[str] = "/apis/autoscaling/v2/horizontalpodautoscalers"
    spec: _AutoscalerSpec = _AutoscalerSpec()
    status: _AutoscalerStatus = _AutoscalerStatus()


class _BudgetSpec(Struct, frozen=True):
    selector: Selector | None = None


class _BudgetStatus(Status, frozen=True):
    disruptions_allowed: int = 0
    current_healthy: int = 0
    desired_healthy: int = 0
    expected_pods: int | None = None


class Budget(Object, frozen=True):
    """A PodDisruptionBudget, which can block an eviction."""

    kind_name: ClassVar[str] = "PodDisruptionBudget"
    path: ClassVar[str] = "/apis/policy/v1/poddisruptionbudgets"
    required: ClassVar[tuple[str, ...]] = ("metadata.namespace",)
    spec: _BudgetSpec = _BudgetSpec()
    status: _BudgetStatus = _BudgetStatus()

    def validate(self) -> None:
        """Raise `ParseError` if the budget or its selector is incomplete."""
        super().validate()
        if self.spec.selector:
            require_fields(self.spec.selector, "match_labels", "match_expressions")

    def covers(self, namespace: str, labels: Mapping[str, str]) -> bool:
        """Return whether it applies to such a pod. Without a selector, it applies to none."""
        if self.spec.selector is None or namespace != self.namespace:
            return False
        return all(expression.matches(labels) for expression in self.spec.selector.expressions)

    def format_counts(self) -> str:
        """Return how many of its pods are healthy, and how many have to be."""
        healthy = f"{self.status.current_healthy} of {self.status.expected_pods or 0} pods healthy"
        return f"{healthy}, {self.status.desired_healthy} required"


class DaemonSets(Observer):
    """Queries of DaemonSets."""

    @query
    def all_daemonsets(self) -> Query[tuple[DaemonSet, ...]]:
        """Return the DaemonSets of all namespaces, queried through the VIP."""
        return objects.query_list(self.cluster, DaemonSet)


class Controllers(Observer):
    """Queries of the controllers that maintain a number of pod replicas."""

    @query
    def all_controllers(self) -> Query[tuple[Workload, ...]]:
        """Return all Deployments, ReplicaSets and StatefulSets, queried through the VIP."""
        by_kind = yield [
            objects.query_list(self.cluster, kind) for kind in (Deployment, ReplicaSet, StatefulSet)
        ]
        return tuple(controller for controllers in by_kind for controller in controllers)


class Budgets(Observer):
    """Queries of PodDisruptionBudgets."""

    @query
    def all_budgets(self) -> Query[tuple[Budget, ...]]:
        """Return the PodDisruptionBudgets of all namespaces, queried through the VIP."""
        return objects.query_list(self.cluster, Budget)
