"""Defaults and validation for new pods, Services and workload controllers."""

from rke2_acceptance.lab.api.admission import admission_hook
from rke2_acceptance.lab.api.objects import KubeObject, ObjectStore, get_object_key
from rke2_acceptance.lab.api.responses import StatusError, invalid_field_error
from rke2_acceptance.lab.api.selectors import get_nested_field
from rke2_acceptance.lab.components.nodes import taints
from rke2_acceptance.lab.components.pods import services
from rke2_acceptance.lab.model.world import World

WORKLOAD_KINDS = ("DaemonSet", "Deployment", "ReplicaSet", "StatefulSet")


@admission_hook("Pod")
def _admit_pod(world: World, store: ObjectStore, item: KubeObject) -> None:
    """Validate a new pod and fill in its defaults."""
    (_, namespace, name), spec = get_object_key(item), item.get("spec") or {}
    if world.timeline.is_running and not store.peek("ServiceAccount", namespace, "default"):
        text = (
            f'pods "{name}" is forbidden: error looking up service account {namespace}/default: '
            'serviceaccount "default" not found'
        )
        raise StatusError(403, "Forbidden", text, {"name": name, "kind": "pods"})
    if not spec.get("containers"):
        raise invalid_field_error(item, "spec.containers", "Required value")
    for index, container in enumerate(spec["containers"]):
        for field_name in ("name", "image"):
            if not container.get(field_name):
                raise invalid_field_error(
                    item, f"spec.containers[{index}].{field_name}", "Required value"
                )
    tolerations = spec.get("tolerations") or []
    # Like the DefaultTolerationSeconds plugin, tolerate a lost node for five minutes.
    added = [
        {"effect": "NoExecute", "key": key, "operator": "Exists", "tolerationSeconds": 300}
        for key in (taints.NOT_READY, taints.UNREACHABLE)
        if all(toleration.get("key") != key for toleration in tolerations)
    ]
    item["spec"] = {
        "dnsPolicy": "ClusterFirst",
        "enableServiceLinks": True,
        "preemptionPolicy": "PreemptLowerPriority",
        "priority": 0,
        "restartPolicy": "Always",
        "schedulerName": "default-scheduler",
        "securityContext": {},
        "serviceAccount": "default",
        "serviceAccountName": "default",
        "terminationGracePeriodSeconds": 30,
        **spec,
        "containers": [_apply_container_defaults(container) for container in spec["containers"]],
        "tolerations": tolerations + added,
    }
    item["status"] = {"phase": "Pending", "qosClass": "BestEffort"}


def _apply_container_defaults(spec: KubeObject) -> KubeObject:
    """Return the container spec with Kubernetes' defaults for its missing fields."""
    tag = spec["image"].rpartition("/")[2].partition(":")[2]
    return {
        "imagePullPolicy": "IfNotPresent" if tag not in ("", "latest") else "Always",
        "resources": {},
        "terminationMessagePath": "/dev/termination-log",
        "terminationMessagePolicy": "File",
    } | spec


@admission_hook("Service")
def _admit_service(world: World, store: ObjectStore, item: KubeObject) -> None:
    """Fill in a new Service's defaults and allocate its cluster IP."""
    spec: KubeObject = {
        "internalTrafficPolicy": "Cluster",
        "sessionAffinity": "None",
        "type": "ClusterIP",
    } | (item.get("spec") or {})
    uid, policy = item["metadata"]["uid"], spec.get("ipFamilyPolicy", "")
    if policy == "RequireDualStack" and not world.layout.service_cidr_v6:
        reason = "this cluster is not configured for dual-stack services"
        raise invalid_field_error(
            item, "spec.ipFamilyPolicy", f'Invalid value: "{policy}": {reason}'
        )
    address = spec.get("clusterIP") or services.allocate_cluster_ip(world, store, uid)
    spec |= services.build_address_fields(world.layout, address, policy)
    ports = spec.get("ports") or []
    spec["ports"] = [{"protocol": "TCP", "targetPort": port.get("port")} | port for port in ports]
    item |= {"spec": spec, "status": {"loadBalancer": {}}}


@admission_hook(*WORKLOAD_KINDS)
def _admit_workload(_world: World, _store: ObjectStore, item: KubeObject) -> None:
    """Validate a new workload controller's selector and fill in its defaults."""
    if not (selector := get_nested_field(item, "spec.selector.matchLabels")):
        raise invalid_field_error(item, "spec.selector", "Required value")
    labels = get_nested_field(item, "spec.template.metadata.labels") or {}
    if not selector.items() <= labels.items():
        formatted_labels = " ".join(f'"{key}":"{value}"' for key, value in labels.items())
        message = (
            f"Invalid value: {{{formatted_labels}}}: `selector` does not match template `labels`"
        )
        raise invalid_field_error(item, "spec.template.metadata.labels", message)
    item["status"] = {"observedGeneration": 0}
    if item["kind"] != "DaemonSet":
        item["spec"] = {"replicas": 1} | item["spec"]
        item["status"]["replicas"] = 0


@admission_hook("PodDisruptionBudget")
def _admit_disruption_budget(_world: World, _store: ObjectStore, item: KubeObject) -> None:
    """Give a new PodDisruptionBudget a status that allows no disruptions yet."""
    counts = ("currentHealthy", "desiredHealthy", "disruptionsAllowed", "expectedPods")
    item["status"] = dict.fromkeys(counts, 0)
