"""What the API server fills in, or refuses, when a pod, a Service or a controller is made."""

from rke2_acceptance.lab.api.admission import admits
from rke2_acceptance.lab.api.objects import Object, Store, key_of
from rke2_acceptance.lab.api.selectors import dig
from rke2_acceptance.lab.api.statuses import StatusError, invalid
from rke2_acceptance.lab.model.world import World
from rke2_acceptance.lab.subjects.nodes import taints
from rke2_acceptance.lab.subjects.pods import services

WORKLOADS = ("DaemonSet", "Deployment", "ReplicaSet", "StatefulSet")


@admits("Pod")
def _pod(world: World, store: Store, item: Object) -> None:
    (_, namespace, name), spec = key_of(item), item.get("spec") or {}
    if world.timeline.runs and not store.peek("ServiceAccount", namespace, "default"):
        text = (
            f'pods "{name}" is forbidden: error looking up service account {namespace}/default: '
            'serviceaccount "default" not found'
        )
        raise StatusError(403, "Forbidden", text, {"name": name, "kind": "pods"})
    if not spec.get("containers"):
        raise invalid(item, "spec.containers", "Required value")
    for index, container in enumerate(spec["containers"]):
        for wanted in ("name", "image"):
            if not container.get(wanted):
                raise invalid(item, f"spec.containers[{index}].{wanted}", "Required value")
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
        "containers": [_container(each) for each in spec["containers"]],
        "tolerations": own + added,
    }
    item["status"] = {"phase": "Pending", "qosClass": "BestEffort"}


def _container(spec: Object) -> Object:
    tag = spec["image"].rpartition("/")[2].partition(":")[2]
    return {
        "imagePullPolicy": "IfNotPresent" if tag not in ("", "latest") else "Always",
        "resources": {},
        "terminationMessagePath": "/dev/termination-log",
        "terminationMessagePolicy": "File",
    } | spec


@admits("Service")
def _service(world: World, store: Store, item: Object) -> None:
    spec: Object = {
        "internalTrafficPolicy": "Cluster",
        "ipFamilies": ["IPv4"],
        "ipFamilyPolicy": "SingleStack",
        "sessionAffinity": "None",
        "type": "ClusterIP",
    } | (item.get("spec") or {})
    if "clusterIP" not in spec:
        spec["clusterIP"] = services.free_address(store, world.seed, item["metadata"]["uid"])
    spec["clusterIPs"] = [spec["clusterIP"]]
    ports = spec.get("ports") or []
    spec["ports"] = [{"protocol": "TCP", "targetPort": port.get("port")} | port for port in ports]
    item |= {"spec": spec, "status": {"loadBalancer": {}}}


@admits(*WORKLOADS)
def _workload(_world: World, _store: Store, item: Object) -> None:
    if not (selector := dig(item, "spec.selector.matchLabels")):
        raise invalid(item, "spec.selector", "Required value")
    labels = dig(item, "spec.template.metadata.labels") or {}
    if not selector.items() <= labels.items():
        shown = " ".join(f'"{key}":"{value}"' for key, value in labels.items())
        why = f"Invalid value: {{{shown}}}: `selector` does not match template `labels`"
        raise invalid(item, "spec.template.metadata.labels", why)
    item["status"] = {"observedGeneration": 0}
    if item["kind"] != "DaemonSet":
        item["spec"] = {"replicas": 1} | item["spec"]
        item["status"]["replicas"] = 0


@admits("PodDisruptionBudget")
def _budget(_world: World, _store: Store, item: Object) -> None:
    """Until its controller has counted, it allows nothing."""
    counts = ("currentHealthy", "desiredHealthy", "disruptionsAllowed", "expectedPods")
    item["status"] = dict.fromkeys(counts, 0)
