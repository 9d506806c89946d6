"""Checks that every layer of a node runs the target, from the binary to the static pods."""

from collections.abc import Sequence
from typing import Final

from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.cluster.queries.finding_codes import FindingCode
from rke2_acceptance.cluster.queries.findings import NO_HINT, Diagnose, Finding, Findings, Fix, Hint
from rke2_acceptance.cluster.queries.host.units import (
    Units,
    format_unit_hint,
    get_rke2_unit_name,
)
from rke2_acceptance.cluster.queries.kube import objects
from rke2_acceptance.cluster.queries.kube.model import decode
from rke2_acceptance.cluster.queries.kube.nodes import Nodes, RegisteredNode, build_node_request
from rke2_acceptance.cluster.queries.kube.pods import Pods
from rke2_acceptance.cluster.queries.query import Query, or_unknown
from rke2_acceptance.cluster.queries.results import excerpt, require_known
from rke2_acceptance.cluster.queries.subjects import Kind, Subject
from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.common.messages.text import count_and_name
from rke2_acceptance.components.nodes.api import Api
from rke2_acceptance.components.nodes.installation import (
    Installation,
    get_image_version,
    normalize_version,
)
from rke2_acceptance.components.nodes.units import check_unit_running
from rke2_acceptance.components.pods.system_components import format_pod_state
from rke2_acceptance.components.restore_drill.verification import ContainerRuntime
from rke2_acceptance.procedures.rolls.state import NodeStatus
from rke2_acceptance.procedures.rolls.version import parse_kubernetes_version
lazy from rke2_acceptance.cluster.inventory.cluster import Node
lazy from rke2_acceptance.cluster.queries.kube.pods import Pod
lazy from rke2_acceptance.components.nodes.installation import Manifest
lazy from rke2_acceptance.components.restore_drill.verification import PodSandbox
lazy from rke2_acceptance.operations.roll_checks.context import RollContext

# RKE2 starts them in this order, so the first one that is behind explains the others.
_STATIC_PODS: Final = (
    "etcd",
    "kube-apiserver",
    "kube-scheduler",
    "kube-controller-manager",
    "cloud-controller-manager",
    "kube-proxy",
)


def format_log_hint(node: Node) -> Diagnose:
    """Return the hint that shows the status and the log of the node's RKE2 unit."""
    return format_unit_hint(node.name, get_rke2_unit_name(node))


def check_rke2_version(roll: RollContext) -> Query[Findings]:
    """Return a finding unless both the binary on disk and the running process are the target."""
    node = roll.node
    target = roll.state.target
    installation = roll.query(Installation)
    if target is None:
        return ()
    binary, unit, process = yield (
        installation.binary_version.subquery(node),
        roll.query(Units).rke2_in_utc.subquery(node),
        or_unknown(installation.process_version.subquery(node)),
    )
    pending_hint = _advise_on_pending_node(roll)
    code = FindingCode.OUT_OF_TURN if pending_hint else ""
    if binary != target:
        observed = f"the rke2 binary on disk is {binary}"
        hint = pending_hint or Fix(
            f"install {target} on {node.name}, and then restart {unit.name}", Effect.STOPS_NODE
        )
        expected = f"expected {target}"
        return (Finding(observed, where=node.name, expected=expected, hint=hint, code=code),)
    if unit.sub not in {"running", "start"}:
        return check_unit_running(unit, node.name)
    if require_known(process) == target:
        return ()
    observed = f"{target} is installed, but RKE2 was not restarted: the process is still {process}"
    hint = pending_hint or Fix(
        f"on {node.name}: sudo systemctl restart {unit.name.removesuffix('.service')} --no-block",
        Effect.STOPS_NODE,
    )
    return (Finding(observed, where=node.name, hint=hint, code=code),)


def _advise_on_pending_node(roll: RollContext) -> Hint:
    """Return the advice for a node that `next` has not yet allowed to restart, or else ""."""
    name = roll.node.name
    if roll.check != "node.version" or roll.state.nodes[name].status is not NodeStatus.PENDING:
        return NO_HINT
    return Hint(f"{name} is not reserved. Before you change it, run `rke2-acceptance upgrade next`")


def check_kubelet_version(roll: RollContext) -> Query[Findings]:
    """Return a finding unless the kubelet reports the target."""
    node, target = roll.node, roll.state.target
    if target is None:
        return ()
    registered = yield roll.query(Nodes).node_object.subquery(node)
    if registered is None:
        observed = f"{node.name} is not registered"
        return (
            Finding(
                observed,
                hint=format_log_hint(node),
                shows=FindingCode.NODE_NOT_READY,
                subjects=[Subject(Kind.NODE, node.name)],
            ),
        )
    if (running := normalize_version(registered.kubelet)) == normalize_version(target):
        return ()
    observed = f"the kubelet is {running}, expected {target}: the new one has not reported"
    return (Finding(observed, where=node.name, hint=format_log_hint(node)),)


def check_static_pods(roll: RollContext) -> Query[Findings]:
    """Return a finding for the first static pod that is missing, outdated or not Ready."""
    node = roll.node
    manifests, sandboxes, pods, node_result = yield (
        roll.query(Installation).manifests.subquery(node),
        roll.query(ContainerRuntime).pod_sandboxes.subquery(node),
        roll.query(Pods).bound_to.subquery(node),
        build_node_request(roll.cluster, node),
    )
    registered = objects.parse_response(node_result, lambda text: decode(text, RegisteredNode))
    required = {
        "etcd": node.runs_etcd,
        "kube-apiserver": node.runs_api_server,
        "kube-scheduler": node.runs_api_server and not registered.disables("scheduler"),
        "kube-controller-manager": node.runs_api_server
        and not registered.disables("controller-manager"),
        "kube-proxy": roll.cluster.has(Part.KUBE_PROXY) and not registered.disables("kube-proxy"),
    }
    for component in _STATIC_PODS:
        if component in manifests:
            problem = _find_problem(roll, component, manifests[component], sandboxes, pods)
        else:
            problem = "has no manifest: RKE2 has not written it" if required.get(component) else ""
        if problem:
            hint = Diagnose(
                f"{format_log_hint(node)}\n"
                f"kubectl -n kube-system describe pod {component}-{node.name}"
            )
            return (
                Finding(
                    f"the static pod {component} {problem}",
                    where=node.name,
                    hint=hint,
                    subjects=[Subject(Kind.POD, f"kube-system/{component}-{node.name}")],
                ),
            )
    checked = [component for component in _STATIC_PODS if component in manifests]
    roll.record_observed(
        f"{node.name} has the manifests of {count_and_name(checked, 'static pod')}."
        + (" Each runs from its current manifest and is Ready." if checked else ""),
        "node.static-pods",
    )
    return ()


def _find_problem(
    roll: RollContext,
    component: str,
    manifest: Manifest,
    sandboxes: Sequence[PodSandbox],
    pods: Sequence[Pod],
) -> str:
    """Return what is wrong with a static pod, or an empty string."""
    name, target = f"kube-system/{component}-{roll.node.name}", roll.state.target
    # etcd and the cloud controller have their own versions, so their manifests decide.
    if target and component.startswith("kube-"):
        version = get_image_version(manifest.image)
        if version is None and not _names_other_release(manifest.image, target):
            roll.warn(
                f"the image of {component} on {roll.node.name} names no RKE2 version, so make "
                f"sure that it belongs to {target}: {excerpt(manifest.image)}"
            )
        elif version != normalize_version(target):
            return (
                f"is {version or excerpt(manifest.image)} in its manifest, expected {target}: RKE2 "
                f"has not rewritten it, or its configuration sets {component}-image"
            )
    running = {sandbox.uid for sandbox in sandboxes if sandbox.ready and str(sandbox) == name}
    mirror = next((pod for pod in pods if str(pod) == name), None)
    if not running:
        return "is not running"
    if running != {manifest.uid}:
        version = get_image_version(mirror.images[0]) if mirror and mirror.images else None
        old = f"the old pod ({version})" if version else "the old pod"
        return f"has a new manifest, but {old} still runs: the kubelet has not replaced it"
    if mirror is None or mirror.kubelet_uid != manifest.uid:
        return "has started, but the kubelet has not reported it to the API"
    return "" if mirror.healthy else f"is {format_pod_state(mirror)}"


def _names_other_release(image: str, target: str) -> bool:
    """Return whether the image's tag is another version of Kubernetes. A digest names none."""
    tag = image.partition("@")[0].rpartition("/")[2].partition(":")[2]
    return parse_kubernetes_version(tag) not in {None, parse_kubernetes_version(target)}


def check_api_version(roll: RollContext) -> Query[Findings]:
    """Return a finding unless the API server on the node's own port reports the target."""
    node, target = roll.node, roll.state.target
    if target is None or not node.runs_api_server:
        return ()
    version = yield roll.query(Api).local_version.subquery(node)
    if not isinstance(version, str):
        observed = f"its API server does not report a version ({version})"
    elif normalize_version(version) != normalize_version(target):
        observed = f"the old API server still serves: /version is {normalize_version(version)}"
    else:
        return ()
    expected = f"expected {target}"
    return (Finding(observed, where=node.name, expected=expected, hint=format_log_hint(node)),)
