"""What the API server fills in, or refuses, when a pod, a Service or a controller is made."""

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
        for wanted in ("name", "image"):
            if not container.get(wanted):
                raise invalid_field_error(
                    item, f"spec.containers[{index}].{wanted}", "Required value"
                )
    own = spec.get("tolerations") or []
    # Admission DefaultTolerationSeconds: five minutes on a node that is gone.
    added = [
        {"effect": "NoExecute", "key": key, "operator": "Exists", "tolerationSeconds": 300}
        for key in (taints.NOT_READY, taints.UNREACHABLE)
        if all(each.get("key") != key for each in own)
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
        "containers": [_apply_container_defaults(each) for each in spec["containers"]],
        "tolerations": own + added,
    }
    item["status"] = {"phase": "Pending", "qosClass": "BestEffort"}


def _apply_container_defaults(spec: KubeObject) -> KubeObject:
    tag = spec["image"].rpartition("/")[2].partition(":")[2]
    return {
        "imagePullPolicy": "IfNotPresent" if tag not in ("", "latest") else "Always",
        "resources": {},
        "terminationMessagePath": "/dev/termination-log",
        "terminationMessagePolicy": "File",
    } | spec


@admission_hook("Service")
def _admit_service(world: World, store: ObjectStore, item: KubeObject) -> None:
    spec: KubeObject = {
        "internalTrafficPolicy": "Cluster",
        "ipFamilies": ["IPv4"],
        "ipFamilyPolicy": "SingleStack",
        "sessionAffinity": "None",
        "type": "ClusterIP",
    } | (item.get("spec") or {})
    if "clusterIP" not in spec:
        spec["clusterIP"] = services.allocate_cluster_ip(store, world.seed, item["metadata"]["uid"])
    spec["clusterIPs"] = [spec["clusterIP"]]
    ports = spec.get("ports") or []
    spec["ports"] = [{"protocol": "TCP", "targetPort": port.get("port")} | port for port in ports]
    item |= {"spec": spec, "status": {"loadBalancer": {}}}


@admission_hook(*WORKLOAD_KINDS)
def _admit_workload(_world: World, _store: ObjectStore, item: KubeObject) -> None:
    if not (selector := get_nested_field(item, "spec.selector.matchLabels")):
        raise invalid_field_error(item, "spec.selector", "Required value")
    labels = get_nested_field(item, "spec.template.metadata.labels") or {}
    if not selector.items() <= labels.items():
        shown = " ".join(f'"{key}":"{value}"' for key, value in labels.items())
        why = f"Invalid value: {{{shown}}}: `selector` does not match template `labels`"
        raise invalid_field_error(item, "spec.template.metadata.labels", why)
    item["status"] = {"observedGeneration": 0}
    if item["kind"] != "DaemonSet":
        item["spec"] = {"replicas": 1} | item["spec"]
        item["status"]["replicas"] = 0


@admission_hook("PodDisruptionBudget")
def _admit_disruption_budget(_world: World, _store: ObjectStore, item: KubeObject) -> None:
    """Until its controller has counted, it allows nothing."""
    counts = ("currentHealthy", "desiredHealthy", "disruptionsAllowed", "expectedPods")
    item["status"] = dict.fromkeys(counts, 0)
