"""kubectl cordon, uncordon and drain (captures: kube-1.36.3.out)."""

import asyncio
import json
from collections import defaultdict
from itertools import compress

from rke2_acceptance.lab.api import server as apiserver
from rke2_acceptance.lab.api import writes
from rke2_acceptance.lab.api.objects import Object, key_of
from rke2_acceptance.lab.cluster.census import is_over, owner_of
from rke2_acceptance.lab.kubectl.changes import grace
from rke2_acceptance.lab.kubectl.kubeconfig import Kubectl, KubectlError
from rke2_acceptance.lab.subjects.pods.objects import MIRROR
from rke2_acceptance.lab.tools.call import Options
from rke2_acceptance.lab.tools.durations import given, shown


def cordon(run: Kubectl, node: Object, *, wanted: bool) -> None:
    """Make the node unschedulable, or schedulable again."""
    world, name = run.call.world, node["metadata"]["name"]
    done = "cordoned" if wanted else "uncordoned"
    if bool(node["spec"].get("unschedulable")) is wanted:
        done = f"already {done}"
    elif wanted or name not in world.trouble.stays_cordoned:
        writes.merge(world, run.store, node, {"spec": {"unschedulable": wanted or None}})
    run.call.say(f"node/{name} {done}")


async def drain(run: Kubectl, node: Object) -> None:
    """Cordon, evict, wait until the pods are gone."""
    cordon(run, node, wanted=True)
    call, name = run.call, node["metadata"]["name"]
    pods, remarks = _planned(run, name)
    if errors := [each for each in remarks if each.startswith("cannot")]:
        raise _failed(name, errors)
    if remarks:
        call.complain(f"Warning: {'; '.join(remarks)}")
    limit = given(run.options.get("--timeout") or "0s")
    ends = await asyncio.gather(*(_evict(run, pod, limit) for pod in pods))
    if errors := [end for end in ends if end]:
        listed = _listed(errors)
        call.complain(f'There are pending pods in node "{name}" when an error occurred: {listed}')
        for pod in compress(pods, ends):
            call.complain(f"pod/{pod['metadata']['name']}")
        raise _failed(name, errors)
    call.say(f"node/{name} drained")


def _listed(errors: list[str]) -> str:
    return errors[0] if len(errors) == 1 else f"[{', '.join(errors)}]"


def _failed(node: str, errors: list[str]) -> KubectlError:
    return KubectlError(
        f'error: unable to drain node "{node}" due to error: {_listed(errors)}, continuing '
        f"command...\nThere are pending nodes to be drained:\n {node}\n" + "\n".join(errors)
    )


def _planned(run: Kubectl, node: str) -> tuple[list[Object], list[str]]:
    """The pods to evict, and the refusals and warnings, which name pods by their reason."""
    pods, remarks = [], defaultdict(list)
    for pod in run.store.select("Pod", on=node):
        if MIRROR not in pod["metadata"].get("annotations", {}):
            remark = "" if is_over(pod) else _remark(pod, run.options)
            remarks[remark].append("/".join(key_of(pod)[1:]))
            if not remark.startswith("ignoring"):
                pods.append(pod)
    return pods, [f"{why}: {', '.join(who)}" for why, who in sorted(remarks.items()) if why]


def _remark(pod: Object, options: Options) -> str:
    owner = owner_of(pod)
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


async def _evict(run: Kubectl, pod: Object, limit: float) -> str:
    """Evict and wait; an error, or nothing when the pod is gone."""
    call, (_, namespace, name) = run.call, key_of(pod)
    path = f"/api/v1/namespaces/{namespace}/pods/{name}/eviction"
    body = json.dumps({"deleteOptions": grace(run.options.get("--grace-period"))}).encode()
    what = f'error when evicting pods/"{name}" -n "{namespace}"'
    try:
        async with asyncio.timeout(limit or None):
            while True:
                call.say(f"evicting pod {namespace}/{name}")
                answer = apiserver.answer(call.world, run.host, "POST", path, run.client, body=body)
                if answer.status != 429:
                    break
                call.complain(f"{what} (will retry after 5s): {answer.document['message']}")
                await call.world.timeline.pause(call.world.pace.evict)
            if answer.status >= 400:
                return "" if answer.status == 404 else f"{what}: {answer.document['message']}"
            what = f'error when waiting for pod "{name}" in namespace "{namespace}" to terminate'
            await run.until(pod)
    except TimeoutError:
        return f"{what}: global timeout reached: {shown(limit)}"
    call.say(f"pod/{name} evicted")
    return ""
