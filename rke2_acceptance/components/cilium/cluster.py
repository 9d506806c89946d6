"""Queries for Cilium's pods, its identities, and the agents' probes of each other."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rke2_acceptance.components.cilium.health import AgentHealth, parse_agent_health
from rke2_acceptance.components.pods.system_components import (
    CILIUM_AGENT,
    CILIUM_OPERATOR,
    SYSTEM_NAMESPACE,
)
from rke2_acceptance.inventory.cluster import Label
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Finding
from rke2_acceptance.queries.host import bastion_tools
from rke2_acceptance.queries.json_models import JsonModel
from rke2_acceptance.queries.kube import objects
from rke2_acceptance.queries.kube.model import parse_list_size
from rke2_acceptance.queries.kube.pod_exec import ExecTarget, read_exec_output
from rke2_acceptance.queries.kube.pods import parse_selected_pods
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.requests import HostCommand
from rke2_acceptance.queries.results import excerpt, parse_stdout, require_executed, require_success

if TYPE_CHECKING:
    from rke2_acceptance.queries.kube.model import Reference
    from rke2_acceptance.queries.kube.pod import Pod

_NO_HEALTH_DAEMON: Final = "health.sock: connect: no such file"


class _Ipam(JsonModel, frozen=True):
    status: str = ""


class _Monitor(JsonModel, frozen=True):
    lost: int = 0


class AgentStatus(JsonModel, frozen=True):
    """The parts of an agent's own status in the report of `cilium status` that health reads."""

    ipam: _Ipam = _Ipam()
    node_monitor: _Monitor = _Monitor()


class _EndpointState(JsonModel, frozen=True):
    state: str = ""


class Endpoint(JsonModel, frozen=True):
    """One endpoint of an agent in the report of `cilium status`."""

    status: _EndpointState = _EndpointState()


class CiliumCluster(Observer):
    """Queries about Cilium that `cilium status` does not cover."""

    @query
    def system_pods(self) -> Query[dict[str, Pod]]:
        """Return the pods of kube-system that have not finished, by name."""
        result = yield objects.build_list_request(
            self.cluster, f"/api/v1/namespaces/{SYSTEM_NAMESPACE}/pods"
        )
        pods = objects.parse_response(result, parse_selected_pods).pods
        return {pod.name: pod for pod in pods if not pod.finished}

    @query
    def count_identities(self) -> Query[int]:
        """Return the number of CiliumIdentities. One is fetched, and the API counts the rest."""
        result = yield objects.build_list_request(
            self.cluster, "/apis/cilium.io/v2/ciliumidentities?limit=1"
        )
        return objects.parse_response(result, parse_list_size)

    @query
    def probes(self) -> Query[AgentHealth | None]:
        """Return one agent's last probes of all nodes, or None if health checking is disabled.

        kubectl picks a Ready agent itself, so this needs no earlier query and only one kubelet.
        """
        cluster, limit = self.cluster, self.cluster.limits.kubectl
        command = (
            f"KUBECONFIG={bastion_tools.get_kubeconfig_path(cluster)} "
            f"{bastion_tools.get_tool_path(cluster, 'kubectl')} "
            f"-n {SYSTEM_NAMESPACE} exec daemonset/cilium -c cilium-agent -- cilium-health "
            f"status -o json"
        )
        output = require_executed((yield HostCommand(cluster.admin_host, command, limit)))
        if output.rc and _NO_HEALTH_DAEMON in output.stderr_text:
            return None
        return parse_stdout(require_success(output), parse_agent_health)

    @query
    def probes_of(self, agent: Reference) -> Query[AgentHealth | None]:
        """Return the same for this agent through the API, which needs no tool on any host."""
        target = ExecTarget(agent.namespace, agent.name, "cilium-agent")
        command, limit = ("cilium-health", "status", "-o", "json"), self.cluster.limits.kubectl
        output = read_exec_output((yield target.build_request(*command, timeout=limit)))
        if output.rc and _NO_HEALTH_DAEMON in output.stderr:
            return None
        if output.rc:
            message = f"`cilium-health status` exited with status {output.rc}"
            raise InconclusiveError(Finding(message, details=[excerpt(output.stderr)]))
        return parse_agent_health(output.stdout)


def is_component_pod(component: str, pod: Pod) -> bool:
    """Return whether the pod belongs to that component, as `cilium status` names them."""
    label = (
        CILIUM_OPERATOR.label
        if component == "cilium-operator"
        else Label(CILIUM_AGENT.label.key, component)
    )
    return label in pod.labels
