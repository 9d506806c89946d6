"""H25 and H26: Cilium runs and connects all nodes, and Hubble loses no events."""

import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from ipaddress import ip_network
from itertools import pairwise
from typing import Any, Final

from rke2_acceptance.cluster.inventory.parts import Cni, Part
from rke2_acceptance.cluster.queries.context import Measurement, node_cause
from rke2_acceptance.cluster.queries.findings import Finding, Fix, Level, Urgency
from rke2_acceptance.cluster.queries.host.tcp import Ports
from rke2_acceptance.cluster.queries.json_models import convert_json
from rke2_acceptance.cluster.queries.kube.custom_resources import CiliumNodeObject
from rke2_acceptance.cluster.queries.kube.lists import get_objects
from rke2_acceptance.cluster.queries.kube.nodes import Nodes
from rke2_acceptance.cluster.queries.kube.workloads import DaemonSet
from rke2_acceptance.cluster.queries.results import Unknown, excerpt, value_or_unknown
from rke2_acceptance.cluster.queries.subjects import Kind, Subject
from rke2_acceptance.components.cilium import status as cli
from rke2_acceptance.components.cilium.agents import (
    OPERATOR_LOGS,
    SHOW_POLICY_SETTINGS,
    Agent,
    list_joined_nodes,
)
from rke2_acceptance.components.cilium.endpoints import POD_POOL_HINT, list_pool_repair_steps
from rke2_acceptance.components.cilium.health import (
    QUEUE_IS_FULL,
    AgentStatus,
    CiliumCluster,
    Endpoint,
    is_component_pod,
)
from rke2_acceptance.components.cilium.lan import (
    HUBBLE_PORT,
)
from rke2_acceptance.components.cilium.settings import check_policies_enforced
from rke2_acceptance.components.cilium.status import (
    AGENT_DAEMONSET,
    RELAY_DEPLOYMENT,
    CiliumStatus,
    iter_error_messages,
)
from rke2_acceptance.operations.diagnosis.causes import API_CAUSE
from rke2_acceptance.operations.health.checks import cilium_agents, workloads
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
lazy from rke2_acceptance.cluster.queries.kube.pods import Pod
lazy from rke2_acceptance.components.cilium.status import CiliumStatusReport, ReportedProblems
lazy from rke2_acceptance.operations.health.context import HealthContext

# Multus and kube-router are left out, because they are commonly run together with Cilium.
_OTHER_CNI: Final = re.compile(r"\b(canal|flannel|calico-node|weave-net|antrea-agent|kube-ovn)\b")

_MAX_IDENTITIES: Final = 65_535
_AGENTS_CAUSE: Final = f"workload kube-system/{AGENT_DAEMONSET}"
_EXPLAINED_BY: Final = (_AGENTS_CAUSE, API_CAUSE)
_WAIVABLE_AS_CILIUM: Final = (("H25", "cilium"),)
_NOT_A_TRANSITION: Final = re.compile(r"BackOff|Err|Invalid|OOMKilled")
_ENDPOINTS_NOT_READY: Final = re.compile(r"\d+ endpoints are not ready")
_HEALTH_ENDPOINT_ERROR: Final = "controller cilium-health-ep is failing"
_BROKEN_ENDPOINT_STATES: Final = frozenset({"not-ready", "invalid"})


def _check_network(ctx: HealthContext) -> Iterator[Finding]:
    """Yield the problems of nodes whose agent is Ready, and of Cilium's configuration."""
    pods = [pod for pod in ctx.query(CiliumCluster).system_pods().values() if pod.healthy]
    if not (nodes := {pod.node for pod in pods if is_component_pod(AGENT_DAEMONSET, pod)}):
        names = [daemon_set.metadata for daemon_set in get_objects(ctx, DaemonSet)]
        if any(name.name == AGENT_DAEMONSET and name.namespace != "kube-system" for name in names):
            ctx.leave_out("pod CIDRs and configuration", "Cilium is not in kube-system")
        # Otherwise, the check of the agents has already reported the cause.
        return
    yield from _check_other_cni(ctx)
    yield from _check_pod_cidrs(ctx, nodes)
    yield from _check_node_addresses(ctx, nodes)
    yield from _check_policy_enforcement(ctx)
    if ctx.cluster.is_api_only:
        return
    has_hubble = ctx.applies("Hubble's relay and port", Part.HUBBLE, "H25.hubble-port")
    if has_hubble and any(is_component_pod(RELAY_DEPLOYMENT, pod) for pod in pods):
        yield from ctx.for_each_node(
            _list_probing_nodes(ctx.cluster), lambda _, node: _check_hubble_port(ctx, node, nodes)
        )


def _check_other_cni(ctx: HealthContext) -> Iterator[Finding]:
    """Yield a finding for each DaemonSet that belongs to another CNI."""
    for name in (daemon_set.metadata for daemon_set in get_objects(ctx, DaemonSet)):
        if _OTHER_CNI.search(name.name):
            message = "this DaemonSet is a second CNI, which conflicts with Cilium"
            yield _build_finding(
                "other-cni", str(name), message, name.kubectl("describe", "daemonset")
            )


def _check_pod_cidrs(ctx: HealthContext, nodes: Collection[str]) -> Iterator[Finding]:
    """Yield a finding for each node whose pod CIDR is missing, overlapping or out of range."""
    cidrs = {
        item.metadata.name: item.spec.ipam.pod_cidrs for item in get_objects(ctx, CiliumNodeObject)
    }
    for node in sorted(set(nodes) - cidrs.keys()):
        message = "the node has no CiliumNode, so other nodes have no route to its pods"
        yield _build_finding(
            "node",
            node,
            message,
            OPERATOR_LOGS,
            symptom_of=(node_cause(node),),
            subjects=[Subject(Kind.COMPONENT, "cilium-operator", node)],
        )
    networks = sorted(
        (
            (network, node)
            for node in cidrs.keys() & nodes
            for network in map(ip_network, cidrs[node])
        ),
        key=lambda pair: (pair[0].version, pair),
    )
    outside = []
    for network, node in networks:
        pods = ctx.cluster.network.pods if network.version == 4 else ctx.cluster.network.pods_v6
        if pods and (network.network_address not in pods or network.prefixlen < pods.prefixlen):
            outside.append((node, f"{network}, which is outside {pods}"))
    steps = list_pool_repair_steps((node for node, _ in outside), cidrs)
    for node, description in outside:
        message = f"Cilium gives its pods addresses from {description}"
        yield _build_finding("pod-cidr", node, message, POD_POOL_HINT, steps, cause="cilium pool")
    for (first, owner), (second, node) in pairwise(networks):
        if first.overlaps(second):
            message = f"its pod CIDR {second} overlaps {first} of {owner}"
            yield _build_finding(
                "pod-cidr",
                node,
                message,
                OPERATOR_LOGS,
                list_pool_repair_steps([node], cidrs),
                subjects=[Subject(Kind.COMPONENT, "cilium-operator", node)],
            )


def _check_node_addresses(ctx: HealthContext, nodes: Collection[str]) -> Iterator[Finding]:
    """Yield a warning for each of these nodes whose CiliumNode has another address."""
    for node, message in cilium_agents.get_wrong_addresses(ctx).items():
        if node in nodes:
            yield _build_finding(
                "node-address",
                node,
                message,
                "kubectl get ciliumnodes",
                level=Level.WARN,
                urgency=Urgency.AT_RISK,
            )


def _check_policy_enforcement(ctx: HealthContext) -> Iterator[Finding]:
    """Yield a finding if Cilium is configured not to enforce NetworkPolicies."""
    for finding in check_policies_enforced(cilium_agents.get_config(ctx)):
        yield _build_finding(
            "policies", "cilium", finding.observed, SHOW_POLICY_SETTINGS, finding.fix
        )


def _list_known_nodes(cluster: Cluster) -> list[Node]:
    """Return the nodes whose address may be used. That of an unreachable node is not trusted."""
    return [node for node in cluster.nodes if not node.unreachable_reason]


def _list_probing_nodes(cluster: Cluster) -> tuple[Node, ...]:
    """Return two nodes, so that every node is probed from another one at a linear cost."""
    nodes = _list_known_nodes(cluster)
    return tuple(nodes[:2]) if len(nodes) > 1 else ()


def _list_hubble_targets(cluster: Cluster, source: Node) -> dict[str, str]:
    """Return the names of the nodes that this node probes, by `address/port`."""
    first, *others = _list_known_nodes(cluster)
    return {
        f"{node.address}/{HUBBLE_PORT}": node.name
        for node in (others if source == first else [first])
    }


def _check_hubble_port(
    ctx: HealthContext, source: Node, nodes: Collection[str]
) -> Iterator[Finding]:
    """Yield a finding for each of `nodes` whose Hubble port is unreachable from `source`."""
    targets = _list_hubble_targets(ctx.cluster, source)
    closed = ctx.query(Ports).find_closed(source.name, tuple(targets), ctx.limits.connect)
    for target, reason in closed.items():
        if (node := targets[target]) in nodes:
            message = f"Hubble's port {HUBBLE_PORT} is unreachable from {source.name}: {reason}"
            diagnose = f"on {source.name}: nc -vz -w 3 {target.replace('/', ' ')}"
            yield _build_finding(
                "hubble-port", node, message, diagnose, symptom_of=(node_cause(node),)
            )


def _build_finding(
    kind: str, subject: str, message: str, diagnose: str, fix: Iterable[Fix] = (), **fields: Any
) -> Finding:
    """Return a finding with the code `H25.<kind>` that a waiver for `cilium` covers."""
    fields |= {"diagnose": (diagnose,), "waivable_as": (("H25", "cilium"),)}
    return Finding(message, code=f"H25.{kind}", where=subject, fix=fix, **fields)


def check_cilium(ctx: HealthContext) -> Iterator[Finding]:
    """Yield the findings about Cilium's components, addresses, identities and pod network."""
    portion = "`cilium status` and the pod addresses"
    if ctx.cluster.is_api_only:
        checks = [_check_controllers, _check_identities, _check_network]
    else:
        has_cli = ctx.applies(portion, Part.CILIUM_CLI, "H25.error", "H25.addresses")
        checks = [
            _check_status if has_cli else _check_controllers,
            _check_identities,
            cilium_agents.check_pod_network,
            cilium_agents.check_settings,
            _check_network,
        ]
    unreachable = set()
    for check in checks:
        for finding in ctx.isolate("cilium", check(ctx), symptom_of=_EXPLAINED_BY):
            if finding.code == "H25.pod-network":
                unreachable.add(finding.where)
            # The finding about an unreachable node already quotes its wrong address.
            if finding.code != "H25.node-address" or finding.where not in unreachable:
                yield finding


def check_lost_events(ctx: HealthContext) -> Iterator[Finding]:
    """Yield a warning for each agent whose monitor or Hubble queue has lost events in 24 hours.

    Events that Hubble's ring buffer overwrites are not counted, because that is no loss.
    """
    return ctx.isolate("cilium", _check_lost_events(ctx), symptom_of=_EXPLAINED_BY)


def _check_controllers(ctx: HealthContext) -> Iterator[Finding]:
    """Yield the problems of Cilium's workloads according to the API, for want of its CLI."""
    yield from workloads.check_cni_agents(ctx, "H25.missing", Cni.CILIUM)
    relay = [cli.RELAY_DEPLOYMENT] if ctx.cluster.has(Part.HUBBLE) else []
    yield from workloads.check_required_workloads(
        ctx, "H25.missing", AGENT_DAEMONSET, cli.OPERATOR_DEPLOYMENT, *relay
    )


def _check_status(ctx: HealthContext) -> Iterator[Finding]:
    """Yield the problems that `cilium status` reports, and one if a node has no agent."""
    status = ctx.query(CiliumStatus).report()
    pods = _get_pods(ctx)
    if cli.is_uninstalled(status):
        finding = cli.describe_uninstalled(ctx.cluster)
        yield _classify_gate_finding(
            "H25.missing", AGENT_DAEMONSET, finding, urgency=Urgency.CLUSTER_DOWN
        )
        return
    for component, finding in cli.check_cilium_deployments(status, ctx.cluster):
        yield _classify_gate_finding("H25.missing", component, finding)
    for component, name, problems in status.problems:
        yield from _check_error_entry(ctx, status, pods, (component, name, problems))
    for component, counts in status.pod_counts:
        ctx.record(Measurement("cilium_ready_pods", counts.ready, "", component, counts.desired))
    yield from _check_addresses(ctx, status, pods)
    if not status.is_complete:
        yield _describe_unknown(ctx, "cilium", "`cilium status` could not collect everything")
        return
    reported = {*(status.pod_state or ()), *(status.errors or ())}
    if ctx.cluster.has(Part.HUBBLE) and cli.RELAY_DEPLOYMENT not in reported:
        yield _describe_unknown(
            ctx, "cilium", f"`cilium status` says nothing about {cli.RELAY_DEPLOYMENT}"
        )
    desired = dict(status.pod_counts)[AGENT_DAEMONSET].desired
    if desired < (registered := len(list_joined_nodes(ctx.query(Nodes).via_api(), ctx.cluster))):
        yield Finding(
            f"the DaemonSet schedules agents on only {desired} of {registered} nodes",
            code="H25.missing",
            where=f"kube-system/{AGENT_DAEMONSET}",
            diagnose=(f"kubectl -n kube-system describe daemonset {AGENT_DAEMONSET}",),
            cause=_AGENTS_CAUSE,
            waivable_as=_WAIVABLE_AS_CILIUM,
            subjects=[Subject(Kind.WORKLOAD, f"kube-system/{AGENT_DAEMONSET}")],
        )


def _check_error_entry(
    ctx: HealthContext,
    status: CiliumStatusReport,
    pods: Mapping[str, Pod],
    entry: tuple[str, str, ReportedProblems],
) -> Iterator[Finding]:
    """Yield a finding for one entry of the report's `errors`, unless it is a normal transition."""
    component, name, problems = entry
    errors = problems.errors or ()
    since = pods[name].since if name in pods else None
    is_new = since is not None and ctx.now - since < cilium_agents.ENDPOINT_START
    if all(is_new and str(error).startswith(_HEALTH_ENDPOINT_ERROR) for error in errors) and all(
        _is_harmless(status, name, warning) for warning in problems.warnings or ()
    ):
        return
    # The entry is about the whole component, or about a pod that has been replaced meanwhile.
    unready = [pod for pod in pods.values() if is_component_pod(component, pod) and not pod.healthy]
    affected = [pods[name]] if name in pods else unready
    crashing = any("CrashLoopBackOff" in text for text in iter_error_messages(errors))
    if affected and not crashing and all(_is_in_transition(ctx, pod) for pod in affected):
        return
    finding = cli.describe_problems(status, component, name, problems, ctx.cluster)
    # A waiver may name any node that Cilium's own output mentions.
    output = f"{name} {problems.errors} {problems.warnings}"
    mentioned = [("H25", node.name) for node in ctx.cluster.nodes if node.name in output]
    finding = Finding(finding, waivable_as=mentioned)
    fields: dict[str, Any] = {"symptom_of": _list_node_causes(affected)}
    if component == AGENT_DAEMONSET and name in pods and pods[name].node:
        fields |= {"subject": pods[name].node, "urgency": Urgency.NODE_DOWN}
    if problems.errors:
        yield _classify_gate_finding("H25.error", component, finding, **fields)
    else:
        yield _classify_gate_finding("H25.warning", component, finding, level=Level.WARN, **fields)


def _is_harmless(status: CiliumStatusReport, agent: str, warning: object) -> bool:
    """Return whether the warning is only about endpoints that are starting or regenerating."""
    if not _ENDPOINTS_NOT_READY.fullmatch(str(warning)):
        return False
    endpoints = convert_json((status.cilium_endpoints or {}).get(agent) or [], list[Endpoint])
    return not any(endpoint.status.state in _BROKEN_ENDPOINT_STATES for endpoint in endpoints)


def _is_in_transition(ctx: HealthContext, pod: Pod) -> bool:
    """Return whether the pod is starting or terminating, and has not taken too long yet."""
    ready = pod.get_condition("Ready")
    if pod.deleting or ready is None:
        since = pod.since
    else:
        since = None if ready.status == "True" else ready.since
    recent = since is not None and (ctx.now - since).total_seconds() < ctx.limits.transition
    return recent and not _NOT_A_TRANSITION.search(pod.reason)


def _check_addresses(
    ctx: HealthContext, status: CiliumStatusReport, pods: Mapping[str, Pod]
) -> Iterator[Finding]:
    """Yield a finding for each agent that is running out of pod IP addresses."""
    limit = ctx.limits.pod_addresses_used_percent
    for name, subject, agent in _list_agents(ctx, status, pods):
        if isinstance(agent, Finding):
            yield agent
        elif not (match := re.search(r"IPv4: (\d+)/(\d+)", agent.ipam.status)):
            yield _describe_unknown(ctx, subject, f"{excerpt(name)} does not report its addresses")
        else:
            used, total = int(match[1]), int(match[2])
            percent = 100 * used / total if total else 100
            if name in pods:
                ctx.record(
                    Measurement("pod_addresses_used", percent, "percent", subject, None, limit)
                )
            if percent >= limit:
                yield Finding(
                    f"{used} of {total} pod addresses of {excerpt(name)} are in use",
                    code="H25.addresses",
                    where=subject,
                    expected=f"expected under {limit:g} %",
                    diagnose=("kubectl get pods -A -o wide --sort-by=.spec.nodeName",),
                    fix=(Fix("move pods to other nodes"),),
                    waivable_as=(("H25", name),),
                )


def _check_identities(ctx: HealthContext) -> Iterator[Finding]:
    """Yield a finding if the cluster is running out of Cilium identities."""
    count = ctx.query(CiliumCluster).count_identities()
    limit = round(_MAX_IDENTITIES * ctx.limits.cilium_identities_used_percent / 100)
    ctx.record(Measurement("cilium_identities", count, maximum=limit, trend=True))
    if count >= limit:
        yield Finding(
            f"{count} of {_MAX_IDENTITIES} identities are in use, usually because of one label",
            code="H25.identities",
            where="cilium",
            urgency=Urgency.AT_RISK,
            expected=f"expected under {limit}",
            diagnose=("kubectl get ciliumidentities --show-labels",),
        )


def _check_lost_events(ctx: HealthContext) -> Iterator[Finding]:
    """Yield a warning for each agent whose count of lost events has grown in 24 hours."""
    status = ctx.query(CiliumStatus).report()
    pods = _get_pods(ctx)
    total = 0
    for name, subject, agent in _list_agents(ctx, status, pods):
        if isinstance(agent, Finding):
            yield agent
            continue
        if name in pods and ctx.includes(subject):
            overflows = _check_queue(ctx, Agent(subject, name))
            yield from ctx.isolate(subject, overflows, symptom_of=(node_cause(subject),))
        if lost := _measure_lost_events(ctx, name, pods.get(name), agent.node_monitor.lost):
            total += lost
            message = f"{excerpt(name)} lost {lost} events in 24 hours, so Hubble's flows have gaps"
            yield Finding(
                message,
                code="H26.lost-events",
                where=subject,
                level=Level.WARN,
                urgency=Urgency.AT_RISK,
            )
    ctx.record(Measurement("hubble_lost_events", total, maximum=0))


def _check_queue(ctx: HealthContext, agent: Agent) -> Iterator[Finding]:
    """Yield a warning if the agent has logged that Hubble's queue was full."""
    if ctx.query(CiliumCluster).count_queue_overflows(agent):
        yield Finding(
            f"Hubble's queue in {excerpt(agent.pod)} has overflowed, so its flows have gaps",
            code="H26.lost-events",
            where=agent.node,
            level=Level.WARN,
            urgency=Urgency.AT_RISK,
            diagnose=(f"{agent.logs_command} | grep '{QUEUE_IS_FULL}'",),
        )


def _measure_lost_events(ctx: HealthContext, name: str, pod: Pod | None, lost: int) -> int:
    """Return how many events an agent has lost in 24 hours. Each restart begins a new counter."""
    restarts = sum(count for _, count in pod.restart_counts) if pod else 0
    if pod is None or not restarts:
        return ctx.measure_growth(name, lost)
    counter = f"{name} after restart {restarts}"
    started = None if counter in ctx.history.counters else pod.since
    return ctx.measure_growth(counter, lost, started=started)


def _list_agents(
    ctx: HealthContext, status: CiliumStatusReport, pods: Mapping[str, Pod]
) -> Iterator[tuple[str, str, AgentStatus | Finding]]:
    """Yield each agent's pod name, its node, and its status or an UNKNOWN finding.

    An agent that is starting has no status yet, and is left out.
    """
    if not status.cilium_status:
        yield "", "cilium", _describe_unknown(ctx, "cilium", "`cilium status` reached no agent")
    rolling_out = any(
        is_component_pod(AGENT_DAEMONSET, agent_pod) and _is_in_transition(ctx, agent_pod)
        for agent_pod in pods.values()
    )
    for name, report in (status.cilium_status or {}).items():
        pod = pods.get(name)
        subject = pod.node if pod else f"kube-system/{AGENT_DAEMONSET}"
        if report:
            yield name, subject, convert_json(report, AgentStatus)
        elif not (_is_in_transition(ctx, pod) if pod else rolling_out):
            message = f"`cilium status` could not reach the agent {excerpt(name)}"
            yield name, subject, _describe_unknown(ctx, subject, message, [pod] if pod else [])


def _get_pods(ctx: HealthContext) -> Mapping[str, Pod]:
    """Return the pods of kube-system. Without them, no error can be excused as a transition."""
    pods = value_or_unknown(ctx.query(CiliumCluster).system_pods)
    return {} if isinstance(pods, Unknown) else pods


def _list_node_causes(pods: Iterable[Pod]) -> tuple[str, ...]:
    """Return the root-cause key of each pod's node, for grouping related findings."""
    return tuple(node_cause(pod.node) for pod in pods if pod.node)


def _describe_unknown(
    ctx: HealthContext, subject: str, message: str, pods: Iterable[Pod] = ()
) -> Finding:
    """Return an UNKNOWN finding that is a symptom if Cilium, the API or a pod's node is down."""
    causes = (*_list_node_causes(pods), *_EXPLAINED_BY)
    diagnose = (cli.format_cilium_status_hint(ctx.cluster),)
    code = f"{ctx.check}.unknown"
    return Finding(
        message, code=code, where=subject, level=Level.UNKNOWN, diagnose=diagnose, symptom_of=causes
    )


def _classify_gate_finding(code: str, component: str, finding: Finding, **fields: Any) -> Finding:
    """Return a gate's finding about a Cilium component with a code, a cause and these fields."""
    is_warning = fields.get("level") is Level.WARN
    return Finding(
        finding.observed,
        code=code,
        where=fields.pop("subject", f"kube-system/{component}"),
        expected=finding.expected,
        details=finding.details,
        cause=f"workload kube-system/{component}",
        waivable_as=(*_WAIVABLE_AS_CILIUM, *finding.waivable_as),
        hint=finding.hint,
        subjects=()
        if is_warning
        else [*finding.subjects, Subject(Kind.WORKLOAD, f"kube-system/{component}")],
        **fields,
    )
