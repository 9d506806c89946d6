"""H11 to H16 and H24: the machines, and what Kubernetes says of them."""

from __future__ import annotations

import re
import shlex
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from rke2_acceptance.asking.answers import Unknown, ran, succeeded
from rke2_acceptance.asking.findings import Finding
from rke2_acceptance.asking.host import clocks
from rke2_acceptance.asking.host.units import Units, look_at
from rke2_acceptance.asking.kube.nodes import Nodes
from rke2_acceptance.asking.question import Asking, Observer, question
from rke2_acceptance.asking.rows import Row
from rke2_acceptance.subjects.etcd.status import EtcdStatus, of_the_pinned_version
from rke2_acceptance.subjects.health.look import Found, Look, Remark
from rke2_acceptance.subjects.health.objects import Item, Listed, Named
from rke2_acceptance.subjects.nodes.node_heartbeat import NodeHeartbeat
from rke2_acceptance.subjects.nodes.readiness import ready, registered_exactly
from rke2_acceptance.subjects.nodes.registration import registered_as_planned
from rke2_acceptance.subjects.nodes.units import running
from rke2_acceptance.subjects.pods.rollouts import Rollouts, rolled_out
from rke2_acceptance.subjects.vip.design import as_designed
from rke2_acceptance.subjects.vip.keepalived import Keepalived
from rke2_acceptance.subjects.vip.vip import Vip, held_by_the_best, on_no_worker

if TYPE_CHECKING:
    from rke2_acceptance.asking.clock import Skew
    from rke2_acceptance.inventory.cluster import Node

_FREE: Final = 0.1
"""The kubelet evicts at 5 % of the disk; for inodes and memory RKE2 gives it no threshold."""
_RESTARTS: Final = 2
_STATIC: Final = ("kube-apiserver", "kube-controller-manager", "kube-scheduler", "kube-proxy")
_DISKS: Final = (
    "sudo -n df -B1 --output=target,size,avail,itotal,iavail "
    "/var/lib/rancher /var/lib/kubelet /var/log"
)


class _Spec(Row, frozen=True):
    node_name: str = ""
    containers: tuple[dict[str, Any], ...] = ()


class _Pod(Item, frozen=True):
    spec: _Spec = _Spec()


class Machines(Observer):
    """What a node's own system tells."""

    @question
    def disks(self, node: Node) -> Asking[tuple[list[str], bool]]:
        """The rows of `df`, and whether the kubelet's folder is elsewhere."""
        output = ran((yield self.command_on(node.name, _DISKS)))
        elsewhere = output.complaint.strip() == "df: /var/lib/kubelet: No such file or directory"
        _, rancher, *kubelet, logs = (output if elsewhere else succeeded(output)).text.splitlines()
        return [rancher, *kubelet, logs], elsewhere

    @question
    def memory(self, node: Node) -> Asking[dict[str, str]]:
        """Kilobytes by `Total` and `Available`."""
        answer = yield self.command_on(node.name, "grep ^Mem /proc/meminfo")
        return dict(re.findall(r"Mem(\w+): +(\d+)", succeeded(answer).text))

    @question
    def oom_kills(self, node: Node) -> Asking[int]:
        """Since it booted."""
        answer = yield self.command_on(node.name, "grep oom_kill /proc/vmstat")
        _, count = succeeded(answer).text.split()
        return int(count)

    @question
    def synchronized(self, node: Node) -> Asking[bool]:
        """Whether it takes its clock to be."""
        answer = yield self.command_on(node.name, "timedatectl show -p NTPSynchronized --value")
        return {"yes": True, "no": False}[succeeded(answer).text.strip()]

    @question
    def skew(self, node: Node) -> Asking[Skew]:
        """Its clock against ours."""
        return clocks.ahead((yield clocks.ask(self.cluster, node.name)))


def disks(look: Look, node: Node) -> Found:
    """Bytes and inodes under RKE2, the kubelet and the logs."""
    rows, elsewhere = look.beside(Machines).disks(node)
    if elsewhere:
        yield Remark("the kubelet's folder is elsewhere, and not measured", where=node.name)
    for row in rows:
        target, size, free, inodes, free_inodes = row.strip().rsplit(maxsplit=4)
        du = f"on {node.name}: sudo du {shlex.quote(target)} -x -d2"
        yield from _scarce(node, f"the disk under {target}", size, free, f"{du} -h")
        if inodes not in {"0", "-"}:
            yield from _scarce(
                node, f"the inodes of {target}", inodes, free_inodes, f"{du} --inodes"
            )


def memory(look: Look, node: Node) -> Found:
    """What the kernel could still give."""
    told = look.beside(Machines).memory(node)
    yield from _scarce(node, "the memory", told["Total"], told["Available"], "kubectl top pods -A")


def _scarce(node: Node, what: str, whole: str, free: str, then: str) -> Found:
    if (share := int(free) / int(whole)) < _FREE:
        said = f"{int(100 * share)} % of {what} free"
        yield Finding(said, right="must be at least 10 %", where=node.name, look=then)


def clock(look: Look, node: Node) -> Found:
    """By its own word, and against ours."""
    skew = look.beside(Machines).skew(node)
    if skew.beyond(look.cluster.limits.clock_skew):
        said = f"its clock is {skew.ahead:+.0f} s off"
        yield Finding(said, where=node.name, look=f"here and on {node.name}: date")
    if not look.beside(Machines).synchronized(node):
        said = "its clock is not synchronized"
        yield Finding(said, where=node.name, look=f"on {node.name}: timedatectl")


def units(look: Look, node: Node) -> Found:
    """RKE2's, and keepalived where there is one."""
    seen = look.beside(Units)
    for unit in (seen.rke2(node), *([seen.keepalived(node)] if node.vip_priority else [])):
        yield from look.as_a_gate(node.name, partial(running, unit, node.name))
        finding = partial(Finding, where=node.name, look=look_at(node.name, unit.name))
        if unit.restarts is None:
            yield Unknown(finding(f"systemd tells no NRestarts of {unit.name}"))
        elif (grown := look.grown(f"{node.name} {unit.name}", unit.restarts)) > _RESTARTS:
            yield finding(f"systemd restarted {unit.name} {grown} times in 24 hours")


def oom_kills(look: Look, node: Node) -> Found:
    """The kernel does not say whose they were: a remark."""
    if grown := look.grown(node.name, look.beside(Machines).oom_kills(node)):
        said = f"OOM kills in 24 hours: {grown}"
        yield Remark(said, where=node.name, look=f"on {node.name}: journalctl -k -g oom")


def versions(look: Look) -> Found:
    """Kubelets, static pods, etcd and the two DaemonSets."""
    cluster, etcd = look.cluster, look.beside(EtcdStatus).everywhere
    nodes, rollouts = look.beside(Nodes).listed(), look.beside(Rollouts)
    yield from look.as_a_gate("nodes", lambda: registered_as_planned(nodes, cluster.nodes, cluster))
    yield from look.as_a_gate("cilium", lambda: rolled_out(rollouts.cilium(), cluster))
    yield from look.as_a_gate("ceph-csi-rbd", lambda: rolled_out(rollouts.csi(), cluster))
    yield from look.as_a_gate("etcd", lambda: of_the_pinned_version(etcd(), cluster))
    kubelets = {each.name: each.kubelet for each in nodes.nodes}
    if len(differing := sorted(set(kubelets.values()))) > 1:
        said = f"kubelets run {' and '.join(differing)}"
        yield Finding(said, where="nodes", look="finish the upgrade: kubectl get nodes")
    for pod in look.items(Listed.PODS, _Pod):
        about, node = pod.metadata, pod.spec.node_name
        if about.labels.get("component") in _STATIC and about.namespace == "kube-system":
            wanted = kubelets.get(node, "").partition("+")[0]
            for runs in re.findall(r":(v\d+\.\d+\.\d+)", pod.spec.containers[0]["image"]):
                if wanted and runs != wanted:
                    said = f"runs {runs} under kubelet {wanted}"
                    yield Finding(said, where=str(about), look=f"restart RKE2 on {node}")


def conditions(look: Look) -> Found:
    """Ready as for D2.nodes, under no pressure, and not left cordoned."""
    cluster = look.cluster
    seen = look.beside(NodeHeartbeat).of_all()
    yield from look.as_a_gate("nodes", lambda: registered_exactly(seen.registered, cluster))
    yield from look.as_a_gate("nodes", lambda: ready(seen.signs, cluster.limits))
    for node in look.beside(Nodes).listed().nodes:
        if node.unschedulable:
            then = f"ask who did it, then: kubectl uncordon {shlex.quote(node.name)}"
            yield Finding(f"{node.name} is cordoned", where=node.name, look=then)
        for each in node.conditions:
            if each.type.endswith("Pressure") and each.status == "True":
                then = Named(node.name).kubectl("describe", "node")
                yield Finding(f"{node.name} is under {each.type}", where=node.name, look=then)


def vip(look: Look) -> Found:
    """As C.3 and B.7, at one look."""
    cluster, seen = look.cluster, look.beside(Vip)
    workers = seen.on_workers()
    yield from look.as_a_gate("VIP", lambda: held_by_the_best(seen.holding(), cluster))
    yield from look.as_a_gate("VIP", lambda: on_no_worker(workers))
    yield from (each for each in workers.values() if isinstance(each, Unknown))
    yield from look.as_a_gate(
        "VIP", lambda: as_designed(look.beside(Keepalived).configuration(), cluster)
    )
