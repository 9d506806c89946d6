"""kubectl cordon, uncordon and drain (captures: kube-1.36.3.out)."""

import asyncio
import json
from collections import defaultdict
from itertools import compress

from rke2_acceptance.lab.api import server as apiserver
from rke2_acceptance.lab.api import writes
from rke2_acceptance.lab.api.objects import KubeObject, get_object_key
from rke2_acceptance.lab.cluster.pod_index import get_controller_reference, is_pod_finished
from rke2_acceptance.lab.components.pods.objects import MIRROR_ANNOTATION
from rke2_acceptance.lab.kubectl.changes import build_grace_period_options
from rke2_acceptance.lab.kubectl.kubeconfig import KubectlError, KubectlSession
from rke2_acceptance.lab.tools.call import ParsedOptions
from rke2_acceptance.lab.tools.durations import format_go_duration, parse_go_duration


def kubectl_cordon(session: KubectlSession, node: KubeObject, *, unschedulable: bool) -> None:
    """Make the node unschedulable, or schedulable again."""
    world, name = session.call.world, node["metadata"]["name"]
    outcome = "cordoned" if unschedulable else "uncordoned"
    if bool(node["spec"].get("unschedulable")) is unschedulable:
        outcome = f"already {outcome}"
    elif unschedulable or name not in world.faults.uncordon_ignored_nodes:
        writes.patch_object(
            world, session.store, node, {"spec": {"unschedulable": unschedulable or None}}
        )
    session.call.print_lines(f"node/{name} {outcome}")


async def kubectl_drain(session: KubectlSession, node: KubeObject) -> None:
    """Cordon the node, evict its pods, and wait until they are gone."""
    kubectl_cordon(session, node, unschedulable=True)
    call, name = session.call, node["metadata"]["name"]
    pods, messages = _plan_evictions(session, name)
    if errors := [message for message in messages if message.startswith("cannot")]:
        raise _drain_error(name, errors)
    if messages:
        call.print_error(f"Warning: {'; '.join(messages)}")
    timeout = parse_go_duration(session.options.get("--timeout") or "0s")
    results = await asyncio.gather(*(_evict_and_wait(session, pod, timeout) for pod in pods))
    if errors := [result for result in results if result]:
        listed = _format_errors(errors)
        call.print_error(
            f'There are pending pods in node "{name}" when an error occurred: {listed}'
        )
        for pod in compress(pods, results):
            call.print_error(f"pod/{pod['metadata']['name']}")
        raise _drain_error(name, errors)
    call.print_lines(f"node/{name} drained")


def _format_errors(errors: list[str]) -> str:
    """Return a single error unchanged, or several errors as a list in brackets."""
    return errors[0] if len(errors) == 1 else f"[{', '.join(errors)}]"


def _drain_error(node: str, errors: list[str]) -> KubectlError:
    """Return the error that kubectl reports when it cannot drain the node."""
    return KubectlError(
        f'error: unable to drain node "{node}" due to error: {_format_errors(errors)}, continuing '
        f"command...\nThere are pending nodes to be drained:\n {node}\n" + "\n".join(errors)
    )


def _plan_evictions(session: KubectlSession, node: str) -> tuple[list[KubeObject], list[str]]:
    """Return the pods to evict, and the errors and warnings with their pods grouped by reason."""
    pods, messages = [], defaultdict(list)
    for pod in session.store.select("Pod", node_name=node):
        if MIRROR_ANNOTATION not in pod["metadata"].get("annotations", {}):
            message = (
                "" if is_pod_finished(pod) else _get_drain_warning_or_error(pod, session.options)
            )
            messages[message].append("/".join(get_object_key(pod)[1:]))
            if not message.startswith("ignoring"):
                pods.append(pod)
    return pods, [
        f"{reason}: {', '.join(pod_names)}"
        for reason, pod_names in sorted(messages.items())
        if reason
    ]


def _get_drain_warning_or_error(pod: KubeObject, options: ParsedOptions) -> str:
    """Return kubectl's warning or error about draining the pod, or an empty string."""
    owner = get_controller_reference(pod)
    if owner and owner["kind"] == "DaemonSet":
        if "--ignore-daemonsets" in options:
            return "ignoring DaemonSet-managed Pods"
        return "cannot delete DaemonSet-managed Pods (use --ignore-daemonsets to ignore)"
    scratch = any("emptyDir" in volume for volume in pod["spec"].get("volumes") or [])
    if scratch and "--delete-emptydir-data" not in options:
        return "cannot delete Pods with local storage (use --delete-emptydir-data to override)"
    if not owner and "--force" not in options:
        return "cannot delete Pods that declare no controller (use --force to override)"
    return "" if owner else "deleting Pods that declare no controller"


async def _evict_and_wait(session: KubectlSession, pod: KubeObject, timeout: float) -> str:
    """Evict the pod and wait until it is gone; return an error message or an empty string."""
    call, (_, namespace, name) = session.call, get_object_key(pod)
    path = f"/api/v1/namespaces/{namespace}/pods/{name}/eviction"
    body = json.dumps(
        {"deleteOptions": build_grace_period_options(session.options.get("--grace-period"))}
    ).encode()
    error_prefix = f'error when evicting pods/"{name}" -n "{namespace}"'
    try:
        async with asyncio.timeout(timeout or None):
            while True:
                call.print_lines(f"evicting pod {namespace}/{name}")
                response = apiserver.handle_api_request(
                    call.world, session.host, "POST", path, session.client, body=body
                )
                if response.status != 429:
                    break
                call.print_error(
                    f"{error_prefix} (will retry after 5s): {response.json_body['message']}"
                )
                await call.world.timeline.sleep(call.world.delays.eviction_retry)
            if response.status >= 400:
                return (
                    ""
                    if response.status == 404
                    else f"{error_prefix}: {response.json_body['message']}"
                )
            error_prefix = (
                f'error when waiting for pod "{name}" in namespace "{namespace}" to terminate'
            )
            await session.wait_until(pod)
    except TimeoutError:
        return f"{error_prefix}: global timeout reached: {format_go_duration(timeout)}"
    call.print_lines(f"pod/{name} evicted")
    return ""
