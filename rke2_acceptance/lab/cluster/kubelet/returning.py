"""A node whose machine has booted: its kubelet says so, starts its pods again, and is Ready."""

from rke2_acceptance.lab.api.objects import Object, is_going, key_of
from rke2_acceptance.lab.cluster import nodes
from rke2_acceptance.lab.cluster.census import is_over
from rke2_acceptance.lab.cluster.kubelet import kubelets, podstatus
from rke2_acceptance.lab.cluster.work import soon
from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.model.trouble import Reboot
from rke2_acceptance.lab.model.world import World


def begin(world: World, host: Host) -> None:
    """Say that the machine has booted, if it has; without a CNI nothing comes back."""
    store, name = world.objects, host.name
    node, trouble = store.get("Node", "", name), world.trouble.reboot.get(name)
    if node is None or node["status"]["nodeInfo"]["bootID"] == host.boot_id:
        return
    node["status"]["nodeInfo"]["bootID"] = host.boot_id
    if trouble is Reboot.LABEL_LOST:
        node["metadata"]["labels"].pop("wetopi.io/role", None)
    store.put(node)
    if not world.phase.reached(Phase.E):
        return
    if trouble is not Reboot.UNNOTICED:
        world.controllers.returning.add(name)
        nodes.await_agent(world, name)
    for pod in _pods(world, name):
        podstatus.rebooted(pod, world.now())
        store.put(pod)
    soon(world, world.pace.cni, _finish, name)


def _pods(world: World, name: str) -> list[Object]:
    pods = world.objects.select("Pod", on=name)
    return [pod for pod in pods if podstatus.of(pod) and not is_over(pod) and not is_going(pod)]


def _finish(world: World, name: str) -> None:
    world.controllers.returning.discard(name)
    trouble, flap = world.trouble.reboot.get(name), world.pace.flap
    if not world.hosts[name].posts or trouble is Reboot.NOT_READY:
        return
    if trouble is Reboot.TAINT_STAYS:
        world.trouble.clinging_taints.add(name)
    if trouble is Reboot.AGENT_DOWN:
        nodes.ready(world, world.objects, name)
    else:
        nodes.arrive(world, name)
    agents = set(map(key_of, nodes.agents(world.objects, name)))
    for pod in _pods(world, name):
        if key_of(pod) not in agents and not world.trouble.crashes(pod):
            kubelets.launch(world, pod)
    if trouble is Reboot.FLAPS and name not in world.trouble.flapping:
        soon(world, flap, nodes.flap, name, flap, flap)
