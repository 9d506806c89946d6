"""kubectl's tables and node description."""

from collections.abc import Iterator
from datetime import UTC, datetime

from rke2_acceptance.lab.api.objects import KubeObject, get_object_key, is_terminating
from rke2_acceptance.lab.api.selectors import get_nested_field
from rke2_acceptance.lab.cluster import conditions
from rke2_acceptance.lab.components.program_helpers import format_table
from rke2_acceptance.lab.kubectl.kubeconfig import KubectlSession

_ROLE_LABEL_PREFIX = "node-role.kubernetes.io/"
_NONE = "<none>"


def format_object_table(session: KubectlSession, items: list[KubeObject], *, wide: bool) -> str:
    """Format the objects as kubectl's table, with three spaces between columns."""
    cells = [list(_build_row_cells(session, item, wide=wide)) for item in items]
    rows = [[value for _, value in row] for row in cells]
    if "--no-headers" not in session.options:
        rows.insert(0, [title for title, _ in cells[0]])
    return "".join(f"{line}\n" for line in format_table(rows, "   "))


def _build_row_cells(
    session: KubectlSession, item: KubeObject, *, wide: bool
) -> Iterator[tuple[str, str]]:
    """Yield the column title and value of each cell in an object's `kubectl get` row."""
    kind, namespace, name = get_object_key(item)
    if namespace and not session.get_namespace(kind):
        yield "NAMESPACE", namespace
    yield "NAME", name
    if kind == "Namespace":
        yield "STATUS", item["status"]["phase"]
    elif kind == "CiliumNode":
        # kubectl has no column for the podCIDR, although the runbook looks for it here.
        addresses = {
            address["type"].upper(): address["ip"]
            for address in get_nested_field(item, "spec.addresses")
        }
        yield from (
            (title, addresses.get(title, "")) for title in ("CILIUMINTERNALIP", "INTERNALIP")
        )
    build_cells = {"Node": _build_node_cells, "Pod": _build_pod_cells}.get(kind)
    yield from build_cells(item, wide=wide) if build_cells else [("AGE", _format_age(item))]
    labels = item["metadata"].get("labels", {})
    for label in filter(None, (session.options.get("-L") or "").split(",")):
        yield label.rpartition("/")[2].upper(), labels.get(label, "")
    if "--show-labels" in session.options:
        yield "LABELS", ",".join(f"{key}={labels[key]}" for key in sorted(labels)) or _NONE


def _build_node_cells(item: KubeObject, *, wide: bool) -> Iterator[tuple[str, str]]:
    """Yield the column titles and values that `kubectl get` shows for a node."""
    info = item["status"]["nodeInfo"]
    ready = "Ready" if conditions.get_condition_status(item, "Ready") == "True" else "NotReady"
    yield "STATUS", ready + (",SchedulingDisabled" if item["spec"].get("unschedulable") else "")
    yield "ROLES", _format_roles(item)
    yield "AGE", _format_age(item)
    yield "VERSION", info["kubeletVersion"]
    if wide:
        yield "INTERNAL-IP", item["status"]["addresses"][0]["address"]
        yield "EXTERNAL-IP", _NONE
        yield "OS-IMAGE", info["osImage"]
        yield "KERNEL-VERSION", info["kernelVersion"]
        yield "CONTAINER-RUNTIME", info["containerRuntimeVersion"]


def _format_roles(node: KubeObject) -> str:
    """Return the node's roles separated by commas, or `<none>` if it has no role."""
    labels = sorted(node["metadata"].get("labels", {}))
    return (
        ",".join(
            key.removeprefix(_ROLE_LABEL_PREFIX)
            for key in labels
            if key.startswith(_ROLE_LABEL_PREFIX)
        )
        or _NONE
    )


def _build_pod_cells(item: KubeObject, *, wide: bool) -> Iterator[tuple[str, str]]:
    """Yield the column titles and values that `kubectl get` shows for a pod."""
    status, statuses = item["status"], item["status"].get("containerStatuses", [])
    states = [*(state for container in statuses for state in container["state"].values()), status]
    reason = next((state["reason"] for state in states if state.get("reason")), status["phase"])
    yield (
        "READY",
        f"{sum(container['ready'] for container in statuses)}/{len(item['spec']['containers'])}",
    )
    yield "STATUS", "Terminating" if is_terminating(item) else reason
    yield "RESTARTS", str(sum(container["restartCount"] for container in statuses))
    yield "AGE", _format_age(item)
    if wide:
        yield "IP", status.get("podIP", _NONE)
        yield "NODE", item["spec"].get("nodeName", _NONE)
        yield "NOMINATED NODE", _NONE
        yield "READINESS GATES", _NONE


def _format_age(item: KubeObject) -> str:
    """Return the object's age in kubectl's short format, such as `5m30s`."""
    created = datetime.fromisoformat(item["metadata"]["creationTimestamp"]).astimezone(UTC)
    seconds = max(0, int((datetime.now(UTC) - created).total_seconds()))
    minutes, rest = divmod(seconds, 60)
    if minutes < 2:
        return f"{seconds}s"
    if minutes < 180:
        return f"{minutes}m{rest}s" if rest and minutes < 10 else f"{minutes}m"
    return f"{minutes // 60}h" if minutes < 48 * 60 else f"{minutes // (24 * 60)}d"


def format_node_description(node: KubeObject) -> str:
    """Return the part of `kubectl describe node` that operators read in phases B and C."""
    metadata, spec, status = node["metadata"], node["spec"], node["status"]
    taints = [
        f"{taint['key']}{'=' + taint['value'] if taint.get('value') else ''}:{taint['effect']}"
        for taint in spec.get("taints", [])
    ]
    fields = {
        "Name:": [metadata["name"]],
        "Roles:": [_format_roles(node)],
        "Labels:": [f"{k}={v}" for k, v in sorted(metadata["labels"].items())],
        "Annotations:": [f"{k}: {v}" for k, v in sorted(metadata["annotations"].items())],
        "CreationTimestamp:": [metadata["creationTimestamp"]],
        "Taints:": taints or [_NONE],
        "Unschedulable:": ["true" if spec.get("unschedulable") else "false"],
    }
    lines = [f"{title:<20}" + ("\n" + " " * 20).join(values) for title, values in fields.items()]
    lines += ["Conditions:", "  Type             Status  Reason"]
    lines += map("  {type:<17}{status:<8}{reason}".format_map, status["conditions"])
    lines += ["Addresses:", *map("  {type}:  {address}".format_map, status["addresses"])]
    return "\n".join(lines) + "\n"
