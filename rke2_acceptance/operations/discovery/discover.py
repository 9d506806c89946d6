"""Discovers a cluster in two rounds: the login server first, and then all nodes and the API."""

import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from ipaddress import IPv4Network
from pathlib import Path
from typing import Final

from rke2_acceptance.cluster.inventory.access import Endpoint, Login
from rke2_acceptance.cluster.inventory.cluster import Cluster, Network, Node, Role
from rke2_acceptance.cluster.inventory.limits import Limits
from rke2_acceptance.cluster.inventory.parts import (
    DEFAULT_POD_RANGE,
    DEFAULT_SERVICE_RANGE,
    Cni,
    Part,
)
from rke2_acceptance.cluster.inventory.schema.keys import DEFAULT_IMAGES
from rke2_acceptance.cluster.queries.findings import Finding, Fix
from rke2_acceptance.cluster.queries.requests import (
    CommandResult,
    ConnectionRejected,
    HostCommand,
    NoResponse,
)
from rke2_acceptance.cluster.transport.adaptation import DATA_DIR
from rke2_acceptance.cluster.transport.errors import AuthenticationError, TransportError
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.nodes.identity import build_identity_requests
from rke2_acceptance.components.nodes.path_lookup import PathLookupClient
from rke2_acceptance.operations.discovery.hosts import (
    HostFacts,
    LoginServer,
    build_facts_request,
    query_login_server,
    read_host_facts,
)
from rke2_acceptance.operations.discovery.nodes import (
    apply_host_facts,
    build_nodes,
    choose_login,
    read_aliases,
    reject_if_wrong_machine,
)
from rke2_acceptance.operations.discovery.vip import build_config_request, find_vip, resolve_vip
from rke2_acceptance.operations.health import detection
lazy from rke2_acceptance.cluster.queries.kube.nodes import RegisteredNode
lazy from rke2_acceptance.cluster.queries.requests import Request
lazy from rke2_acceptance.cluster.transport.remote_client import RemoteClient

_MAX_NAME_LENGTH: Final = 40
_PARALLEL_COMMANDS: Final = 32
"""Discovery must log in to the nodes after the first server, and querying more of them at once wins
that time back. The transport still opens at most eight sessions on one host."""


@dataclass(frozen=True, slots=True)
class Discovery:
    """A discovered cluster.

    Attributes:
        cluster: The cluster. Its `discovery_errors` say which detections failed.
        uid: The UID of its namespace kube-system.
        unverified: The names of the nodes that were unreachable or were rejected.
        autoscaled: The names of the agents that an autoscaler may remove.
    """

    cluster: Cluster
    uid: str
    unverified: frozenset[str] = frozenset()
    autoscaled: frozenset[str] = frozenset()


def build_seed(host: str, ssh_config: Path | None, *, rehearsal: bool = False) -> Cluster:
    """Return a cluster that consists of the login server alone, and is named after it."""
    name_parts = re.findall(r"[a-z0-9]+", host.removeprefix("ssh://").rpartition("@")[2].lower())
    name = "-".join(name_parts)[:_MAX_NAME_LENGTH].rstrip("-") or "server"
    pods, services = IPv4Network(DEFAULT_POD_RANGE), IPv4Network(DEFAULT_SERVICE_RANGE)
    return Cluster(
        name=f"lab-{name}" if rehearsal else name,
        source=Path(),
        sha256="",
        rehearsal=rehearsal,
        versions={},
        bastion=None,
        # The address is the server's own view of its API, and is reached through the login.
        nodes=(Node(host, "127.0.0.1", Role.CONTROL_PLANE, login=Login(alias=host)),),
        network=Network(None, 32, None, pods, services, (), cni=Cni.OTHER),
        keepalived=None,
        worker_label=None,
        control_plane_taint=None,
        stop_method=None,
        limits=Limits(parallel_commands=_PARALLEL_COMMANDS),
        gateway=None,
        controller={},
        images=dict(DEFAULT_IMAGES),
        parts=frozenset(),
        entry_node=host,
        ssh_config=ssh_config,
        discovered=True,
    )


def describe_discovery_failure(error: InconclusiveError) -> Finding:
    """Return the error's finding with a cause, so that all checks share one card."""
    reason = Finding(str(error))
    return Finding(reason, cause=reason.cause or "discovery failed")


def mark_undiscovered(cluster: Cluster, reason: Finding) -> Cluster:
    """Return the cluster as one whose nodes are only placeholders, for this reason."""
    nodes = tuple(replace(node, unreachable_reason=reason) for node in cluster.nodes)
    return replace(cluster, nodes=nodes, discovery_errors=(reason,))


def discover_cluster(
    seed: Cluster, client: RemoteClient, *, expects_outage: bool = False
) -> Discovery:
    """Discover the cluster of the seed's server, through a client that was created for the seed.

    Raises:
        InconclusiveError: The server did not tell which nodes there are.
    """
    seed = use_nodes(seed, seed.nodes, client)
    server = query_login_server(seed, client, expects_outage=expects_outage)
    cluster, configured_cni, facts = reach_nodes(seed, server, client)
    unverified = frozenset(node.name for node in cluster.nodes if node.name not in facts)
    cluster, installed = _detect_parts(cluster, configured_cni, facts, client)
    return Discovery(cluster, server.cluster_uid, unverified, installed.autoscaled)


def reach_nodes(
    seed: Cluster, server: LoginServer, client: RemoteClient
) -> tuple[Cluster, Cni | None, dict[str, HostFacts]]:
    """Log in to the reported nodes, and return the cluster, its configured CNI and their facts."""
    nodes = build_nodes(server, seed.nodes[0].login, read_aliases(seed.ssh_config))
    cluster, configured_cni = apply_server_settings(seed, server.nodes, nodes[0].name)
    cluster = use_nodes(cluster, _apply_given_user(nodes, client), client)
    tried = {node.name: node for node in cluster.nodes}

    facts = {cluster.admin_host: server.facts}
    others = cluster.nodes[1:]
    cluster = _query_nodes(cluster, others, facts, client)
    if retried := list(_list_second_attempts(cluster, others, facts, client)):
        tried |= {node.name: node for node in retried}
        by_name = {node.name: node for node in (*cluster.nodes, *retried)}
        cluster = _query_nodes(replace(cluster, nodes=(*by_name.values(),)), retried, facts, client)
    usable = {node.name for node in cluster.nodes if not node.unreachable_reason}
    if seed.api_was_down:
        nodes = [
            node
            if node.name in usable and node.name in facts
            else _keep_for_draft(node, tried[node.name], facts.get(node.name), nodes[0])
            for node in cluster.nodes
        ]
        cluster = replace(cluster, nodes=tuple(nodes))
        client.extend(cluster)
    return cluster, configured_cni, {name: facts[name] for name in facts if name in usable}


def _keep_for_draft(node: Node, reported: Node, facts: HostFacts | None, server: Node) -> Node:
    """Return an unverified node as a restore needs it, which must not overlook any server.

    A host with another machine ID may have been reinstalled. It keeps its address, and the
    transport goes on refusing it. RKE2's prefix is taken to be that of the login server.
    """
    if node.unreachable_reason and not (facts and facts.machine_id == reported.machine_id):
        node = reported
    if node.paths and server.paths:
        return replace(node, paths=replace(node.paths, prefix=server.paths.prefix))
    return node


def change_login_server(
    earlier: Cluster, server: Node, seed: Cluster, client: RemoteClient
) -> Cluster:
    """Return a remembered cluster as it is reached through this server, with the seed's login."""
    login = use_nodes(seed, seed.nodes, client).first_control_plane.login
    aliases = read_aliases(seed.ssh_config)
    nodes = [replace(server, login=login)]
    for node in earlier.nodes:
        if node.name == server.name:
            continue
        if node.login.address or earlier.ssh_config != seed.ssh_config:
            nodes.append(replace(node, login=choose_login(node, login, aliases)))
        else:
            nodes.append(replace(node, login=replace(node.login, via=None)))
    cluster = replace(earlier, entry_node=server.name, ssh_config=seed.ssh_config)
    return use_nodes(cluster, _apply_given_user(nodes, client), client)


def describe_login_server(seed: Cluster, client: RemoteClient) -> Cluster:
    """Return a partial cluster that has only the server whose API is down.

    Without a Node object its paths are not known, so they are read from its settings.
    """
    server = _name_login_node(seed)
    name = server.name
    cluster = use_nodes(replace(seed, entry_node=name, is_partial=True), [server], client)
    command = f"sudo -n test -d {DATA_DIR}/server/db/etcd/member"
    request = HostCommand(name, command, seed.limits.command)
    result = PathLookupClient(cluster, client).send([request])[request]
    has_etcd = isinstance(result, CommandResult) and result.rc == 0
    return replace(cluster, nodes=(replace(cluster.node(name), has_etcd=has_etcd),))


def describe_login_agent(seed: Cluster, reason: str, client: RemoteClient) -> Cluster:
    """Return a partial cluster in which only the agent that `--ssh` names can be checked.

    Every cluster has a server, so one that is never contacted stands for the unknown ones.
    """
    agent = replace(_name_login_node(seed), role=Role.WORKER)
    server = replace(seed.first_control_plane, name="unknown-server", unreachable_reason=reason)
    cluster = replace(seed, entry_node=agent.name, is_partial=True, discovery_errors=(reason,))
    return use_nodes(cluster, [server, agent], client)


def _name_login_node(seed: Cluster) -> Node:
    """Return the seed's node with a name without user and port, as commands and advice need it."""
    node = seed.first_control_plane
    host = node.name.rpartition("@")[2]
    return replace(node, name=host if detection.NAME_PATTERN.fullmatch(host) else seed.name)


def _query_nodes(
    cluster: Cluster, nodes: Iterable[Node], facts: dict[str, HostFacts], client: RemoteClient
) -> Cluster:
    """Add the facts of these nodes to `facts`, and return the cluster with what they show.

    Later requests to the API and the login server are sent now, while the logins take their time.
    """
    requests = {
        node.name: build_facts_request(cluster, node.name)
        for node in nodes
        if not node.unreachable_reason
    }
    batch: list[Request] = [*requests.values()]
    if not cluster.api_was_down:
        batch += [*detection.list_requests(cluster), *build_identity_requests(cluster)]
    if facts[cluster.admin_host].uses("keepalived"):
        batch.append(build_config_request(cluster, cluster.admin_host))
    # For a node with a machine ID, the transport uses sudo to compare the CA. Behind an alias that
    # has to wait until the node has also shown the address that it reports.
    unguarded = (
        replace(node, machine_id=None) if node.name in requests and not node.login.address else node
        for node in cluster.nodes
    )
    client.extend(replace(cluster, nodes=tuple(unguarded)))
    results = client.send(batch)

    def apply_result(node: Node) -> Node:
        try:
            facts[node.name] = read_host_facts(results[requests[node.name]])
        except InconclusiveError as error:
            # An unreachable node stays as it is, and the checks report it.
            return reject_if_wrong_machine(node, str(error))
        return apply_host_facts(node, facts[node.name])

    checked = (apply_result(node) if node.name in requests else node for node in cluster.nodes)
    client.extend(cluster := replace(cluster, nodes=tuple(checked)))
    return cluster


def _list_second_attempts(
    cluster: Cluster, nodes: Iterable[Node], facts: dict[str, HostFacts], client: RemoteClient
) -> Iterator[Node]:
    """Yield the nodes with an alias of their own for which another login may work, with that."""
    server_login = cluster.node(cluster.admin_host).login
    for node in nodes:
        host = facts.get(node.name)
        if node.unreachable_reason or node.login.address:
            continue
        if host and host.machine_id != node.machine_id:
            if cluster.api_was_down and str(node.address) in host.addresses:
                continue  # It may have been reinstalled, and a draft leaves that to the operator.
            # Two clusters often have nodes of the same name, and only one can have the alias.
            yield replace(node, login=replace(server_login, address=str(node.address)))
        elif not host and node.login.via:
            # The server may not be allowed to reach the node, so its ProxyCommand runs after all.
            # A node that has refused the login is not asked again.
            failure = client.bastion.get_host(node.name).connector.failure
            if not isinstance(failure, AuthenticationError):
                yield replace(node, login=replace(node.login, via=None))


def _apply_given_user(nodes: Sequence[Node], client: RemoteClient) -> Sequence[Node]:
    """Return the nodes with the user of `--ssh USER@HOST` in the logins of their own aliases.

    An alias keeps its user if the SSH configuration gives it another one than it gives HOST.
    """
    user, _, host = str(nodes[0].login.alias).removeprefix("ssh://").rpartition("@")
    if not user:
        return nodes

    def find_configured_user(alias: str) -> str | None:
        try:
            return client.bastion.ssh_config.resolve(alias, use_proxy=False)[-1].user
        except TransportError:
            return None

    def apply_user(node: Node) -> Node:
        alias = None if node.login.address else node.login.alias
        if alias and find_configured_user(alias) == find_configured_user(host):
            return replace(node, login=replace(node.login, user=user))
        return node

    return [nodes[0], *map(apply_user, nodes[1:])]


def use_nodes(cluster: Cluster, nodes: Iterable[Node], client: RemoteClient) -> Cluster:
    """Return the cluster with these nodes, fitted to their aliases, and hand it to the client."""
    client.extend(cluster := replace(cluster, nodes=tuple(nodes)))

    def fit_login(node: Node) -> Node:
        if node.unreachable_reason or node.login.address:
            return node
        try:
            peer = client.bastion.get_peer(node.name)
        except TransportError:
            return node  # The first command on the node reports why the alias is unusable.
        # A ProxyCommand for each node would log in to its jump host once for each node.
        via = cluster.admin_host if peer.proxy_command and node.name != cluster.admin_host else None
        return replace(node, login=replace(node.login, sudo=peer.user != "root", via=via))

    client.extend(cluster := replace(cluster, nodes=tuple(map(fit_login, cluster.nodes))))
    return cluster


def apply_server_settings(
    seed: Cluster, nodes: Sequence[RegisteredNode], server_name: str
) -> tuple[Cluster, Cni | None]:
    """Return the cluster with the named server's settings, and the CNI that RKE2 installs."""
    reported = next(node for node in nodes if node.name == server_name)
    if not reported.runs_api_server:
        # The ranges, the profile and the CNI are settings of the servers with a control plane.
        reported = next((node for node in nodes if node.runs_api_server), reported)
    settings = detection.read_server_settings(reported)
    endpoint = detection.find_shared_endpoint(nodes)
    cluster_network = replace(
        seed.network,
        pods=settings.pods,
        pods_v6=settings.pods_v6,
        services=settings.services,
        services_v6=settings.services_v6,
        domain=settings.domain,
        tls_san=detection.list_certificate_names(nodes),
        endpoint=Endpoint(str(endpoint)) if endpoint else None,
    )
    cluster = replace(
        seed,
        network=cluster_network,
        cis_profile=settings.cis_profile,
        disabled=settings.disabled,
        entry_node=server_name,
    )
    return cluster, settings.cni


def _detect_parts(
    cluster: Cluster, configured_cni: Cni | None, facts: dict[str, HostFacts], client: RemoteClient
) -> tuple[Cluster, detection.Installed]:
    """Return the cluster with its CNI, its parts and its VIP, and what was found to run in it.

    If a detection fails, `discovery_errors` keeps the checks of all parts from being left out.
    """
    errors, joined = [], cluster.network.endpoint
    endpoint_error = _bypass_endpoint_if_down(cluster, client)
    try:
        installed = detection.detect_installed(cluster, client)
    except InconclusiveError as error:
        errors.append(_describe_failure("which CNI and which parts are installed", error))
        installed = detection.Installed((), frozenset(), None)
    cni = installed.get_cni(configured_cni)
    found = set(installed.get_parts(cni))
    vip = None
    try:
        if installed.kube_vip:
            vip = resolve_vip(cluster, installed.kube_vip, client)
        elif vip := find_vip(cluster, facts, client):
            found.add(Part.KEEPALIVED)
    except InconclusiveError as error:
        holder = "kube-vip" if installed.kube_vip else "keepalived"
        errors.append(_describe_failure(f"which address {holder} holds", error))
        found.discard(Part.KUBE_VIP)
    # If kube-vip was given a name, the API's certificate may be valid only for that name.
    own_endpoint = Endpoint(str(installed.kube_vip or vip)) if vip else None
    endpoint = (None if endpoint_error else joined) or own_endpoint
    cluster = replace(
        cluster,
        network=replace(cluster.network, cni=cni, vip=vip, endpoint=endpoint),
        parts=frozenset(found),
        discovery_errors=tuple(errors),
        # A VIP stays the endpoint while it is down, and its own checks report that.
        endpoint_error=None if endpoint == joined else endpoint_error,
    )
    return cluster, installed


def _bypass_endpoint_if_down(cluster: Cluster, client: RemoteClient) -> Finding | None:
    """Point the client at the servers if they answer and the endpoint does not, and return why.

    Nodes need their `server` only to join. It may forward only port 9345, may be out of the
    servers' own reach, or may be a first server that no longer exists.
    """
    endpoint, request = cluster.network.endpoint, detection.list_requests(cluster)[0]
    result = client.send([request])[request] if endpoint else None
    if not isinstance(result, ConnectionRejected | NoResponse):
        return None
    client.extend(replace(cluster, network=replace(cluster.network, endpoint=None)))
    if isinstance(client.send([request])[request], ConnectionRejected | NoResponse):
        return None
    return Finding(
        f"the nodes have joined through {endpoint}, but the API does not answer there",
        details=[Finding(result.reason).observed, "the servers' own addresses were used instead"],
        hint=Fix(
            "repair it; if it is not meant to serve the API, use the inventory that `init` writes, "
            "which leaves it out"
        ),
    )


def _describe_failure(question: str, error: InconclusiveError) -> Finding:
    """Return the finding for a detection that failed, with the advice of its cause."""
    cause = Finding(str(error))
    return Finding(
        f"discovery could not find out {question}",
        details=[cause.observed, *cause.details],
        hint=cause.hint,
    )
