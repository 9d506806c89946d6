"""Queries for Cilium's pods, its identities, and the agents' probes of each other."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from rke2_acceptance.asking.answers import ran, succeeded, understood
from rke2_acceptance.asking.host import clis
from rke2_acceptance.asking.kube import objects
from rke2_acceptance.asking.kube.pods import parse_selected
from rke2_acceptance.asking.question import Asking, Observer, question
from rke2_acceptance.asking.requests import HostCommand
from rke2_acceptance.asking.rows import Row, json_of
from rke2_acceptance.inventory.cluster import Label
from rke2_acceptance.subjects.cilium.health import Health, parse_health
from rke2_acceptance.subjects.pods.components import AGENT, NAMESPACE, OPERATOR

if TYPE_CHECKING:
    from rke2_acceptance.asking.kube.pod import Pod

_NO_HEALTH_DAEMON: Final = "health.sock: connect: no such file"


class _Rest(Row, frozen=True):
    remaining_item_count: int = 0


class _Page(Row, frozen=True):
    items: list[Any] | None
    metadata: _Rest = _Rest()


class _Ipam(Row, frozen=True):
    status: str = ""


class _Monitor(Row, frozen=True):
    lost: int = 0


class AgentStatus(Row, frozen=True):
    """The parts of an agent's own status in the report of `cilium status` that health reads."""

    ipam: _Ipam = _Ipam()
    node_monitor: _Monitor = _Monitor()


class _EndpointState(Row, frozen=True):
    state: str = ""


class Endpoint(Row, frozen=True):
    """One endpoint of an agent in the report of `cilium status`."""

    status: _EndpointState = _EndpointState()


class CiliumCluster(Observer):
    """What health needs to know about Cilium beyond `cilium status`."""

    @question
    def system_pods(self) -> Asking[dict[str, Pod]]:
        """Return the pods of kube-system that have not finished, by name."""
        answer = yield objects.listing(self.cluster, f"/api/v1/namespaces/{NAMESPACE}/pods")
        pods = objects.got(answer, parse_selected).pods
        return {pod.name: pod for pod in pods if not pod.finished}

    @question
    def count_identities(self) -> Asking[int]:
        """Return the number of CiliumIdentities. One is fetched, and the API counts the rest."""
        answer = yield objects.listing(self.cluster, "/apis/cilium.io/v2/ciliumidentities?limit=1")
        page = objects.got(answer, json_of(_Page))
        return len(page.items or ()) + page.metadata.remaining_item_count

    @question
    def probes(self) -> Asking[Health | None]:
        """Return one agent's last probes of all nodes, or None if health checking is disabled.

        kubectl picks a Ready agent itself, so this needs no earlier query and only one kubelet.
        """
        cluster, limit = self.cluster, self.cluster.limits.kubectl
        command = (
            f"KUBECONFIG={clis.kubeconfig(cluster)} {clis.tool(cluster, 'kubectl')} "
            f"-n {NAMESPACE} exec daemonset/cilium -c cilium-agent -- cilium-health status -o json"
        )
        output = ran((yield HostCommand(cluster.bastion.name, command, limit)))
        if output.rc and _NO_HEALTH_DAEMON in output.complaint:
            return None
        return understood(succeeded(output), parse_health)


def is_pod_of(component: str, pod: Pod) -> bool:
    """Return whether the pod belongs to that component, as `cilium status` names them."""
    label = OPERATOR.label if component == "cilium-operator" else Label(AGENT.label.key, component)
    return label in pod.labels
