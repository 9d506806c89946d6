"""Collects the evidence about a failed node: its state, logs, settings, ports and etcd member."""

import re
from collections.abc import Generator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from ipaddress import ip_address
from typing import Any, Final, cast

from rke2_acceptance.cluster.inventory.cluster import Role
from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.cluster.queries.context import collect_findings
from rke2_acceptance.cluster.queries.findings import Finding, Fix, Level, split_into_findings
from rke2_acceptance.cluster.queries.host.tcp import Ports, TcpResult
from rke2_acceptance.cluster.queries.host.units import Units
from rke2_acceptance.cluster.queries.known_causes import Log
from rke2_acceptance.cluster.queries.kube.kubectl import build_kubectl_get, parse_kubectl_result
from rke2_acceptance.cluster.queries.kube.nodes import (
    NodeList,
    Nodes,
    RegisteredNode,
    build_node_list_request,
    parse_nodes,
)
from rke2_acceptance.cluster.queries.query import Observer, or_unknown
from rke2_acceptance.cluster.queries.requests import HostCommand
from rke2_acceptance.cluster.queries.results import (
    ParseError,
    Unknown,
    parse_stdout,
    require_success,
)
from rke2_acceptance.cluster.transport.adaptation import DATA_DIR
from rke2_acceptance.common.findings.repairs import Edit, Effect, Precondition
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.etcd.clusters import EtcdClusters
from rke2_acceptance.components.etcd.etcd import find_member_nodes
from rke2_acceptance.components.etcd.spare_quorum import (
    EtcdState,
    query_etcd_state,
    query_peers_member_list,
)
from rke2_acceptance.components.etcd.start_hazards import ServerStarts
from rke2_acceptance.components.nodes.api import Api
from rke2_acceptance.components.nodes.journal import build_timestamp_command, parse_epoch_timestamp
from rke2_acceptance.components.nodes.killall import Killall
from rke2_acceptance.components.nodes.listeners import ETCD_CLIENT_PORT, ETCD_PEER_PORT
from rke2_acceptance.components.nodes.passwords import (
    register_registry_passwords,
    register_template_passwords,
)
from rke2_acceptance.components.nodes.path_lookup import query_paths
from rke2_acceptance.components.nodes.private_files import PrivateFiles
from rke2_acceptance.components.nodes.restore_guard import RestoreGuards
from rke2_acceptance.components.nodes.setting_keys import get_component_flags, get_value, is_enabled
from rke2_acceptance.components.nodes.setting_values import reduce_settings, reveal_value
from rke2_acceptance.components.nodes.start_rules import identity, server_url, tokens
from rke2_acceptance.components.nodes.start_rules.host_facts import Listener, parse_listeners
from rke2_acceptance.components.nodes.start_rules.prerequisites import check_node_prerequisites
from rke2_acceptance.components.nodes.start_rules.shared_settings import (
    ServerSettings,
    check_shared_settings,
)
from rke2_acceptance.components.nodes.start_rules.values import check_values
from rke2_acceptance.components.nodes.startup import Startup, StartupSettings
from rke2_acceptance.components.nodes.yaml_file import InvalidFileError
from rke2_acceptance.operations.diagnosis.examination.host_evidence import (
    HostEvidence,
    query_host_evidence,
)
from rke2_acceptance.operations.diagnosis.examination.log_reader import (
    build_log_requests,
    build_moved_log_request,
)
from rke2_acceptance.operations.diagnosis.examination.other_end import OtherEnd, query_other_end
lazy from rke2_acceptance.cluster.inventory.access import Rke2Paths
lazy from rke2_acceptance.cluster.inventory.cluster import Node
lazy from rke2_acceptance.cluster.queries.context import Context
lazy from rke2_acceptance.cluster.queries.host.units import Unit
lazy from rke2_acceptance.cluster.queries.prefetch import BatchClient
lazy from rke2_acceptance.cluster.queries.query import Query
lazy from rke2_acceptance.cluster.queries.requests import Result
lazy from rke2_acceptance.components.nodes.setting_keys import ConfigValues

_MAX_PROBED_SERVERS: Final = 5
_MAX_READ_SERVERS: Final = 3
_MAX_COMPARED_SERVERS: Final = 2
_PROBE_SECONDS: Final = 3.0
_ETCD_PORTS: Final = (ETCD_CLIENT_PORT, ETCD_PEER_PORT)
_TEMPLATES: Final = f"{DATA_DIR}/agent/etc/containerd/*.tmpl"
_KUBELET_KUBECONFIG: Final = f"{DATA_DIR}/agent/kubelet.kubeconfig"
_REMOTE_SERVER: Final = re.compile(
    r"\bserver: https://(?!127\.|\[::1\]|localhost:)([\w.:\[\]-]{1,260}:\d{1,5})/?$", re.MULTILINE
)


@dataclass(frozen=True, slots=True)
class NodeState:
    """Whether RKE2 works on a node. `registered` is None if the node has no Node object."""

    unit: Unit
    is_api_ready: bool
    registered: RegisteredNode | Unknown | None
    paths: Rke2Paths

    @property
    def is_running(self) -> bool:
        """Return whether RKE2 has told systemd that it has started, and still runs."""
        return self.unit.sub == "running"

    @property
    def has_started(self) -> bool:
        """Return whether RKE2 runs, and so does its API server if it has one."""
        return self.is_running and self.is_api_ready


@dataclass(frozen=True, slots=True)
class Evidence:
    """What was read about a failed node.

    Attributes:
        now: The time on the node's clock.
        logs: The result of reading each log, or None if its path cannot be used.
        violations: The findings of the rules for a start of RKE2.
        ports: The result of the connection from the node to each `address/port`.
        has_blocked_port: Whether a port is blocked between the node and a server that is up.
        is_member_running: Whether the node's etcd answers on its own host.
        measured: The preconditions of disruptive repairs that were measured to hold.
        moved_logs: The paths of the logs that a setting has moved.
        pinned_server: The `host:port` in the kubelet's kubeconfig, unless it is the local one.
        endangered_mounts: The mounts with RKE2's data that its `rke2-killall.sh` could remove.
        is_restore_open: Whether this node or a server has the start guard of a restore.
        is_etcd_split: Whether the servers form more than one etcd cluster.
        ready_namesake: The name under which it registers, if a Ready Node has that name although
            RKE2 does not run here.
        other_ends: What the other servers have observed of the node.
        host: What the host rules have found, and what differs from a stock host.
        listeners: The processes that listen on any TCP port.
        error_id: The ID by which a failed command refers to a line of the journal.
    """

    state: NodeState
    now: float
    logs: Mapping[Log, Result | None] = field(repr=False)
    violations: list[Finding]
    ports: Mapping[str, TcpResult] | Unknown
    has_blocked_port: bool
    is_member_running: bool
    measured: frozenset[Precondition]
    moved_logs: Mapping[Log, str]
    pinned_server: str
    endangered_mounts: tuple[str, ...] | Unknown = ()
    is_restore_open: bool = False
    is_etcd_split: bool = False
    ready_namesake: str = ""
    other_ends: Sequence[OtherEnd] = ()
    host: HostEvidence = field(default_factory=HostEvidence)
    listeners: Sequence[Listener] = ()
    error_id: str = ""


def query_state(ctx: Context, node: Node) -> Query[NodeState]:
    """Return the node's state, or raise `InconclusiveError` if its host does not answer."""
    unit, readyz, registered, paths = yield (
        ctx.query(Units).rke2.subquery(node),
        or_unknown(ctx.query(Api).local_readyz.subquery(node)) if node.runs_api_server else None,
        or_unknown(_query_node_object(ctx, node)),
        # This reads the settings, and so registers their secrets before any line is quoted.
        query_paths(ctx.query(Startup), node),
    )
    is_api_ready = readyz is None or (not isinstance(readyz, Unknown) and readyz.ready)
    state = NodeState(unit, is_api_ready, registered, node.paths or paths)
    if isinstance(registered, Unknown) and not state.has_started:
        nodes = yield or_unknown(_query_nodes_on_peer(ctx, node))
        if not isinstance(nodes, Unknown):
            registered = nodes.find_node(node.name)
    return replace(state, registered=registered)


def query_evidence(
    ctx: Context, node: Node, state: NodeState, error_id: str = ""
) -> Query[Evidence]:
    """Return the evidence. A part that cannot be read does not hide the others."""
    rules = [_check_identity(ctx, node, state), _check_etcd_member(ctx, node)]
    if not state.has_started:
        # Otherwise RKE2 has started with other settings than those that are on disk now.
        rules += [
            _check_settings(ctx, node, state),
            _check_token(ctx, node),
            check_node_prerequisites(ctx, node),
        ]
    servers = _list_other_servers(ctx, node)[:_MAX_READ_SERVERS]
    answers = yield (
        build_timestamp_command(ctx.cluster, node.name),
        _query_logs(ctx, node),
        [or_unknown(collect_findings(rule)) for rule in rules],
        or_unknown(_probe_ports(ctx, node)),
        query_etcd_state(ctx, node),
        or_unknown(_query_pinned_server(ctx, node)),
        or_unknown(ctx.query(Killall).endangered_mounts.subquery(node)),
        ctx.query(RestoreGuards).is_any_guarded.subquery([node, *_list_other_servers(ctx, node)]),
        [or_unknown(query_other_end(ctx, node, server, _PROBE_SECONDS)) for server in servers],
        query_host_evidence(ctx, node, servers[:_MAX_COMPARED_SERVERS]),
        or_unknown(_query_ready_namesake(ctx, node, state)),
        ctx.query(EtcdClusters).running.subquery(),
        ctx.query(EtcdClusters).preconditions.subquery([node]) if node.runs_etcd else None,
        or_unknown(_query_listeners(ctx, node)),
        or_unknown(_register_moved_registry_passwords(ctx, node)),
        or_unknown(_register_template_passwords(ctx, node)),
    )
    clock, log_results, results, ports, etcd, pinned, mounts, is_guarded = answers[:8]
    other_ends = [end for end in answers[8] if not isinstance(end, Unknown)]
    logs, moved_logs = log_results
    findings = [Finding(row) for rows in results if not isinstance(rows, Unknown) for row in rows]
    violations = [finding for finding in findings if finding.level is Level.FAIL]
    host: HostEvidence = answers[9]
    codes = {finding.code for finding in violations}
    violations += [finding for finding in host.violations if finding.code not in codes]
    now = parse_stdout(require_success(clock), parse_epoch_timestamp)
    has_blocked_port = not isinstance(ports, Unknown) and _is_blocked(ports, etcd.working_peers)
    measured = evaluate_preconditions(state, etcd, ports).union(answers[12] or ())
    ready_namesake = "" if isinstance(answers[10], Unknown) else answers[10]
    if ready_namesake:
        measured -= {Precondition.NODE_IS_NOT_READY}
    if any(end.is_blocked for end in other_ends):
        has_blocked_port = True
        measured -= {Precondition.PORTS_ARE_NOT_BLOCKED}
    return Evidence(
        state,
        now,
        logs,
        violations,
        ports,
        has_blocked_port=has_blocked_port,
        is_member_running=etcd.member is TcpResult.OPEN,
        measured=measured,
        moved_logs=moved_logs,
        pinned_server="" if isinstance(pinned, Unknown) else pinned,
        endangered_mounts=mounts,
        is_restore_open=is_guarded or ctx.has_open_restore,
        is_etcd_split=len(answers[11]) > 1,
        ready_namesake=ready_namesake,
        other_ends=other_ends,
        host=host,
        listeners=() if isinstance(answers[13], Unknown) else answers[13],
        error_id=error_id,
    )


def evaluate_preconditions(
    state: NodeState, etcd: EtcdState, ports: Mapping[str, TcpResult] | Unknown
) -> frozenset[Precondition]:
    """Return which preconditions about the node and etcd hold. One that is unknown does not."""
    registered = state.registered
    is_ready = isinstance(registered, RegisteredNode) and registered.is_ready
    is_not_ready = not is_ready and not isinstance(registered, Unknown)
    may_be_blocked = isinstance(ports, Unknown) or _is_blocked(ports, etcd.working_peers)
    # If all members have the same fault, there is no quorum to lose, and one has to be the first.
    has_nothing_to_lose = etcd.is_leaderless and not state.is_running
    results = {
        Precondition.NODE_IS_DOWN: is_not_ready or not state.is_running,
        Precondition.NODE_IS_NOT_READY: is_not_ready,
        Precondition.ETCD_CAN_SPARE_NODE: etcd.can_spare_node or has_nothing_to_lose,
        Precondition.MEMBER_IS_DOWN: etcd.member is TcpResult.REFUSED,
        Precondition.PEERS_HAVE_QUORUM: etcd.peers_have_quorum,
        Precondition.PORTS_ARE_NOT_BLOCKED: not may_be_blocked,
    }
    return frozenset(precondition for precondition, holds in results.items() if holds)


def _is_blocked(ports: Mapping[str, TcpResult], working_peers: list[Node]) -> bool:
    """Return whether a host that is up drops a port, or a working etcd member is out of reach."""
    answering = {target.split("/")[0] for target in ports if ports[target] is TcpResult.OPEN}
    served = {f"{peer.address}/{port}".lower() for peer in working_peers for port in _ETCD_PORTS}
    dropped = {TcpResult.TIMED_OUT, TcpResult.NO_ROUTE}
    return any(
        (result in dropped and target.split("/")[0] in answering)
        or (result is not TcpResult.OPEN and target in served)
        for target, result in ports.items()
    )


def _query_logs(ctx: Context, node: Node) -> Query[tuple[dict[Log, Result | None], dict[Log, str]]]:
    """Return the ends of the node's logs, and the paths of those that its settings have moved."""
    startup = yield or_unknown(ctx.query(Startup).settings.subquery(node))
    settings = startup.values if isinstance(startup, StartupSettings) else {}
    path = reveal_value(get_component_flags(settings, "kubelet-arg").get("log-file", ""))
    moved = {Log.KUBELET: path} if path else {}
    results = yield build_log_requests(ctx.cluster, node) | {
        log: build_moved_log_request(ctx.cluster, node, moved[log]) for log in moved
    }
    return results, moved


def _query_listeners(ctx: Context, node: Node) -> Query[list[Listener]]:
    """Return the listeners on all ports. The host rules know only RKE2's most important ones."""
    command = "sudo -n ss -Hltnp"
    result = yield HostCommand(node.name, command, ctx.limits.command, secret=True, is_batched=True)
    return parse_listeners(require_success(result).text)


def _query_pinned_server(ctx: Context, node: Node) -> Query[str]:
    """Return the server that an agent's kubelet uses instead of the local load balancer, or ""."""
    if node.role is Role.CONTROL_PLANE:
        return ""
    read_files = ctx.query(PrivateFiles).read.subquery
    files = yield read_files(node, [_KUBELET_KUBECONFIG], are_defaults=True)
    matches = (_REMOTE_SERVER.search(file.read_text()) for file in files.values())
    return next((match[1] for match in matches if match), "")


def _query_ready_namesake(ctx: Context, node: Node, state: NodeState) -> Query[str]:
    """Return the name with which a node that has not started registers, if that Node is Ready."""
    if state.is_running or isinstance(state.registered, Unknown):
        return ""
    startup, host_name = yield (
        ctx.query(Startup).settings.subquery(node),
        ctx.query(Observer).command_on(node.name, "uname -n"),
    )
    name = get_value(startup.values, "node-name") or node.name
    if identity.is_named_after_host(startup.values):
        name = require_success(host_name).text.strip()
    if is_enabled(startup.values, "with-node-id") or name.lower() == node.name:
        namesake = state.registered
    else:
        nodes = yield or_unknown(ctx.query(Nodes).via_api.subquery())
        if isinstance(nodes, Unknown):
            nodes = yield _query_nodes_on_peer(ctx, node)
        namesake = nodes.find_node(name.lower())
    return namesake.name if namesake and namesake.is_ready else ""


def _register_moved_registry_passwords(ctx: Context, node: Node) -> Query[None]:
    """Register the passwords in the file that `private-registry` names, if it is set."""
    startup = yield ctx.query(Startup).settings.subquery(node)
    if path := reveal_value(get_value(startup.values, "private-registry")):
        files = yield ctx.query(PrivateFiles).read.subquery(node, [path])
        for file in files.values():
            register_registry_passwords(file)


def _register_template_passwords(ctx: Context, node: Node) -> Query[None]:
    """Register the passwords in containerd's templates, which its errors can quote."""
    files = yield ctx.query(PrivateFiles).read.subquery(node, [_TEMPLATES], are_defaults=True)
    for file in files.values():
        register_template_passwords(file)


def _query_node_object(ctx: Context, node: Node) -> Query[RegisteredNode | Unknown | None]:
    """Return the node's Node object, from the list of all nodes if that has been requested."""
    if ctx.cluster.api_was_down or ctx.cluster.is_partial:
        return Unknown("the API is not available")
    if cast("BatchClient", ctx.client).get_cached(build_node_list_request(ctx.cluster)):
        return (yield from ctx.query(Nodes).via_api.subquery()).find_node(node.name)
    return (yield from ctx.query(Nodes).node_object.subquery(node))


def _query_nodes_on_peer(ctx: Context, node: Node) -> Query[NodeList]:
    """Return the Nodes through another server's kubectl, the only access before phase E."""
    peers = [server for server in _list_other_servers(ctx, node) if server.runs_api_server]
    # A discovered cluster is already queried with a server's own credentials.
    if ctx.cluster.discovered or not peers:
        raise InconclusiveError("the API is not available")
    result = yield build_kubectl_get(ctx.cluster, "nodes", peers[0].name)
    return parse_kubectl_result(result, parse_nodes)


def _get_last_settings(registered: RegisteredNode | Unknown | None) -> ConfigValues | None:
    """Return the settings of RKE2's last good start, if its Node has recorded them."""
    with suppress(ParseError):
        if isinstance(registered, RegisteredNode) and registered.has_settings:
            return reduce_settings(registered.read_settings())
    return None


def _list_other_servers(ctx: Context, node: Node) -> list[Node]:
    """Return the other servers, except those whose addresses discovery has rejected."""
    servers = ctx.cluster.control_planes
    return [server for server in servers if server != node and not server.unreachable_reason]


def _check_identity(ctx: Context, node: Node, state: NodeState) -> Generator[Any, Any]:
    """Yield a finding if the host's name or address is not that of its Node."""
    if ctx.cluster.is_partial:
        return  # The node is named after its SSH alias.
    startup = yield ctx.query(Startup).settings.subquery(node)
    registered = state.registered if isinstance(state.registered, RegisteredNode) else None
    last_settings = _get_last_settings(registered)
    running = startup.values if last_settings is None else last_settings
    yield from identity.check_identity(ctx, node, startup, running, registered)


def _check_settings(ctx: Context, node: Node, state: NodeState) -> Generator[Any, Any]:
    """Yield a finding for each setting that is invalid, or does not fit the other servers."""
    read_settings = ctx.query(Startup).settings.subquery
    try:
        startup = yield read_settings(node)
    except InvalidFileError as error:
        yield from split_into_findings(error)
        return
    if (yield from _awaits_phase_d(ctx, node)):
        advice = "Phase D sets it up. `rke2-acceptance status` shows which phase is next."
        yield Finding("RKE2 has not been set up on it yet", hint=Fix(advice, Effect.HARMLESS))
        return
    proven = _get_last_settings(state.registered) or {}
    yield from check_values(startup, proven)
    yield from server_url.check_server_url(ctx.cluster, node, startup, proven)
    if node.role is not Role.CONTROL_PLANE:
        return
    results = yield {
        server: (or_unknown(read_settings(server)), or_unknown(_query_node_object(ctx, server)))
        for server in _list_other_servers(ctx, node)
    }
    on_disk = {}
    running = {}
    for server, (files, registered) in (*results.items(), (node, (startup, state.registered))):
        # A server on which RKE2 has not been set up yet has no say.
        if isinstance(files, StartupSettings) and files.files:
            on_disk[server] = files.values
        if (last_settings := _get_last_settings(registered)) is not None:
            running[server] = last_settings
    yield from check_shared_settings(node, startup, ServerSettings(on_disk, running))


def _check_token(ctx: Context, node: Node) -> Generator[Any, Any]:
    """Yield a finding if the node's token is not the cluster's."""
    if not (yield from _awaits_phase_d(ctx, node)):
        cluster_tokens = yield tokens.read_cluster_tokens(ctx, [node])
        yield from tokens.check_node_token(ctx, cluster_tokens, node)


def _awaits_phase_d(ctx: Context, node: Node) -> Query[bool]:
    """Return whether the node is an agent whose settings the runbook's role has yet to write."""
    if node.role is Role.CONTROL_PLANE or not ctx.cluster.has(Part.RUNBOOK_SITE):
        return False
    return bool((yield ctx.query(ServerStarts).is_new_agent.subquery(node)))


def _probe_ports(ctx: Context, node: Node) -> Query[dict[str, TcpResult]]:
    """Connect from the node to its `server`, and to the ports that it needs on other servers."""
    network = ctx.cluster.network
    targets = []
    startup = yield or_unknown(ctx.query(Startup).settings.subquery(node))
    if isinstance(startup, StartupSettings):
        host, port = server_url.split_url(get_value(startup.values, "server"))
        targets += [f"{host}/{port}"] if host else []
    for server in _list_other_servers(ctx, node)[:_MAX_PROBED_SERVERS]:
        ports = [network.supervisor_port]
        ports += [network.api_port] if server.runs_api_server else []
        ports += _ETCD_PORTS if server.runs_etcd and node.runs_etcd else []
        targets += [f"{server.address}/{port}".lower() for port in ports]
    if not targets:
        return {}
    timeout = min(_PROBE_SECONDS, ctx.limits.connect)
    unique = list(dict.fromkeys(targets))
    return (yield from ctx.query(Ports).probe.subquery(node.name, unique, timeout))


def _check_etcd_member(ctx: Context, node: Node) -> Generator[Any, Any]:
    """Yield a finding if the node's etcd member has an address that its host does not have."""
    listing, addresses = yield (
        query_peers_member_list(ctx, node),
        identity.query_addresses(ctx, node),
    )
    for member in listing.members if listing else ():
        if node.name not in find_member_nodes(member, ctx.cluster):
            continue
        for url in member.peer_urls:
            try:
                address = ip_address(server_url.split_url(url)[0])
            except ValueError:
                continue
            if str(address) not in addresses:
                yield Finding(
                    f"its etcd member has the address {address}, which the host does not have",
                    hint=Fix(
                        "give the host that address again, and set it as `node-ip`",
                        Effect.HARMLESS,
                        edits=Edit.IN_PART,
                    ),
                )
