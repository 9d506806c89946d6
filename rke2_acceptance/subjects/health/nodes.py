"""H11 to H16 and H24: the machines, and what Kubernetes says of them."""

from __future__ import annotations

import re
import shlex
from functools import partial
from typing import TYPE_CHECKING, Final

from rke2_acceptance.asking.answers import Unknown, ran
from rke2_acceptance.asking.findings import Finding
from rke2_acceptance.asking.host import clocks
from rke2_acceptance.asking.host.units import Units, look_at
from rke2_acceptance.asking.kube.nodes import Nodes
from rke2_acceptance.asking.requests import HostCommand
from rke2_acceptance.subjects.etcd.status import EtcdStatus, of_the_pinned_version
from rke2_acceptance.subjects.health import questions as ask
from rke2_acceptance.subjects.health.look import Found, Look, Remark, at, describe, named
from rke2_acceptance.subjects.nodes.node_heartbeat import NodeHeartbeat
from rke2_acceptance.subjects.nodes.readiness import ready, registered_exactly
from rke2_acceptance.subjects.nodes.registration import registered_as_planned
from rke2_acceptance.subjects.nodes.units import running
from rke2_acceptance.subjects.pods.rollouts import Rollouts, rolled_out
from rke2_acceptance.subjects.vip.design import as_designed
from rke2_acceptance.subjects.vip.keepalived import Keepalived
from rke2_acceptance.subjects.vip.vip import Vip, held_by_the_best, on_no_worker

if TYPE_CHECKING:
    from rke2_acceptance.inventory.cluster import Node

_FREE: Final = 0.1
"""The kubelet evicts at 5 % of the disk; for inodes and memory RKE2 gives it no threshold."""
_RESTARTS: Final = 2
_STATIC: Final = ("kube-apiserver", "kube-controller-manager", "kube-scheduler", "kube-proxy")


def disks(look: Look, node: Node) -> Found:
    """Bytes and inodes under RKE2, the kubelet and the logs."""
    request = HostCommand(node.name, ask.DISKS, look.cluster.limits.command)
    output = ran(look.answer(request))
    elsewhere = output.complaint.strip() == "df: /var/lib/kubelet: No such file or directory"
    if elsewhere:
        yield Remark("the kubelet's folder is elsewhere, and not measured", where=node.name)
    _, rancher, *kubelet, logs = (
        output.text if elsewhere else look.text(node, ask.DISKS)
    ).splitlines()
    for row in (rancher, *kubelet, logs):
        target, size, free, inodes, free_inodes = row.strip().rsplit(maxsplit=4)
        du = f"on {node.name}: sudo du {shlex.quote(target)} -x -d2"
        yield from _scarce(node, f"the disk under {target}", size, free, f"{du} -h")
        if inodes not in {"0", "-"}:
            yield from _scarce(
                node, f"the inodes of {target}", inodes, free_inodes, f"{du} --inodes"
            )


def memory(look: Look, node: Node) -> Found:
    """What the kernel could still give."""
    told = dict(re.findall(r"Mem(\w+): +(\d+)", look.text(node, ask.MEMORY)))
    yield from _scarce(node, "the memory", told["Total"], told["Available"], "kubectl top pods -A")


def _scarce(node: Node, what: str, whole: str, free: str, then: str) -> Found:
    if (share := int(free) / int(whole)) < _FREE:
        said = f"{int(100 * share)} % of {what} free"
        yield Finding(said, right="must be 10 %", where=node.name, look=then)


def clock(look: Look, node: Node) -> Found:
    """By its own word, and against ours."""
    request = clocks.ask(look.cluster, node.name)
    skew = clocks.ahead(look.answer(request))
    if skew.beyond(look.cluster.limits.clock_skew):
        said = f"its clock is {skew.ahead:+.0f} s off"
        yield Finding(said, where=node.name, look=f"here and on {node.name}: date")
    if not {"yes": True, "no": False}[look.text(node, ask.SYNCHRONIZED).strip()]:
        said = "its clock is not synchronized"
        yield Finding(said, where=node.name, look=f"on {node.name}: timedatectl")


def units(look: Look, node: Node) -> Found:
    """RKE2's, and keepalived where there is one."""
    seen = Units(look.cluster, look.asker)
    for unit in (seen.rke2(node), *([seen.keepalived(node)] if node.vip_priority else [])):
        yield from look.as_a_gate(node.name, partial(running, unit, node.name))
        if unit.restarts is None:
            yield Unknown(Finding(f"systemd tells no NRestarts of {unit.name}", where=node.name))
        elif (grown := look.grown(f"{node.name} {unit.name}", unit.restarts)) > _RESTARTS:
            said = f"{unit.name} was restarted {grown} times in 24 hours"
            yield Finding(said, where=node.name, look=look_at(node.name, unit.name))


def oom_kills(look: Look, node: Node) -> Found:
    """The kernel does not say whose they were: a remark."""
    _, count = look.text(node, ask.OOM_KILLS).split()
    if grown := look.grown(node.name, int(count)):
        said = f"OOM kills in 24 hours: {grown}"
        yield Remark(said, where=node.name, look=f"on {node.name}: journalctl -k -g oom")


def versions(look: Look) -> Found:
    """Kubelets, static pods, etcd and the two DaemonSets."""
    cluster, asker = look.cluster, look.asker
    nodes, rollouts = Nodes(cluster, asker).listed(), Rollouts(cluster, asker)
    yield from look.as_a_gate("nodes", lambda: registered_as_planned(nodes, cluster.nodes, cluster))
    yield from look.as_a_gate("cilium", lambda: rolled_out(rollouts.cilium(), cluster))
    yield from look.as_a_gate("ceph-csi-rbd", lambda: rolled_out(rollouts.csi(), cluster))
    yield from look.as_a_gate(
        "etcd", lambda: of_the_pinned_version(EtcdStatus(cluster, asker).everywhere(), cluster)
    )
    kubelets = {each.name: each.kubelet for each in nodes.nodes}
    if len(differing := sorted(set(kubelets.values()))) > 1:
        said = f"kubelets of {' and '.join(differing)}"
        yield Finding(said, where="nodes", look="finish the upgrade")
    for pod in look.items("pods"):
        if at(pod, "metadata.labels.component") in _STATIC and named(pod).startswith(
            "kube-system/"
        ):
            wanted = kubelets.get(at(pod, "spec.nodeName"), "").partition("+")[0]
            for runs in re.findall(r":(v\d+\.\d+\.\d+)", pod["spec"]["containers"][0]["image"]):
                if wanted and runs != wanted:
                    said = f"runs {runs} under kubelet {wanted}"
                    yield Finding(said, where=named(pod), look="restart RKE2 there")


def conditions(look: Look) -> Found:
    """Ready as for D2.nodes, under no pressure, and not left cordoned."""
    cluster = look.cluster
    seen = NodeHeartbeat(cluster, look.asker).of_all()
    yield from look.as_a_gate("nodes", lambda: registered_exactly(seen.registered, cluster))
    yield from look.as_a_gate("nodes", lambda: ready(seen.signs, cluster.limits))
    for node in Nodes(cluster, look.asker).listed().nodes:
        if node.unschedulable:
            then = f"ask who did it, then: kubectl uncordon {shlex.quote(node.name)}"
            yield Finding("cordoned", where=node.name, look=then)
        for each in node.conditions:
            if each.type.endswith("Pressure") and each.status == "True":
                yield Finding(each.type, where=node.name, look=describe("node", node.name))


def vip(look: Look) -> Found:
    """As C.3 and B.7, at one look."""
    cluster, seen = look.cluster, Vip(look.cluster, look.asker)
    workers = seen.on_workers()
    yield from look.as_a_gate("VIP", lambda: held_by_the_best(seen.holding(), cluster))
    yield from look.as_a_gate("VIP", lambda: on_no_worker(workers))
    yield from (each for each in workers.values() if isinstance(each, Unknown))
    yield from look.as_a_gate(
        "VIP", lambda: as_designed(Keepalived(cluster, look.asker).configuration(), cluster)
    )
