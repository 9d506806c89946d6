"""The parts of H25 that ask what Cilium's Ready agents do now: their tunnel and their settings."""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from datetime import datetime, timedelta
from typing import Any, Final

from rke2_acceptance.cluster.queries.context import Measurement, node_cause
from rke2_acceptance.cluster.queries.findings import Finding, Level, Urgency
from rke2_acceptance.cluster.queries.kube import objects
from rke2_acceptance.cluster.queries.kube.custom_resources import CiliumNodeObject
from rke2_acceptance.cluster.queries.kube.lists import get_nodes, get_objects, get_pods
from rke2_acceptance.cluster.queries.results import ParseError, Unknown, value_or_unknown
from rke2_acceptance.cluster.queries.subjects import Kind, Subject
from rke2_acceptance.common.messages.text import format_first_names
from rke2_acceptance.components.cilium.agents import SHOW_CILIUM_CONFIG, Agent
from rke2_acceptance.components.cilium.node_addresses import describe_wrong_addresses
from rke2_acceptance.components.cilium.release import (
    build_cilium_config_request,
    parse_cilium_config,
)
from rke2_acceptance.components.cilium.settings import CiliumSettings, check_agent_settings
from rke2_acceptance.components.cilium.status import AGENT_DAEMONSET
from rke2_acceptance.components.cilium.tunnel import (
    MAX_LISTED_NODES,
    Tunnel,
    TunnelTest,
    check_tunnel,
    get_health_addresses,
    get_health_port,
)
from rke2_acceptance.components.pods.system_components import SYSTEM_NAMESPACE
from rke2_acceptance.operations.diagnosis.causes import API_CAUSE
from rke2_acceptance.operations.health.policy import classify_message
lazy from rke2_acceptance.operations.health.context import HealthContext

_EXPLAINED_BY: Final = (f"workload kube-system/{AGENT_DAEMONSET}", API_CAUSE)
ENDPOINT_START: Final = timedelta(minutes=2)
"""An agent starts its health endpoint only after it has become Ready."""


def get_config(ctx: HealthContext) -> dict[str, str]:
    """Return the data of cilium-config."""
    (result,) = ctx.client.send([build_cilium_config_request(ctx.cluster)]).values()
    if not (config := objects.parse_response(result, parse_cilium_config)):
        raise ParseError("the ConfigMap cilium-config has no data")
    return config


def get_wrong_addresses(ctx: HealthContext) -> dict[str, str]:
    """Return a message for each node whose CiliumNode has another address than its Node."""
    return describe_wrong_addresses(get_objects(ctx, CiliumNodeObject), get_nodes(ctx).values())


def _get_ready_agents(ctx: HealthContext) -> dict[Agent, datetime]:
    """Return since when each agent on a Ready node is Ready. Other checks report the rest."""
    ready_nodes = {name for name, node in get_nodes(ctx).items() if node.is_ready}
    return {
        Agent(pod.node, pod.name, pod.namespace): pod.since
        for pod in sorted(get_pods(ctx), key=lambda pod: pod.node)
        if pod.workload.endswith(f"/{AGENT_DAEMONSET}") and pod.owner == "DaemonSet"
        if pod.ready and not pod.deletion_due and pod.node in ready_nodes
    }


def check_settings(ctx: HealthContext) -> Iterator[Finding]:
    """Yield a finding for each agent that runs with other settings than cilium-config has."""
    agents = [
        agent
        for agent in _get_ready_agents(ctx)
        if agent.namespace == SYSTEM_NAMESPACE and ctx.includes(agent.node)
    ]
    if not agents:
        return
    config = get_config(ctx)
    for finding in check_agent_settings(ctx.query(CiliumSettings).by_agent(agents), config):
        if finding.level is Level.UNKNOWN:
            yield from _classify_unknown(ctx, finding)
        else:
            yield finding.copy_with(
                code="H25.old-settings",
                cause=f"old Cilium settings ({finding.level})",
                urgency=Urgency.AT_RISK if finding.level is Level.WARN else Urgency.DEGRADED,
                waivable_as=(("H25", "cilium"),),
            )


def check_pod_network(ctx: HealthContext) -> Iterator[Finding]:
    """Yield a finding for each node that the pod network does not reach."""
    if not (agents := _get_ready_agents(ctx)):
        message = "no Cilium agent is Ready, so the pod network cannot be tested"
        yield _describe_unknown(message, symptom_of=_EXPLAINED_BY)
        return
    since = {agent.node: ready for agent, ready in agents.items()}
    addresses = get_health_addresses(get_objects(ctx, CiliumNodeObject), since)
    if not any(addresses.values()):
        message = "Cilium's health checking is disabled, so the pod network is not tested"
        diagnose = (f"{SHOW_CILIUM_CONFIG} | grep health-checking",)
        yield Finding(
            message, code="H25.probes-disabled", where="cilium", level=Level.WARN, diagnose=diagnose
        )
        return
    config = value_or_unknown(lambda: get_config(ctx))
    config = {} if isinstance(config, Unknown) else config
    test = ctx.query(Tunnel).test(addresses, ctx.hosts, get_health_port(config))
    yield from _check_results(ctx, _ignore_starting_endpoints(ctx, test, since), config)


def _ignore_starting_endpoints(
    ctx: HealthContext, test: TunnelTest, since: Mapping[str, datetime]
) -> TunnelTest:
    """Remove the failures of endpoints that may not have started. Their nodes test the tunnel too.

    A roll waits for the endpoint of a node that it has changed.
    """
    reached = {target for _, target in test.open_paths}
    starting = {node for node, ready in since.items() if ctx.now - ready < ENDPOINT_START}
    starting = starting - reached - set(ctx.changed)
    errors = {path: error for path, error in test.errors.items() if path[1] not in starting}
    return replace(test, errors=errors)


def _check_results(
    ctx: HealthContext, test: TunnelTest, config: Mapping[str, str]
) -> Iterator[Finding]:
    """Yield the nodes that are cut off, and an UNKNOWN finding if one has no result."""
    wrong_addresses = get_wrong_addresses(ctx) if any(test.errors.values()) else {}
    failures = 0
    for finding in check_tunnel(test, config, wrong_addresses):
        if finding.level is Level.UNKNOWN:
            yield from _classify_unknown(ctx, finding)
            continue
        failures, node = failures + 1, finding.where
        yield Finding(
            "the pod network is down between it and other nodes",
            code="H25.pod-network",
            where=node,
            urgency=Urgency.NODE_DOWN,
            details=finding.details,
            diagnose=finding.diagnose,
            fix=finding.fix,
            symptom_of=(node_cause(node),),
            subjects=[Subject(Kind.NETWORK, node), *finding.subjects],
        )
    ctx.record(Measurement("pod_network_unreachable_nodes", failures, maximum=0))
    tested = {node for path in test.errors for node in path}
    untested = [node for node in test.addresses if node not in tested]
    if untested and len(test.addresses) > 1 and not test.unknown:
        names = format_first_names(untested, MAX_LISTED_NODES)
        fields: dict[str, Any] = {
            "details": ["an agent that has just started needs a few minutes for its endpoint"],
            "diagnose": ["kubectl get pods -A -l k8s-app=cilium -o wide"],
        }
        message = f"the pod network has no result yet for {names}"
        if any(test.addresses[node] for node in untested):
            yield _describe_unknown(message, **fields)
        else:
            # A node without a health endpoint only warns, as all do with health checking off.
            yield Finding(
                message, code="H25.probes-disabled", where="cilium", level=Level.WARN, **fields
            )


def _describe_unknown(message: str, **fields: Any) -> Finding:
    """Return the finding for a pod network that could not be tested."""
    return Finding(message, code="H25.unknown", where="cilium", level=Level.UNKNOWN, **fields)


def _classify_unknown(ctx: HealthContext, finding: Finding) -> Iterator[Finding]:
    """Yield why a node could not be queried, as an effect if it, Cilium or the API is down."""
    return classify_message(
        "H25.unknown", "cilium", finding, ctx.cluster, level=Level.UNKNOWN, symptom_of=_EXPLAINED_BY
    )
