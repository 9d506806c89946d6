"""Queries of Cilium's agents: their pods, their identities, and their probes of each other.

A health endpoint is on its node's pod network, so a reply from it has passed through the VXLAN
tunnel. A reply from the node's own address has not.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from datetime import datetime
from typing import Final

from rke2_acceptance.cluster.inventory.cluster import Label
from rke2_acceptance.cluster.queries import commands, json_models
from rke2_acceptance.cluster.queries.findings import Diagnose, Finding, name_causes
from rke2_acceptance.cluster.queries.json_models import JsonModel, as_json, convert_json
from rke2_acceptance.cluster.queries.kube import objects
from rke2_acceptance.cluster.queries.kube.model import parse_list_size
from rke2_acceptance.cluster.queries.kube.pod_exec import ExecTarget, read_exec_output
from rke2_acceptance.cluster.queries.kube.pods import parse_selected_pods
from rke2_acceptance.cluster.queries.query import Observer, Query, query
from rke2_acceptance.cluster.queries.requests import HostCommand
from rke2_acceptance.cluster.queries.results import (
    ParseError,
    excerpt,
    parse_stdout,
    require_executed,
    require_success,
    require_unique,
)
from rke2_acceptance.cluster.queries.subjects import Kind, Subject
from rke2_acceptance.common.findings.causes import Cause
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.messages.times import parse_time
from rke2_acceptance.components.cilium.agents import SHOW_CILIUM_CONFIG
from rke2_acceptance.components.pods.system_components import (
    CILIUM_AGENT,
    CILIUM_OPERATOR,
    SYSTEM_NAMESPACE,
)
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.cluster.queries.kube.model import Reference
lazy from rke2_acceptance.cluster.queries.kube.pods import Pod

AGENT_CAUSES: Final = (Cause.CILIUM_AGENT.on(), "E.3 {node}")
_PROBE_PROTOCOLS: Final = ("icmp", "http")
_ZERO_TIME_PREFIX: Final = "0001-"

_NO_HEALTH_DAEMON: Final = "health.sock: connect: no such file"


def query_agent_health(
    cluster: Cluster, node: str, agent_pods: Sequence[str]
) -> Query[AgentHealth]:
    """Return the health report of the node's agent.

    `agent_pods` names the agent pods that run on the node. There must be exactly one.
    """
    if len(agent_pods) != 1:
        message = f"{node} has {len(agent_pods)} running Cilium agents"
        raise InconclusiveError(
            Finding(
                message,
                where=node,
                expected="expected 1",
                hint=CILIUM_AGENT.hint,
                symptom_of=AGENT_CAUSES,
                may_be_effect=True,
                subjects=[Subject(Kind.NETWORK, node)],
            )
        )
    agent, timeout = (
        ExecTarget(SYSTEM_NAMESPACE, agent_pods[0], "cilium-agent"),
        cluster.limits.kubectl,
    )
    result = yield agent.build_request("cilium-health", "status", "-o", "json", timeout=timeout)
    with name_causes(*(cause.format(node=node) for cause in AGENT_CAUSES)):
        output = read_exec_output(result)
    problem, details = f"exited with status {output.rc}", [excerpt(output.stderr or output.stdout)]
    if output.rc == 0:
        try:
            return parse_agent_health(output.stdout)
        except ParseError as error:
            problem, details = (
                "printed output that cannot be parsed",
                [str(error), f"output: {excerpt(output.stdout)}"],
            )
    hint = f"{SHOW_CILIUM_CONFIG} | grep enable-health-checking"
    raise InconclusiveError(
        Finding(
            f"`cilium-health status` {problem}", where=node, details=details, hint=Diagnose(hint)
        )
    )


@dataclass(frozen=True, slots=True)
class EndpointProbe:
    """The results of an agent's latest probes of one node's health endpoint.

    Attributes:
        address: The endpoint's address. It is empty if endpoint health checking is off.
        failed: Each protocol (`icmp`, `http`) whose probe failed, with the error.
        pending: The protocols that have not been probed yet or are not reported.
        probed_at: The time of the older probe by the agent's clock, or None if one has not run.
    """

    address: str
    failed: tuple[tuple[str, str], ...] = ()
    pending: tuple[str, ...] = ()
    probed_at: datetime | None = None

    @property
    def has_working_protocol(self) -> bool:
        """Return whether one of the two probes has succeeded, which shows that packets arrive."""
        return len(self.failed) + len(self.pending) < 2


@dataclass(frozen=True, slots=True)
class AgentHealth:
    """The node that an agent reports as its own, and its probes of all nodes including that one.

    Attributes:
        host_failures: The error of each protocol that does not reach a node's own addresses.
    """

    local_node: str
    nodes: dict[str, EndpointProbe]
    host_failures: dict[str, dict[str, str]] = field(default_factory=dict)


class _HealthReport(JsonModel, frozen=True):
    local: json_models.JsonObject
    nodes: list[json_models.JsonObject] | None = None


class _Probe(JsonModel, frozen=True):
    status: str = ""
    last_probed: str = ""


def parse_agent_health(text: str) -> AgentHealth:
    """Parse the output of `cilium-health status -o json`."""
    report = as_json(_HealthReport)(text)
    nodes = require_unique(report.nodes or [], "a node", _parse_node_name)
    host_failures = {_parse_node_name(node): _parse_host_failures(node) for node in nodes}
    return AgentHealth(
        _parse_node_name(report.local),
        {_parse_node_name(node): _parse_endpoint_probe(node) for node in nodes},
        {name: failures for name, failures in host_failures.items() if failures},
    )


def _parse_node_name(row: json_models.JsonObject) -> str:
    """Return the node's name without the cluster prefix, as in `wetopi/rke-cp01`."""
    if name := json_models.require_text(row.get("name"), "a node's name").rpartition("/")[2]:
        return name
    raise ParseError("a node has no name")


def _parse_endpoint_probe(row: json_models.JsonObject) -> EndpointProbe:
    """Parse the results of Cilium's probes of one node's health endpoint."""
    path = _get_object(_get_object(row, "health-endpoint"), "primary-address")
    failed, pending, times = [], [], []
    for protocol in _PROBE_PROTOCOLS:
        probe = convert_json(_get_object(path, protocol), _Probe)
        never_probed = probe.last_probed.startswith(_ZERO_TIME_PREFIX)
        if probe.status:
            failed.append((protocol, probe.status))
        elif never_probed or not path.get(protocol):
            pending.append(protocol)
        if probe.last_probed and not never_probed:
            if (time := parse_time(probe.last_probed)) is None:
                raise ParseError("lastProbed is not a time")
            times.append(time)
    probed_at = min(times) if len(times) == len(_PROBE_PROTOCOLS) else None
    return EndpointProbe(
        convert_json(path.get("ip", ""), str), tuple(failed), tuple(pending), probed_at
    )


def _parse_host_failures(row: json_models.JsonObject) -> dict[str, str]:
    """Return the error of each protocol whose probe of one of the node's own addresses failed."""
    host = _get_object(row, "host")
    secondary = convert_json(host.get("secondary-addresses") or [], list[json_models.JsonObject])
    failures: dict[str, str] = {}
    for path in (_get_object(host, "primary-address"), *secondary):
        for protocol in _PROBE_PROTOCOLS:
            if status := convert_json(_get_object(path, protocol), _Probe).status:
                failures.setdefault(protocol, status)
    return failures


def _get_object(parent: json_models.JsonObject, key: str) -> json_models.JsonObject:
    """Return a nested JSON object, or an empty one if the field is null or missing."""
    value = parent.get(key)
    return {} if value is None else json_models.require_object(value, key)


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
            f"KUBECONFIG={commands.get_kubeconfig_path(cluster)} "
            f"{commands.get_tool_path(cluster, 'kubectl')} "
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
