"""The kubelets: a pod that is bound to a node runs there, ends, and goes when it is deleted."""

import asyncio
from collections.abc import Callable
from functools import partial
from ipaddress import IPv4Network

from rke2_acceptance.lab.api import writes
from rke2_acceptance.lab.api.admission import LINGERS
from rke2_acceptance.lab.api.kinds import stamp
from rke2_acceptance.lab.api.objects import Object, Store, is_going, key_of, merged
from rke2_acceptance.lab.api.selectors import dig
from rke2_acceptance.lab.cluster import events
from rke2_acceptance.lab.cluster.kubelet import containers, podstatus
from rke2_acceptance.lab.cluster.kubelet.images import image_of
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.model.world import World
from rke2_acceptance.lab.shell.interpreter import Shell
from rke2_acceptance.lab.shell.streams import Journal, Stdin, Streams
from rke2_acceptance.lab.subjects.ceph import volumes
from rke2_acceptance.lab.subjects.cilium import networks
from rke2_acceptance.lab.subjects.pods.in_container import NotStartedError, run_in_pod
from rke2_acceptance.lab.subjects.pods.objects import MIRROR

_GRACE = 30
_NO_CNI = (
    "Failed to create pod sandbox: rpc error: code = Unknown desc = failed to setup network for "
    'sandbox: plugin type="cilium-cni" failed (add): unable to connect to Cilium agent'
)


def notice(world: World, pod: Object) -> None:
    """Act on a pod of a node that was made, bound, changed or deleted."""
    status, pace = pod.get("status", {}), world.pace
    if is_going(pod):
        grace = pod["metadata"].get("deletionGracePeriodSeconds", _GRACE)
        stubborn = any(containers.entry(pod, each["name"]) for each in pod["spec"]["containers"])
        _later(world, pod, pace.stubborn * grace / _GRACE if stubborn else pace.terminate, _end)
    elif status.get("phase", "Pending") == "Pending" and "containerStatuses" not in status:
        _later(world, pod, 0.0, _accept)


def forget(world: World, pod: Object) -> None:
    """The pod's object is gone; a static pod that still runs gets a new one."""

    def mirror() -> None:
        host = world.hosts.get(pod["spec"].get("nodeName", ""))
        if host and host.posts and pod["spec"]["containers"][0]["name"] in host.processes:
            fresh: Object = {"deletionTimestamp": None, "deletionGracePeriodSeconds": None}
            fresh["uid"] = world.seed.uuid("mirror", world.next_serial())
            fresh["creationTimestamp"] = stamp(world.now())
            world.objects.put(merged(pod, {"metadata": fresh}))

    world.containers.forget(pod["metadata"]["uid"])
    if MIRROR in pod["metadata"].get("annotations", {}):
        world.cluster.work.soon(world, world.pace.replace, ("mirror", *key_of(pod)), mirror)


def connected(world: World, node: str) -> None:
    """The node has its pod network: what could not start without it may."""
    for pod in world.cluster.census.pods(node):
        if {dig(each, "state.waiting.reason") for each in podstatus.of(pod)} == {podstatus.WAITING}:
            _later(world, pod, 0.0, _pull)


def launch(world: World, pod: Object) -> None:
    """Run its containers in a sandbox with an address of its own, if the node has a network."""
    node = pod["spec"]["nodeName"]
    if not pod["spec"].get("hostNetwork"):
        if not (cidr := _network_of(world, node)):
            return
        podstatus.addressed(pod, _free_address(world, node, IPv4Network(cidr)))
    podstatus.running(pod, world.now())
    world.objects.put(pod)
    if networks.on_pod_network(pod) and world.phase.reached(Phase.E):
        address = world.hosts[node].machine.address
        world.objects.put(networks.cilium_endpoint(world.seed, pod, address, world.now()))
    for status in podstatus.of(pod):
        if containers.entry(pod, status["name"]):
            _start(world, pod, status["name"])


def _network_of(world: World, node: str) -> str:
    cidrs = dig(world.objects.peek("CiliumNode", "", node), "spec.ipam.podCIDRs")
    return str(cidrs[0]) if cidrs and world.phase.reached(Phase.E) else ""


def _free_address(world: World, node: str, network: IPv4Network) -> str:
    taken = {pod["status"].get("podIP") for pod in world.cluster.census.pods(node)}
    # The agent's own ones are below; addresses are not used again at once.
    size = network.num_addresses - 130
    for step in range(size):
        if (address := str(network[128 + (world.objects.version + step) % size])) not in taken:
            return address
    raise ValueError(f"no address left in {network}")


def _later(world: World, pod: Object, wait: float, step: Callable[..., None], *more: str) -> None:
    """Do the step after a while, if the pod is still the same, once its kubelet can talk."""

    def fire() -> None:
        found = world.objects.current(pod)
        host = world.hosts.get(found["spec"]["nodeName"]) if found else None
        if host and host.posts:
            step(world, found, *more)
        elif host:
            world.cluster.held[host.name].append(partial(_later, world, pod, 0.0, step, *more))

    world.cluster.work.soon(world, wait, (step, pod["metadata"]["uid"], *more), fire)


def _tell(world: World, pod: Object, reason: str, message: str) -> None:
    source = f"kubelet, {pod['spec']['nodeName']}"
    events.record(world, world.objects, pod, reason, message, source=source)


def _accept(world: World, pod: Object) -> None:
    podstatus.accepted(pod, world.hosts[pod["spec"]["nodeName"]].machine.address, world.now())
    world.objects.put(pod)
    _later(world, pod, world.pace.pull, _pull)


def _pull(world: World, pod: Object) -> None:
    for image in (each["image"] for each in pod["spec"]["containers"]):
        known = image in world.cluster.images or image_of(image)
        if not known or any(part in image for part in world.trouble.unpullable):
            _pull_failed(world, pod, image)
            return
    if pod["spec"].get("hostNetwork") or _network_of(world, pod["spec"]["nodeName"]):
        _later(world, pod, world.pace.container, _run)
    else:
        _tell(world, pod, "FailedCreatePodSandBox", _NO_CNI)


def _pull_failed(world: World, pod: Object, image: str) -> None:
    if dig(podstatus.of(pod)[0], "state.waiting.reason") == podstatus.WAITING:
        why = (
            f'rpc error: code = NotFound desc = failed to pull and unpack image "{image}": '
            f'failed to resolve reference "{image}": {image}: not found'
        )
        podstatus.waiting(pod, "ErrImagePull", why, world.now())
        _tell(world, pod, "Failed", f'Failed to pull image "{image}": {why}')
        _later(world, pod, world.pace.backoff, _pull)
    else:
        why = f'Back-off pulling image "{image}"'
        podstatus.waiting(pod, "ImagePullBackOff", why, world.now())
        _tell(world, pod, "BackOff", why)
    world.objects.put(pod)


def _run(world: World, pod: Object) -> None:
    if pod["status"].get("phase") != "Pending":
        return  # The machine has restarted meanwhile, and all its pods with it.
    if world.trouble.crashes(pod):
        podstatus.crashing(pod, world.now())
        world.objects.put(pod)
        return
    reason, why = volumes.why_not_mounted(world, world.objects, pod)
    if why and reason:
        _tell(world, pod, reason, why)
    if why:
        _later(world, pod, world.pace.backoff, _run)
    else:
        launch(world, pod)


def _start(world: World, pod: Object, name: str) -> None:
    """Run the container's own process in the background."""

    def ended(task: asyncio.Task[int]) -> None:
        if not task.cancelled() and (found := world.objects.current(pod)):
            status = podstatus.exited(found, name, task.result(), world.now())
            if "waiting" in status["state"]:
                wait = world.pace.backoff * 2 ** min(status["restartCount"], 5)
                _later(world, found, wait, _restart, name)
            world.objects.put(found)

    container = world.containers.of(world, pod, name)
    volumes.mount(world, world.objects, pod, container)
    container.former, container.log = container.log, bytearray()
    container.task = world.timeline.run(_process(world, pod, name, container.log))
    container.task.add_done_callback(ended)


async def _process(world: World, pod: Object, name: str, log: bytearray) -> int:
    node, argv = world.hosts[pod["spec"]["nodeName"]], list(containers.entry(pod, name))
    shell = Shell(world, node, "root", {}, Journal())
    try:
        rc = await run_in_pod(shell, Streams(Stdin(), log, log), pod, name, argv)
    except NotStartedError as error:
        log += f"{error}\n".encode()
        rc = podstatus.NOT_STARTED
    if shell.journal.mysteries and world.log is not None:
        line = f"container {pod['metadata']['name']}: {' '.join(argv)}"
        world.log.write(node.name, line, rc, shell.journal.mysteries)
    return rc


def _restart(world: World, pod: Object, name: str) -> None:
    podstatus.again(pod, name, world.now())
    world.objects.put(pod)
    _start(world, pod, name)


def _end(world: World, pod: Object) -> None:
    if any(pods.include(pod) for pods in world.trouble.lasting):
        return
    volumes.unmount(world, world.objects, pod)
    world.containers.forget(pod["metadata"]["uid"])
    if pod["metadata"].get("finalizers"):
        world.cluster.ended.add(pod["metadata"]["uid"])
    else:
        writes.finish(world, world.objects, pod)


def _stays(world: World, _store: Store, pod: Object) -> bool:
    """Its kubelet has to end it first, unless it has none or nobody wants to wait."""
    metadata = pod["metadata"]
    done = metadata["uid"] in world.cluster.ended or metadata.get("deletionGracePeriodSeconds") == 0
    return world.timeline.runs and not done and pod["spec"].get("nodeName") in world.hosts


LINGERS["Pod"] = _stays
