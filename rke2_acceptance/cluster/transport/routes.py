"""Works out from the inventory alone how each host and the API are reached. It contacts nothing."""

from dataclasses import replace

from rke2_acceptance.cluster.inventory.access import Endpoint, Login
from rke2_acceptance.cluster.inventory.parts import Part
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node


def list_logins(cluster: Cluster) -> dict[str, Login]:
    """Return the login of every host by name. One without an alias always has an address."""
    logins: dict[str, Login] = {}
    if bastion := cluster.bastion:
        logins[bastion.name] = bastion.login
        if not bastion.login.alias:
            logins[bastion.name] = replace(
                bastion.login,
                address=bastion.address,
                port=bastion.port,
                user=bastion.user,
                key=bastion.key,
                known_hosts=bastion.known_hosts,
            )
    for node in cluster.nodes:
        login = node.login
        if bastion and login == Login():
            login = _derive_login(logins[bastion.name], bastion.name, str(node.address))
        elif not login.alias:
            via = login.via or (bastion.name if bastion else None)
            login = replace(login, address=login.address or str(node.address), via=via)
        logins[node.name] = login
    admin = cluster.admin_host
    if gateway := cluster.gateway:
        logins[gateway.name] = _derive_login(logins[admin], admin, str(gateway.address))
    for host in cluster.proxmox:
        login = _derive_login(logins[admin], admin, host.address)
        logins[host.name] = replace(login, port=host.port, user=host.user)
    return logins


def _derive_login(login: Login, via: str, address: str) -> Login:
    """Return the login for a host behind `via` that has no settings of its own."""
    return replace(login, address=address, port=22, via=via, sudo=True)


def list_hosts_behind(cluster: Cluster, name: str) -> list[str]:
    """Return the other hosts whose login passes through the named node.

    Aliases are not resolved here; see `BastionTransport.list_hosts_behind`.
    """
    logins, node = list_logins(cluster), cluster.node(name)
    own_names = get_known_names(node)
    own = logins[name]
    is_jump_host = any(
        own_names & {hop.alias, hop.address}
        or (hop.address and (hop.address, hop.port or 22) == (own.address, own.port or 22))
        for hop in cluster.jump_hosts
    )

    def passes_through(host: str) -> bool:
        visited: list[str] = []
        while (via := logins[host].via) and via in logins and via not in visited:
            visited.append(host := via)
        return name in visited

    return [host for host in logins if host != name and (is_jump_host or passes_through(host))]


def get_known_names(node: Node) -> set[str]:
    """Return the names and addresses by which SSH settings can refer to the node."""
    # The login's address is left out, because a router may forward its ports to several hosts.
    alias = None if node.login.address else node.login.alias
    return {node.name, alias or node.name, str(node.address), *map(str, node.ip_addresses)}


def list_tunnel_origins(cluster: Cluster, avoid: str | None = None) -> list[str]:
    """Return the hosts that may open tunnels, best first, without those that depend on `avoid`.

    A bastion is the only origin, because gates test what can be reached from there.
    """
    names = [cluster.admin_host]
    if cluster.bastion is None:
        nodes = (*cluster.control_planes, *cluster.workers)
        names += [node.name for node in nodes if not node.unreachable_reason]
    excluded = {avoid, *list_hosts_behind(cluster, avoid)} if avoid else set()
    return [name for name in dict.fromkeys(names) if name not in excluded]


def list_credential_hosts(cluster: Cluster) -> list[str]:
    """Return the servers whose rke2.yaml may be the credential for the API, best first."""
    if cluster.has(Part.RUNBOOK_SITE):
        # The runbook starts the first server long before the others.
        return [cluster.first_control_plane.name]
    admin = cluster.admin_host
    if cluster.discovered:
        # The other nodes are identified by the cluster's CA, so they cannot be its source.
        return [admin]
    names = [node.name for node in cluster.api_servers if not node.unreachable_reason]
    return sorted(names, key=lambda name: name != admin) or [admin]


def list_api_endpoints(cluster: Cluster) -> list[Endpoint]:
    """Return the shared endpoint, or without one each API server, in the order to try them."""
    if cluster.network.endpoint or not cluster.api_servers:
        return [cluster.api_endpoint]
    servers = [node for node in cluster.api_servers if not node.unreachable_reason]
    port = cluster.network.api_port
    return [Endpoint(str(node.address), port) for node in servers or cluster.api_servers]


def is_shared_address(cluster: Cluster, address: str) -> bool:
    """Return whether the address is the VIP or the name of the shared endpoint."""
    endpoint = cluster.network.endpoint
    return address == str(cluster.network.vip) or bool(endpoint and endpoint.host == address)


def get_api_endpoint_at(cluster: Cluster, address: str) -> Endpoint:
    """Return the shared endpoint if it has that address, or else the API server's port there."""
    shared = cluster.network.endpoint
    return (
        shared if shared and shared.host == address else Endpoint(address, cluster.network.api_port)
    )


def get_tls_server_name(cluster: Cluster, address: str) -> str:
    """Return the name for which the API's certificate at that address must be valid.

    The DNS name by which the operator knows a node need not be in the certificate, but every API
    server's certificate has the name `kubernetes`.
    """
    shared = cluster.network.endpoint
    is_node_name = any(node.address == address for node in cluster.nodes)
    return "kubernetes" if is_node_name and not (shared and shared.host == address) else address
