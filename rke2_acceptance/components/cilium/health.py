"""What health reads about Cilium's agents: their pods, status, identities and lost events."""

from http import HTTPStatus
from typing import Final
from urllib.parse import quote

from rke2_acceptance.cluster.inventory.cluster import Label
from rke2_acceptance.cluster.queries.json_models import JsonModel
from rke2_acceptance.cluster.queries.kube import objects
from rke2_acceptance.cluster.queries.kube.model import parse_list_size
from rke2_acceptance.cluster.queries.kube.pods import parse_selected_pods
from rke2_acceptance.cluster.queries.query import Observer, Query, query
from rke2_acceptance.cluster.queries.requests import HttpResponse, KubeGet
from rke2_acceptance.components.cilium.agents import AGENT_CONTAINER
from rke2_acceptance.components.pods.system_components import (
    CILIUM_AGENT,
    CILIUM_OPERATOR,
    SYSTEM_NAMESPACE,
)
lazy from rke2_acceptance.cluster.queries.kube.pods import Pod
lazy from rke2_acceptance.components.cilium.agents import Agent

QUEUE_IS_FULL: Final = "hubble events queue is full"
_LOG_WINDOW: Final = "sinceSeconds=86400&tailLines=1000"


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
    def count_queue_overflows(self, agent: Agent) -> Query[int]:
        """Return how often the end of the agent's log says that Hubble's queue dropped events.

        Only Hubble's optional metrics count those events. The agent logs them at most every 30 s.
        """
        path = f"/api/v1/namespaces/{agent.namespace}/pods/{quote(agent.pod, safe='')}/log"
        result = yield KubeGet(
            f"{path}?container={AGENT_CONTAINER}&{_LOG_WINDOW}",
            self.cluster.limits.kubectl,
            is_log=True,
        )
        if isinstance(result, HttpResponse) and result.status == HTTPStatus.BAD_REQUEST:
            # The container has not started yet, so it has lost nothing.
            return 0
        return objects.parse_response(result, lambda text: text.count(QUEUE_IS_FULL))


def is_component_pod(component: str, pod: Pod) -> bool:
    """Return whether the pod belongs to that component, as `cilium status` names them."""
    label = (
        CILIUM_OPERATOR.label
        if component == "cilium-operator"
        else Label(CILIUM_AGENT.label.key, component)
    )
    return label in pod.labels
