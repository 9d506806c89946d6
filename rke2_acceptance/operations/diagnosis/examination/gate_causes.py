"""Measures the faults that make several gates fail, such as a stopped server or a missing VIP.

Each fault becomes a finding. Its `symptom_of` has the id of the deeper fault that leads to it.
"""

from collections.abc import Container, Iterable, Sequence
from dataclasses import dataclass, field
from typing import Final

from rke2_acceptance.cluster.inventory.cluster import Role
from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.cluster.queries.assertions import add_subjects
from rke2_acceptance.cluster.queries.finding_codes import FindingCode
from rke2_acceptance.cluster.queries.findings import (
    Diagnose,
    Finding,
    Fix,
    Hint,
    split_into_findings,
)
from rke2_acceptance.cluster.queries.host.tcp import Ports, TcpResult
from rke2_acceptance.cluster.queries.host.units import Unit, Units, format_unit_hint
from rke2_acceptance.cluster.queries.known_causes import Log
from rke2_acceptance.cluster.queries.kube.nodes import NodeList, Nodes
from rke2_acceptance.cluster.queries.kube.workloads import DaemonSets
from rke2_acceptance.cluster.queries.query import or_unknown
from rke2_acceptance.cluster.queries.results import (
    Unknown,
)
from rke2_acceptance.cluster.queries.subjects import Kind, Subject
from rke2_acceptance.common.findings.causes import Cause, is_shown_by_gate
from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.common.messages.text import sanitize
from rke2_acceptance.components.etcd.majority import count_quorum
from rke2_acceptance.components.etcd.members import EtcdMetrics
from rke2_acceptance.components.nodes.api import Api, Readyz
from rke2_acceptance.components.nodes.listeners import LOOPBACK
from rke2_acceptance.components.nodes.server_ports import ServerPort, describe_blocked_port
from rke2_acceptance.components.nodes.unlisted import find_aliases
from rke2_acceptance.components.pods import system_components as pods
from rke2_acceptance.components.vip.fault_state import find_exit_reason
from rke2_acceptance.components.vip.keepalived import Keepalived
from rke2_acceptance.components.vip.vip import Vip, VipStatus
from rke2_acceptance.operations.diagnosis.examination.host_faults import (
    build_lost_founder_finding,
    build_renamed_finding,
    build_silent_kubelet_finding,
    query_gateway_fault,
)
from rke2_acceptance.operations.diagnosis.examination.log_reader import format_log_command
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
lazy from rke2_acceptance.cluster.queries.context import Context
lazy from rke2_acceptance.cluster.queries.kube.pods import PodList
lazy from rke2_acceptance.cluster.queries.query import Query

MAX_WORKERS: Final = 10
"""The most workers that are contacted for each reason. Many that fail usually share their cause."""
_MAX_TEXT_LENGTH: Final = 300
_NO_HAND_EDITS: Final = "Do not install or edit anything by hand."


@dataclass(slots=True)
class Causes:
    """The faults that were measured, by each name that `symptom_of` may use for them.

    Attributes:
        by_name: The faults. Each is also listed under its id.
        absent_nodes: The names of the nodes on which RKE2 is not installed.
    """

    by_name: dict[str, Finding] = field(default_factory=dict)
    absent_nodes: set[str] = field(default_factory=set)

    def add(
        self, finding: Finding, *names: str, symptom_of: Sequence[str] = (), of_all: bool = False
    ) -> None:
        """Add a fault under these names, as a symptom of the first listed cause that is present.

        With `of_all`, the listed causes are ids, and lead to the fault only together.
        """
        deeper = self.find(symptom_of)
        links = (deeper.id,) if deeper else tuple(filter(is_shown_by_gate, symptom_of))
        finding = finding.copy_with(symptom_of=tuple(symptom_of) if of_all else links)
        for name in (finding.id, *names):
            self.by_name.setdefault(name, finding)

    def find(self, names: Iterable[str]) -> Finding | None:
        """Return the fault with the first of these names that is present."""
        return next((self.by_name[name] for name in names if name in self.by_name), None)

    def list_chain(self, finding: Finding) -> list[Finding]:
        """Return the fault and those that lead to it, the deepest last."""
        deeper = filter(None, map(self.by_name.get, finding.symptom_of))
        return [finding, *(fault for cause in deeper for fault in self.list_chain(cause))]


@dataclass(frozen=True, slots=True)
class _HostState:
    """What runs on a host. A part that the host does not have is None."""

    node: Node
    rke2: Unit | Unknown
    keepalived: Unit | Unknown | None
    readyz: Readyz | Unknown | None
    etcd_port: TcpResult | Unknown | None
    supervisor_port: dict[str, TcpResult] | Unknown | None


def query_causes(
    ctx: Context,
    nodes: Sequence[Node],
    *,
    has_api_access: bool,
    has_formed: bool,
    not_due: Container[str] = (),
) -> Query[Causes]:
    """Return the faults of these nodes, which must include the servers, and of the cluster.

    `has_formed` says whether all servers are known to have joined at some time. `not_due` names
    the nodes that a later phase sets up, so that it is no fault if they lack RKE2.
    """
    cluster = ctx.cluster
    node_list = ctx.query(Nodes).via_api if has_api_access else ctx.query(Nodes).via_kubectl
    hosts, registered, endpoint, vip, gateway_fault = yield (
        [_query_host(ctx, node) for node in nodes],
        or_unknown(node_list.subquery()),
        or_unknown(ctx.query(Api).readyz_through_vip.subquery()),
        or_unknown(ctx.query(Vip).status.subquery()) if cluster.has(Part.KEEPALIVED) else None,
        or_unknown(query_gateway_fault(ctx, cluster.gateway)) if cluster.gateway else None,
    )
    causes = Causes()
    if isinstance(registered, NodeList):
        silent = _list_silent_workers(cluster, registered, nodes)
        hosts = [*hosts, *(yield [_query_host(ctx, node) for node in silent])]
    if isinstance(gateway_fault, Finding):
        causes.add(gateway_fault, Cause.GATEWAY_DOWN)
    for host in hosts:
        if isinstance(host.rke2, Unit) and host.rke2.load == "not-found":
            causes.absent_nodes.add(host.node.name)
    joined = registered.names if isinstance(registered, NodeList) else ()
    waiting = {name for name in causes.absent_nodes if name in not_due and name not in joined}
    hosts = [host for host in hosts if host.node.name not in waiting]
    has_peers = any(isinstance(host.rke2, Unit) and host.rke2.load != "not-found" for host in hosts)
    for host in hosts:
        _add_rke2_cause(causes, cluster, host, registered, has_peers=has_peers)
    for host in sorted(hosts, key=lambda host: host.etcd_port is not TcpResult.REFUSED):
        _add_api_cause(causes, cluster, host)
    _add_credentials_cause(causes, cluster, registered, endpoint)
    for host in hosts:
        _add_registration_cause(causes, cluster, host, registered, has_formed=has_formed)
        _add_supervisor_cause(causes, cluster, host)
    yield [_add_keepalived_cause(causes, ctx, host) for host in hosts]
    if not (isinstance(endpoint, Readyz) and endpoint.ready):
        _add_endpoint_cause(causes, cluster, vip)
        if not causes.find([Cause.ENDPOINT_DOWN]) and isinstance(vip, VipStatus):
            holders = [host for host in hosts if host.node.name in vip.holders]
            yield [or_unknown(_add_firewall_cause(causes, ctx, host)) for host in holders]
    if has_api_access and isinstance(registered, NodeList):
        _add_silent_kubelet_causes(causes, cluster, registered)
        yield or_unknown(_add_pod_causes(causes, ctx, registered))
    return causes


def _list_silent_workers(
    cluster: Cluster, registered: NodeList, excluded: Sequence[Node]
) -> list[Node]:
    """Return further workers whose kubelets do not report, which may explain a pod's failure."""
    objects = {node: registered.find_node(node.name) for node in cluster.workers}
    silent = [node for node, item in objects.items() if item and item.ready_status == "Unknown"]
    return [node for node in silent if node not in excluded][:MAX_WORKERS]


def _query_host(ctx: Context, node: Node) -> Query[_HostState]:
    """Return the state of the node's units, API server, etcd member and supervisor."""
    units = ctx.query(Units)
    has_keepalived = node.runs_api_server and ctx.cluster.has(Part.KEEPALIVED)
    readyz = ctx.query(Api).local_response.subquery
    probe = ctx.query(Ports).probe.subquery
    port = ctx.cluster.network.supervisor_port
    states = yield (
        or_unknown(units.rke2.subquery(node)),
        or_unknown(units.keepalived.subquery(node)) if has_keepalived else None,
        or_unknown(readyz(node, "/readyz")) if node.runs_api_server else None,
        or_unknown(ctx.query(EtcdMetrics).probe.subquery(node)) if node.runs_etcd else None,
        or_unknown(probe(node.name, (LOOPBACK,), ctx.limits.connect, port))
        if has_keepalived
        else None,
    )
    return _HostState(node, *states)


def _describe_unit(unit: Unit) -> str:
    """Return why the unit does not run, or an empty string if it does."""
    if unit.load != "loaded":
        state = "is not installed" if unit.load == "not-found" else f"is {unit.load}"
    elif unit.sub == "running":
        return ""
    elif unit.sub.startswith("auto-restart") or (unit.active == "activating" and unit.restarts):
        state = "is not running: it keeps exiting, and systemd restarts it"
    elif unit.active == "activating":
        state = "is not running yet: it has not finished starting"
    elif unit.active == "failed":
        state = f"is not running: it has failed (result {unit.result})"
    elif unit.active == "inactive":
        state = "is stopped"
    else:
        state = f"is not running: it is {unit.active} ({unit.sub})"
    return sanitize(f"{unit.name} {state}", _MAX_TEXT_LENGTH)


def _get_unit_cause(unit: Unit) -> str:
    """Return the key under which the hosts whose units are in the same state share a card."""
    return f"{unit.name} {unit.load} {unit.active} {bool(unit.restarts)}"


def _add_rke2_cause(
    causes: Causes,
    cluster: Cluster,
    host: _HostState,
    registered: NodeList | Unknown,
    *,
    has_peers: bool,
) -> None:
    """Add the fault of a host that is unreachable, lacks RKE2, or does not run it.

    `has_peers` says whether any node has RKE2.
    """
    name = host.node.name
    node_object = registered.find_node(name) if isinstance(registered, NodeList) else None
    names = [cause.on(name) for cause in (Cause.RKE2_DOWN, Cause.API_DOWN, Cause.QUERY_FAILS)]
    if isinstance(host.rke2, Unknown):
        reason = split_into_findings(host.rke2.reason)[0]
        is_reporting = node_object is not None and node_object.ready_status != "Unknown"
        # If the kubelet reports, only SSH is broken. The host must also have answered, if only with
        # a refusal, because a Node stays Ready for most of a minute after its host has gone down.
        is_alive = is_reporting and reason.shows != FindingCode.NO_CONNECTION
        if reason.code == FindingCode.SSH_UNREACHABLE and reason.where == name and not is_alive:
            finding = reason.copy_with(code=Cause.UNREACHABLE)
            causes.add(finding, *names, Cause.KEEPALIVED_DOWN.on(name))
    elif host.rke2.load == "not-found":
        if has_peers and host.node == cluster.first_control_plane:
            finding = build_lost_founder_finding(name)
        else:
            finding = _build_absent_finding(cluster, host.node, was_applied=node_object is not None)
        causes.add(finding, *names, Cause.RKE2_ABSENT, Cause.RKE2_ABSENT.on(name))
    elif state := _describe_unit(host.rke2):
        hint = format_unit_hint(name, host.rke2.name)
        causes.add(
            Finding(
                state, where=name, code=Cause.RKE2_DOWN, hint=hint, cause=_get_unit_cause(host.rke2)
            ),
            *names,
        )


def _build_absent_finding(cluster: Cluster, node: Node, *, was_applied: bool) -> Finding:
    """Return the finding for a host without RKE2's unit."""
    observed = "RKE2 is not installed"
    hint: Hint = Fix("Install RKE2 there, or correct the inventory.", Effect.STARTS_RKE2)
    if was_applied:
        observed += ", although the cluster has a Node of this name"
        hint = Diagnose("find out who removed RKE2, and whether the inventory has the right host")
    elif cluster.has(Part.RUNBOOK_SITE):
        observed += ", so its role has not been applied yet"
        playbook = "control-plane" if node.role is Role.CONTROL_PLANE else "workers'"
        hint = Fix(
            f"Run the {playbook} playbook for each node named above. If that has failed, "
            f"read its output first. {_NO_HAND_EDITS}",
            Effect.STARTS_RKE2,
        )
    cause = f"{Cause.RKE2_ABSENT} {'removed' if was_applied else node.role}"
    return Finding(observed, where=node.name, code=Cause.RKE2_ABSENT, hint=hint, cause=cause)


def _add_api_cause(causes: Causes, cluster: Cluster, host: _HostState) -> None:
    """Add the fault of a server on which RKE2 runs, but its etcd or its API server does not."""
    name = host.node.name
    if causes.find([Cause.API_DOWN.on(name)]) or isinstance(host.rke2, Unknown):
        return
    response = _describe_unready_api(host.readyz)
    lost_members = []
    if host.etcd_port is TcpResult.REFUSED and (response or host.readyz is None):
        code = Cause.ETCD_DOWN
        observed = "etcd is not running, although rke2-server is"
    elif response:
        code = Cause.API_DOWN
        lost_members = _list_lost_majority(causes, cluster)
        observed = "its API server is not ready"
        observed += ", because etcd has no quorum" if lost_members else ""
    else:
        return
    log = format_log_command(host.node, Log.ETCD if code is Cause.ETCD_DOWN else Log.API_SERVER)
    finding = Finding(
        observed,
        where=name,
        code=code,
        details=[f"/readyz on the server itself: {response}"] if response else [],
        hint=Diagnose(f"on {name}: {log}\non {name}: {format_log_command(host.node, Log.JOURNAL)}"),
    )
    names = (Cause.API_DOWN.on(name), Cause.QUERY_FAILS.on(name))
    causes.add(finding, *names, symptom_of=lost_members, of_all=True)


def _describe_unready_api(readyz: Readyz | Unknown | None) -> str:
    """Return the response of an API server that is not ready, or else an empty string."""
    if isinstance(readyz, Unknown):
        # The host has answered other commands, so it is the API server that hangs.
        is_timeout = split_into_findings(readyz.reason)[0].shows == FindingCode.TIMED_OUT
        return "no response" if is_timeout else ""
    return "" if readyz is None or readyz.ready or readyz.unauthorized else str(readyz)


def _list_lost_majority(causes: Causes, cluster: Cluster) -> list[str]:
    """Return the ids of the faults of etcd's members, if the other members are too few."""
    members = [node.name for node in cluster.etcd_nodes if node.name not in causes.absent_nodes]
    faults = (causes.find([Cause.API_DOWN.on(name)]) for name in members)
    lost = [fault.id for fault in faults if fault and fault.code != Cause.API_DOWN]
    return lost if len(members) - len(lost) < count_quorum(min_voters=len(members)) else []


def _add_credentials_cause(
    causes: Causes, cluster: Cluster, registered: NodeList | Unknown, endpoint: Readyz | Unknown
) -> None:
    """Add the fault of an admin certificate that cannot be used, or that the API refuses."""
    if not isinstance(registered, Unknown) or "Unauthorized" not in registered.reason:
        return
    name = split_into_findings(registered.reason)[0].where
    if name not in {server.name for server in cluster.control_planes}:
        return
    finding = Finding(
        "its API server refuses the admin certificate in rke2.yaml",
        hint=Diagnose(f"on {name}: date; sudo rke2 certificate check"),
    )
    if isinstance(endpoint, Unknown):
        # The suite has read the same file, and may know what is wrong with its certificate.
        reason = split_into_findings(endpoint.reason)[0]
        finding = reason if reason.cause and reason.where == name else finding
    causes.add(finding.copy_with(where=name, code=Cause.QUERY_FAILS))


def _add_registration_cause(
    causes: Causes,
    cluster: Cluster,
    host: _HostState,
    registered: NodeList | Unknown,
    *,
    has_formed: bool,
) -> None:
    """Add the fault of a node that has no Node object, or reports under another name."""
    name = host.node.name
    if isinstance(registered, Unknown):
        return
    # The Node with the earlier name stays until someone deletes it.
    silent = {node.name for node in registered.nodes if node.ready_status == "Unknown"}
    aliases = [
        sanitize(alias, _MAX_TEXT_LENGTH)
        for alias, node in find_aliases(registered.nodes, cluster).items()
        if node.name == name
        if name not in registered.names or (name in silent and alias not in silent)
    ]
    if aliases and not causes.find([Cause.API_DOWN.on(name)]):
        names = [Cause.UNREGISTERED.on(name), Cause.UNREGISTERED.on(aliases[0])]
        names += [Cause.RKE2_DOWN.on(name)] if name in silent else []
        causes.add(build_renamed_finding(host.node, aliases[0]), *names)
        return
    if name in registered.names:
        return
    node_names = sanitize(", ".join(sorted(registered.names)), _MAX_TEXT_LENGTH) or "no node"
    unit = host.rke2.name if isinstance(host.rke2, Unit) else "'rke2-*'"
    finding = Finding(
        f"{name} is not registered",
        where=name,
        code=Cause.UNREGISTERED,
        details=[f"the API has {node_names}"],
        hint=Diagnose(f"{format_unit_hint(name, unit)}\nkubectl get nodes -o wide"),
    )
    causes.add(finding, symptom_of=[Cause.API_DOWN.on(name)])
    if not has_formed and (down := causes.find([Cause.API_DOWN.on(name)])):
        causes.by_name[Cause.NOT_JOINED.on(name)] = down


def _add_supervisor_cause(causes: Causes, cluster: Cluster, host: _HostState) -> None:
    """Add the fault of a server whose API is ready, but whose supervisor's port is closed."""
    name = host.node.name
    is_closed = host.supervisor_port == {LOOPBACK: TcpResult.REFUSED}
    if not is_closed or causes.find([Cause.API_DOWN.on(name)]):
        return
    finding = Finding(
        f"RKE2's supervisor does not listen on port {cluster.network.supervisor_port}",
        where=name,
        code=Cause.SUPERVISOR_DOWN,
        details=["keepalived gives up the VIP if its check script finds this port closed"],
        hint=format_unit_hint(name, "rke2-server"),
    )
    causes.add(finding)


def _add_keepalived_cause(causes: Causes, ctx: Context, host: _HostState) -> Query[None]:
    """Add the fault of a server on which keepalived is missing or does not run."""
    name = host.node.name
    unit = host.keepalived
    if not isinstance(unit, Unit) or not (state := _describe_unit(unit)):
        return
    is_site = ctx.cluster.has(Part.RUNBOOK_SITE)
    if unit.load == "not-found":
        step = f"Apply the keepalived role. {_NO_HAND_EDITS}" if is_site else "Install keepalived."
        hint = Fix(step, Effect.STARTS)
        finding = Finding(state, where=name, code=Cause.KEEPALIVED_ABSENT, hint=hint)
        causes.add(finding, Cause.KEEPALIVED_DOWN.on(name), symptom_of=[Cause.RKE2_ABSENT.on(name)])
        return
    journal = yield or_unknown(ctx.query(Keepalived).journal.subquery(host.node, secret=True))
    line = "" if isinstance(journal, Unknown) else find_exit_reason(journal)
    details = [f"its journal: {sanitize(line, _MAX_TEXT_LENGTH)}"] if line else []
    start = f"`{'sudo ' if host.node.login.sudo else ''}systemctl start keepalived --no-block`"
    if unit.active == "inactive" and not details:
        step = f"Find out whether it is meant to be off. If not, run {start} there."
    elif is_site:
        step = (
            "If its journal shows a wrong setting, correct the keepalived role's variables. "
            f"In either case, apply the role to that server again. {_NO_HAND_EDITS}"
        )
    else:
        step = f"Correct what its journal reports, and then run {start} there."
    finding = Finding(
        state,
        where=name,
        code=Cause.KEEPALIVED_DOWN,
        details=details,
        diagnose=[format_unit_hint(name, unit.name)],
        fix=[Fix(step, Effect.STARTS)],
        cause=_get_unit_cause(unit),
    )
    # keepalived exits if it cannot use its configuration, which that gate then reports.
    rejected = [f"B.7 {name}"] if unit.result == "exit-code" else []
    causes.add(finding, symptom_of=[Cause.RKE2_ABSENT.on(name), *rejected])


def _add_endpoint_cause(causes: Causes, cluster: Cluster, vip: VipStatus | Unknown | None) -> None:
    """Name the fault that keeps the API from answering at its endpoint, if one does."""
    servers = [node.name for node in cluster.api_servers if node.name not in causes.absent_nodes]
    servers = servers or [cluster.first_control_plane.name]
    holders = vip.holders if isinstance(vip, VipStatus) else ()
    if isinstance(vip, VipStatus) and not holders:
        faults = (Cause.API_DOWN, Cause.KEEPALIVED_DOWN, Cause.SUPERVISOR_DOWN)
        blamed = [causes.find(fault.on(name) for fault in faults) for name in servers]
        if not all(blamed) and any(isinstance(status.vip, Unknown) for status in vip.nodes):
            return
        working = [name for name, fault in zip(servers, blamed, strict=True) if not fault]
        finding = Finding(
            f"no server holds the VIP {cluster.network.vip}",
            expected="expected 1",
            code=Cause.VIP_UNASSIGNED,
            details=[] if all(blamed) else [_describe_candidates(servers, blamed)],
            hint=format_unit_hint(", ".join(servers), "keepalived"),
            subjects=[Subject(Kind.KEEPALIVED, name) for name in working],
        )
        # One working server is enough to hold the VIP.
        scripts = [Cause.CHECK_SCRIPT.on(name) for name in working]
        deeper = scripts or [cause.id for cause in blamed if cause]
        causes.add(finding, Cause.VIP_UNASSIGNED, Cause.ENDPOINT_DOWN, symptom_of=deeper)
        return
    blamed = [causes.find([Cause.API_DOWN.on(name)]) for name in holders or servers]
    if all(blamed) and blamed[0]:
        causes.by_name[Cause.ENDPOINT_DOWN] = blamed[0]


def _add_firewall_cause(causes: Causes, ctx: Context, holder: _HostState) -> Query[None]:
    """Add the fault of a VIP holder whose API is ready, but closed to the admin host."""
    if not (isinstance(holder.readyz, Readyz) and holder.readyz.ready):
        return
    source = ctx.cluster.admin_host
    port = ServerPort(holder.node, ctx.cluster.network.api_port, "the Kubernetes API")
    find_closed = ctx.query(Ports).find_closed.subquery
    if closed := (yield find_closed(source, [port.destination], ctx.limits.connect)):
        finding = describe_blocked_port(port, {source: closed[port.destination]})
        causes.add(finding.copy_with(code=Cause.ENDPOINT_DOWN), Cause.ENDPOINT_DOWN)


def _describe_candidates(servers: Sequence[str], faults: Sequence[Finding | None]) -> str:
    """Return a sentence about the servers that have no fault and still do not hold the VIP."""
    names = ", ".join(name for name, fault in zip(servers, faults, strict=True) if not fault)
    return f"keepalived runs and the API is ready on {names}"


def _add_silent_kubelet_causes(causes: Causes, cluster: Cluster, registered: NodeList) -> None:
    """Add the fault of each node that does not report, unless its host has shown the reason.

    The API's status of such a node's pods is stale, so they must not be blamed for it.
    """
    names = {node.name for node in cluster.nodes}
    for node in registered.nodes:
        alias = Cause.RKE2_DOWN.on(node.name)
        if node.name in names and node.ready_status == "Unknown" and not causes.find([alias]):
            finding = build_silent_kubelet_finding(node)
            causes.add(finding, alias, symptom_of=[Cause.API_DOWN.on(node.name)])


def _add_pod_causes(causes: Causes, ctx: Context, registered: NodeList) -> Query[None]:
    """Add the faults of the components of the pod network and of DNS."""
    cluster = ctx.cluster
    components = ctx.query(pods.Components)
    has_proxies = cluster.has(Part.CILIUM) and cluster.has(Part.KUBE_PROXY)
    daemonsets, agents, operators, relays, coredns, proxies = yield (
        ctx.query(DaemonSets).all_daemonsets.subquery(),
        components.agents.subquery(),
        components.operators.subquery(),
        components.relay.subquery(),
        components.coredns.subquery(),
        components.kube_proxies.subquery() if has_proxies else None,
    )
    if cluster.has(Part.CILIUM):
        joined = [node for node in cluster.nodes if node.name in registered.names]
        if not agents.pods and all(daemonset.name != "cilium" for daemonset in daemonsets):
            names = [Cause.CILIUM_AGENT.on(node.name) for node in joined]
            causes.add(_build_no_cilium_finding(cluster), Cause.CILIUM_ABSENT, *names)
            return
        _add_component_causes(causes, Cause.CILIUM_OPERATOR, pods.CILIUM_OPERATOR, operators)
        # In a new cluster, every agent waits for an operator to register Cilium's CRDs.
        has_operator = any(pod.node for pod in operators.pods)
        has_agent = any(pod.healthy for pod in agents.pods)
        for node in joined:
            # Without any kube-proxy, the examination of an agent finds the setting at fault.
            if proxies and proxies.pods:
                _add_proxy_cause(causes, node, agents, proxies)
            _add_agent_cause(causes, node, agents, needs_operator=not (has_operator or has_agent))
    if cluster.has(Part.HUBBLE):
        _add_component_causes(causes, Cause.HUBBLE_RELAY, pods.HUBBLE_RELAY, relays)
    # One pod of CoreDNS that works is enough to answer.
    if not any(pod.healthy for pod in coredns.pods):
        _add_component_causes(causes, Cause.COREDNS, pods.COREDNS, coredns)


def _build_no_cilium_finding(cluster: Cluster) -> Finding:
    """Return the finding for a cluster without Cilium's DaemonSet."""
    step = "Install Cilium's chart, or correct the inventory."
    if cluster.has(Part.RUNBOOK_SITE):
        step = "Run Cilium's playbook. If that has failed, read its output first."
    return Finding(
        "Cilium is not installed",
        code=Cause.CILIUM_ABSENT,
        details=["there is no DaemonSet cilium, and no pod has the label k8s-app=cilium"],
        hint=Fix(step, Effect.STARTS),
    )


def _add_proxy_cause(causes: Causes, node: Node, agents: PodList, proxies: PodList) -> None:
    """Add the fault of a node's kube-proxy, if the Cilium agent there runs and is not Ready."""
    has_waiting_agent = any(
        pod.node == node.name and not pod.healthy and (pod.phase == "Running" or pod.restarts)
        for pod in agents.pods
    )
    if not has_waiting_agent or causes.find([Cause.RKE2_DOWN.on(node.name)]):
        return
    for finding in map(
        Finding, pods.check_one_ready_pod_per_node(proxies, pods.KUBE_PROXY, [node])
    ):
        details = (*finding.details, "the Cilium agent needs it to reach the API's Service")
        causes.add(finding.copy_with(code=Cause.KUBE_PROXY, details=details))


def _add_agent_cause(causes: Causes, node: Node, agents: PodList, *, needs_operator: bool) -> None:
    """Add the fault of a node whose Cilium agent is missing or not Ready."""
    own_pods = [pod for pod in agents.pods if pod.node == node.name]
    names = [
        Cause.CILIUM_AGENT,
        *(Cause.CILIUM_AGENT.on(pod.name) for pod in own_pods),
    ]
    down = causes.find([Cause.RKE2_DOWN.on(node.name)])
    if down:
        # Without a kubelet, a pod keeps the status that it last had.
        for name in (*names, Cause.CILIUM_AGENT.on(node.name)):
            causes.by_name.setdefault(name, down)
    elif not any(pod.healthy for pod in own_pods):
        agent = pods.CILIUM_AGENT
        findings = pods.check_one_ready_pod_on_each(
            own_pods, agent.name, [node], Diagnose(agent.hint)
        )
        finding = Finding(add_subjects(findings[0], agent.subjects), code=Cause.CILIUM_AGENT)
        deeper = [*finding.symptom_of, Cause.KUBE_PROXY.on(node.name)]
        if needs_operator and any(pod.phase == "Running" for pod in own_pods):
            deeper.append(Cause.CILIUM_OPERATOR)
        causes.add(finding, *names, symptom_of=deeper)


def _add_component_causes(
    causes: Causes, cause: Cause, component: pods.Component, pod_list: PodList
) -> None:
    """Add a fault for each pod of a Deployment that is not Ready, or for its lack of pods."""
    for finding in map(Finding, pods.check_component_running(pod_list, component, min_pods=1)):
        deeper = [Cause.RKE2_DOWN.on(finding.where), *finding.symptom_of]
        # The operator uses the host's network, so it needs no agent.
        if cause is not Cause.CILIUM_OPERATOR:
            deeper.append(Cause.CILIUM_AGENT.on(finding.where))
        causes.add(finding.copy_with(code=cause), cause, symptom_of=deeper)
