"""Admission of new objects: defaults, validation and Pod Security, with the real messages.

Pod Security covers the controls that concern host access, privileges, volumes, users and seccomp.
It ignores those for AppArmor, SELinux, sysctls, /proc mounts and Windows.
"""

from collections.abc import Callable, Iterator
from typing import Any, Final

from rke2_acceptance.lab.api.admission import admission_hook
from rke2_acceptance.lab.api.objects import KubeObject, ObjectStore, get_object_key
from rke2_acceptance.lab.api.protocol import StatusError, invalid_field_error
from rke2_acceptance.lab.api.selectors import get_nested_field
from rke2_acceptance.lab.cluster.containers import get_security_setting
from rke2_acceptance.lab.components.nodes import taints
from rke2_acceptance.lab.components.pods import services
from rke2_acceptance.lab.components.pods.objects import get_priority, get_qos_class
from rke2_acceptance.lab.model.world import World

WORKLOAD_KINDS = ("DaemonSet", "Deployment", "ReplicaSet", "StatefulSet")

ENFORCE_LABEL: Final = "pod-security.kubernetes.io/enforce"
# RKE2 exempts these namespaces under the CIS profile, whatever their labels say.
_CIS_EXEMPT_NAMESPACES: Final = ("kube-system", "compliance-operator-system", "tigera-operator")
_BASELINE_CAPABILITIES: Final = {
    *("AUDIT_WRITE", "CHOWN", "DAC_OVERRIDE", "FOWNER", "FSETID", "KILL", "MKNOD"),
    *("NET_BIND_SERVICE", "SETFCAP", "SETGID", "SETPCAP", "SETUID", "SYS_CHROOT"),
}
_RESTRICTED_VOLUME_TYPES: Final = {
    *("configMap", "csi", "downwardAPI", "emptyDir", "ephemeral", "image"),
    *("persistentVolumeClaim", "projected", "secret"),
}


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
        "priority": get_priority(spec),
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
    item["status"] = {"phase": "Pending", "qosClass": get_qos_class(spec)}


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


@admission_hook("Pod")
def _enforce_pod_security(world: World, store: ObjectStore, pod: KubeObject) -> None:
    """Reject a pod that violates the level that its namespace or the CIS profile enforces."""
    _, namespace, name = get_object_key(pod)
    is_cis = world.layout.cis_profile
    if is_cis and namespace in _CIS_EXEMPT_NAMESPACES:
        return
    metadata = (store.peek("Namespace", "", namespace) or {}).get("metadata", {})
    labels = metadata.get("labels", {})
    level = labels.get(ENFORCE_LABEL, "restricted" if is_cis else "privileged")
    if level == "privileged":
        return
    check = _check_baseline_only if level == "baseline" else _check_restricted
    if violations := [*_check_host_access(pod["spec"]), *check(pod["spec"])]:
        policy = f"{level}:{labels.get(f'{ENFORCE_LABEL}-version', 'latest')}"
        text = f'pods "{name}" is forbidden: violates PodSecurity "{policy}": '
        details = {"name": name, "kind": "pods"}
        raise StatusError(403, "Forbidden", text + ", ".join(violations), details)


def _check_host_access(spec: KubeObject) -> Iterator[str]:
    """Yield the violations that the baseline and the restricted level report alike."""
    if shared := [f"{key}=true" for key in ("hostNetwork", "hostPID", "hostIPC") if spec.get(key)]:
        yield f"host namespaces ({', '.join(shared)})"
    for container in spec["containers"]:
        if ports := [port["hostPort"] for port in container.get("ports", ()) if "hostPort" in port]:
            yield f'hostPort (container "{container["name"]}" uses hostPort {ports[0]})'
    if names := _name_containers(spec, lambda container: _get(container, "privileged")):
        yield f"privileged ({names} must not set securityContext.privileged=true)"


def _check_baseline_only(spec: KubeObject) -> Iterator[str]:
    """Yield the violations of the baseline controls that the restricted level replaces."""
    if added := _describe_added_capabilities(spec, _BASELINE_CAPABILITIES):
        yield f"non-default capabilities ({added})"
    if names := [volume["name"] for volume in spec.get("volumes") or () if "hostPath" in volume]:
        yield f"hostPath volumes ({_format_names('volume', names)})"


def _check_restricted(spec: KubeObject) -> Iterator[str]:
    """Yield the violations of the controls of the restricted level."""
    key = "allowPrivilegeEscalation"
    if names := _name_containers(spec, lambda container: _get(container, key) is not False):
        yield f"{key} != false ({names} must set securityContext.{key}=false)"
    names = _name_containers(
        spec, lambda container: "ALL" not in (_get(container, "capabilities.drop") or ())
    )
    reasons = [
        names and f'{names} must set securityContext.capabilities.drop=["ALL"]',
        _describe_added_capabilities(spec, {"NET_BIND_SERVICE"}),
    ]
    if any(reasons):
        yield f"unrestricted capabilities ({'; '.join(filter(None, reasons))})"
    for volume in spec.get("volumes") or ():
        for kind in volume.keys() - _RESTRICTED_VOLUME_TYPES - {"name"}:
            reason = f'volume "{volume["name"]}" uses restricted volume type "{kind}"'
            yield f"restricted volume types ({reason})"
    yield from _check_inherited_settings(spec)


def _check_inherited_settings(spec: KubeObject) -> Iterator[str]:
    """Yield the violations of the settings that a container may inherit from its pod."""

    def name_unless(key: str, *allowed: object) -> str:
        return _name_containers(
            spec, lambda container: get_security_setting(spec, container, key) not in allowed
        )

    if names := name_unless("runAsNonRoot", True):
        yield f"runAsNonRoot != true (pod or {names} must set securityContext.runAsNonRoot=true)"
    setters = [
        "pod" if _get(spec, "runAsUser") == 0 else "",
        _name_containers(spec, lambda container: _get(container, "runAsUser") == 0),
    ]
    if any(setters):
        yield f"runAsUser=0 ({' and '.join(filter(None, setters))} must not set runAsUser=0)"
    if names := name_unless("seccompProfile.type", "RuntimeDefault", "Localhost"):
        yield (
            f"seccompProfile (pod or {names} must set securityContext.seccompProfile.type to "
            '"RuntimeDefault" or "Localhost")'
        )


def _describe_added_capabilities(spec: KubeObject, allowed: set[str]) -> str:
    """Return which containers add capabilities that are not allowed, or an empty string."""
    forbidden: set[str] = set()

    def adds_forbidden(container: KubeObject) -> bool:
        added = set(_get(container, "capabilities.add") or ()) - allowed
        forbidden.update(added)
        return bool(added)

    names = _name_containers(spec, adds_forbidden)
    quoted = ", ".join(f'"{name}"' for name in sorted(forbidden))
    return names and f"{names} must not include {quoted} in securityContext.capabilities.add"


def _get(holder: KubeObject, key: str) -> Any:
    """Return a field of the security context of a pod spec or a container, or None."""
    return get_nested_field(holder, f"securityContext.{key}")


def _name_containers(spec: KubeObject, is_violating: Callable[[KubeObject], object]) -> str:
    """Return words such as `container "web"` for the violating containers, or an empty string."""
    containers = [*(spec.get("initContainers") or ()), *spec["containers"]]
    names = [container["name"] for container in containers if is_violating(container)]
    return _format_names("container", names) if names else ""


def _format_names(noun: str, names: list[str]) -> str:
    """Return the noun, in the plural if necessary, followed by the quoted names."""
    return f"{noun}{'s' * (len(names) > 1)} " + ", ".join(f'"{name}"' for name in names)
