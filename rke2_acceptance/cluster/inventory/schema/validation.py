"""The rules that involve several keys of an inventory. Each rule yields all of its errors.

A rule skips the values that are None, because those are absent or were already reported.
"""

from collections.abc import Hashable, Iterable, Iterator
from ipaddress import IPv4Address
from itertools import combinations

from rke2_acceptance.cluster.inventory import values
from rke2_acceptance.cluster.inventory.cluster import Role
from rke2_acceptance.cluster.inventory.document import InventoryError, Location
from rke2_acceptance.cluster.inventory.parts import DEFAULT_PARTS, Cni, Part
from rke2_acceptance.cluster.inventory.pools import MIN_PLATFORM_WORKERS
from rke2_acceptance.cluster.inventory.schema.keys import VM_KEYS, Required
from rke2_acceptance.cluster.inventory.schema.reader import Section

type Errors = Iterator[InventoryError]
_TYPICAL_RUNBOOK_KEYS = ("keepalived", "worker_label", "control_plane_taint")


def get_parts(root: Section) -> frozenset[Part]:
    """Return the listed parts. Cilium as the network plugin counts as listed."""
    parts = frozenset(filter(None, root["parts"] or ())) if "parts" in root else DEFAULT_PARTS
    return parts | {Part.CILIUM} if root.get_section("network")["cni"] is Cni.CILIUM else parts


def list_machines(root: Section) -> list[Section]:
    """Return the tables of the nodes, the bastion and the gateway."""
    others = (root.get_section("bastion"), root.get_section("gateway"))
    return [*root.list_sections("nodes"), *(other for other in others if other.is_present)]


def validate_inventory(root: Section) -> Errors:
    """Yield an error for each inconsistency between the values of an inventory.

    A value that one rule rejects is invalid for the later rules, so that it is reported once.
    """
    for validate in (
        _validate_kind,
        _validate_routes,
        _validate_machines,
        _validate_roles,
        _validate_pools,
        _validate_parts,
        _validate_logins,
        _validate_networks,
        _validate_addresses,
        _validate_site,
        _validate_proxmox_nodes,
        _validate_runbook_keys,
        _validate_runbook_nodes,
    ):
        for error in list(validate(root)):
            if error.file == root.location.file:
                root.invalidate(error.key)
            yield error


def _validate_kind(root: Section) -> Errors:
    """Require `parts` in a file that was evidently not written for the built-in runbook."""
    if not any(key in root for key in ("parts", *_TYPICAL_RUNBOOK_KEYS)):
        yield root.location.missing_key_error(
            "parts",
            "add `parts: []`, or list the cluster's optional parts; without this key the file "
            "describes a site for the built-in runbook, which needs "
            f"{', '.join(_TYPICAL_RUNBOOK_KEYS)} and more",
        )


def _require_unique(description: str, pairs: Iterable[tuple[Location, Hashable]]) -> Errors:
    """Yield an error for each value that already occurs earlier in the file."""
    first_locations: dict[Hashable, Location] = {}
    for location, value in sorted(pairs, key=lambda pair: pair[0].line):
        if value is not None and (first := first_locations.setdefault(value, location)) != location:
            yield location.error(
                f"found {value}, which is also {first.key} in line {first.line}; "
                f"expected a different {description} for each"
            )


def _locate_all(sections: Iterable[Section], key: str) -> list[tuple[Location, Hashable]]:
    """Return the location and the value of a key in each of the tables."""
    return [(section.locate(key), section[key]) for section in sections]


def _validate_machines(root: Section) -> Errors:
    """Require every machine to have an address, a unique name, and a complete and unique VM."""
    machines = list_machines(root)
    yield from _require_unique("name", _locate_all(machines, "name"))
    yield from _require_unique("VM id", _locate_all(machines, "vm_id"))
    for machine in machines:
        if "address" not in machine and "alias" not in machine:
            has_alias = "alias" in machine.definition.keys
            advice = "expected `address` or `alias`" if has_alias else ""
            yield machine.location.missing_key_error("address", advice)
        if len(missing := [key for key in VM_KEYS if key not in machine]) == 1:
            advice = "expected both `proxmox_node` and `vm_id`, or neither"
            yield machine.location.missing_key_error(missing[0], advice)


def _has_known_roles(root: Section) -> bool:
    """Return whether the role of every node could be read, so that the servers can be counted."""
    return bool(root["nodes"]) and all(
        node is not None and not any(map(node.is_invalid, ("role", "etcd", "api_server")))
        for node in root["nodes"]
    )


def _list_servers(root: Section) -> list[Section]:
    """Return the tables of the servers."""
    return [node for node in root.list_sections("nodes") if node["role"] is Role.CONTROL_PLANE]


def _validate_roles(root: Section) -> Errors:
    """Require an API server, and the keys of a server on servers only."""
    servers = _list_servers(root)
    for node in root.list_sections("nodes"):
        for key in ("vip_priority", "etcd", "api_server"):
            if node["role"] is Role.WORKER and node.values.get(key):
                yield node.locate(key).error("found on an agent, expected on servers only")
    for server in servers:
        if server["etcd"] is False and server["api_server"] is False:
            yield server.locate("api_server").error(
                "found a server with neither etcd nor an API server, expected one of them "
                "or `role: agent`"
            )
    if _has_known_roles(root) and not any(server["api_server"] for server in servers):
        yield root.locate("nodes").error(
            "found no API server, expected a node with `role: server` and without "
            "`api_server: false`"
        )


def _validate_pools(root: Section) -> Errors:
    """Allow `label` only on agents of another pool, and keep enough workers for the runbook."""
    pool_agents = []
    platform_count = 0
    for node in root.list_sections("nodes"):
        location = node.locate("label")
        if not node["label"]:
            platform_count += node["role"] is Role.WORKER
        elif node["role"] is Role.CONTROL_PLANE:
            yield location.error("found on a server, expected on agents only")
        elif node["label"] == root["worker_label"]:
            platform_count += 1
            yield location.error(
                "found the same label as `worker_label`, expected that of another pool; "
                "a platform worker needs no `label`"
            )
        else:
            pool_agents.append(node)
    is_runbook = Part.RUNBOOK_SITE in get_parts(root) and _has_known_roles(root)
    if is_runbook and pool_agents and platform_count < MIN_PLATFORM_WORKERS:
        location = pool_agents[0].locate("label")
        yield location.error(
            f"found only {platform_count} of the agents without `label`, expected at least "
            f"{MIN_PLATFORM_WORKERS} platform workers, as the built-in runbook does; if this node "
            "has lost `worker_label`, label its Node again instead"
        )


def _validate_parts(root: Section) -> Errors:
    """Require what the listed parts depend on."""
    parts, network = get_parts(root), root.get_section("network")
    if Part.CILIUM in parts and network["cni"] not in {None, Cni.CILIUM}:
        reason = "`parts` lists cilium" if "parts" in root else "the file has no `parts` key"
        advice = "remove it there" if "parts" in root else "add `parts: []`"
        yield network.locate("cni").error(
            f"found {network['cni']}, expected cilium because {reason}; {advice}"
        )
    lacks_cilium = not (
        Part.CILIUM in parts or network.is_invalid("cni") or None in (root["parts"] or ())
    )
    lacks_kubeconfig = not (
        root.is_invalid("operations") or "kubeconfig" in (root["operations"] or {})
    )
    for location, part in root.list_located("parts"):
        if part in {Part.HUBBLE, Part.CILIUM_CLI} and lacks_cilium:
            yield location.error(f"found {part} without cilium, expected both or neither")
        elif part is Part.RANCHER_PROVISIONED and Part.RANCHER not in parts:
            yield location.error(f"found {part} without rancher, expected both")
        elif part is Part.CILIUM_CLI and lacks_kubeconfig and Part.RUNBOOK_SITE not in parts:
            yield location.error(
                "found cilium-cli without operations.kubeconfig, expected the kubeconfig that the "
                "command uses; health checks Cilium through the API without this part"
            )
    holders = sorted(parts & {Part.KEEPALIVED, Part.KUBE_VIP})
    if holders and "vip" not in network and Part.RUNBOOK_SITE not in parts:
        advice = f"expected the address that {holders[0]} moves between the servers"
        yield network.location.missing_key_error("vip", advice)


def _validate_logins(root: Section) -> Errors:
    """Require a destination for each jump host, and only one kind of bastion."""
    ssh = root.get_section("ssh")
    for jump_host in ssh.list_sections("jump"):
        if "address" not in jump_host and "alias" not in jump_host:
            yield jump_host.location.missing_key_error("address", "expected `address` or `alias`")
    if root["bastion"] and root["admin_node"]:
        yield root.locate("admin_node").error(
            "found together with `bastion`, expected only one of them"
        )


def _validate_routes(root: Section) -> Errors:
    """Require each `via` to name a host of the inventory and to lead to no loop."""
    nodes, ssh, bastion = root.list_sections("nodes"), root.get_section("ssh"), root["bastion"]
    hosts = [*(root["nodes"] or [None]), *([bastion] if "bastion" in root else [])]
    if not all(host is not None and host["name"] for host in hosts):
        return
    names = {host["name"] for host in hosts}
    references = [(root, "admin_node"), (ssh, "via")]
    for section, key in references + [(node.get_section("ssh"), "via") for node in nodes]:
        if section[key] and section[key] not in names:
            yield section.locate(key).error(
                f"found {section[key]}, expected the name of a node in this inventory"
            )
    routes: dict[str, Section] = {}
    for node in nodes:
        if "via" in (ssh_settings := node.get_section("ssh")):
            routes[node["name"]] = ssh_settings
        elif ssh["via"] != node["name"]:
            routes[node["name"]] = ssh
    # Each node is removed when it is visited, so that all routes together take linear time.
    for start in list(routes):
        path: dict[str, Section] = {}
        name = start
        while name in routes:
            path[name] = routes.pop(name)
            name = path[name]["via"]
        if name in path:
            loop = [*list(path)[list(path).index(name) :], name]
            hosts = loop if len(loop) <= 6 else [*loop[:4], "…", name]
            location = path[name].locate("via")
            yield location.error(
                f"found the loop {' -> '.join(hosts)}, expected a route that begins at a host "
                "without `via`"
            )


def _validate_networks(root: Section) -> Errors:
    """Require networks that do not overlap, and different ports for the API and the supervisor."""
    network = root.get_section("network")
    cidrs = [(network.locate(key), network[key]) for key in ("node_lan", "ceph") if network[key]]
    for key in ("pods", "services"):
        # With the runbook's site these keys are required, so their defaults do not apply.
        is_missing = key not in network and Part.RUNBOOK_SITE in get_parts(root)
        if is_missing or not network[key] or None in network[key]:
            continue
        ranges = [cidr for element in network[key] for cidr in element]
        if sorted(cidr.version for cidr in ranges) in ([4], [4, 6]):
            cidrs += [(network.locate(key), cidr) for cidr in ranges]
        else:
            yield network.locate(key).error(
                f"found {', '.join(map(str, ranges[:3]))}, expected one IPv4 network and at most "
                "one IPv6 network"
            )
    # A default comes first, so that the error is located at a key that the file has.
    cidrs.sort(key=lambda pair: (pair[0].key.removeprefix("network.") in network, pair[0].line))
    for (earlier, first), (later, second) in combinations(cidrs, 2):
        if first.version == second.version and first.overlaps(second):
            is_stated = earlier.key.removeprefix("network.") in network
            origin = f"in line {earlier.line}" if is_stated else "(the default)"
            yield later.error(
                f"found {second}, which overlaps {earlier.key} {first} {origin}; "
                "expected disjoint networks"
            )
    if network["api_port"] and network["api_port"] == network["supervisor_port"]:
        location = network.locate("supervisor_port" if "supervisor_port" in network else "api_port")
        yield location.error(
            f"found {network['api_port']} for the API and the supervisor, "
            "expected two different ports"
        )


def _validate_addresses(root: Section) -> Errors:
    """Require unique addresses that lie in `network.node_lan`, if the inventory names one."""
    nodes, network = root.list_sections("nodes"), root.get_section("network")
    bastion, vip, lan = root.get_section("bastion"), network["vip"], network["node_lan"]
    addresses = [
        *_locate_all([*nodes, root.get_section("gateway")], "address"),
        (bastion.locate("lan_address"), bastion["lan_address"]),
        (network.locate("vip"), vip and vip.ip),
    ]
    others = [pair for node in nodes for pair in node.list_located("other_addresses")]
    yield from _require_unique("address", addresses + others)
    yield from _require_unique("address", network.list_located("tls_san"))
    for node in nodes:
        if bastion["address"] and bastion["address"] == node["address"]:
            yield bastion.locate("address").error(
                f"found {node['address']}, which is also {node.location.key}.address; expected the "
                "bastion's own address, or `ssh: {via: NODE}` instead of `bastion`"
            )
    if lan is None:
        return
    reserved = (lan.network_address, lan.broadcast_address) if lan.prefixlen < 31 else ()
    ipv4 = [pair for pair in addresses if isinstance(pair[1], IPv4Address)]
    outside = [pair for pair in ipv4 if pair[1] not in lan or pair[1] in reserved]
    if len(outside) == len(ipv4) > 1:
        yield network.locate("node_lan").error(
            f"found {lan}, expected the network of the nodes, such as that of {ipv4[0][1]}"
        )
        return
    for location, address in outside:
        expected = f"the address of a machine in network.node_lan {lan}"
        yield location.error(f"found {address}, expected {expected}")


def _validate_site(root: Section) -> Errors:
    """Require the `ceph`, `group_vars` and `tofu` tables to be usable."""
    network, ceph = root.get_section("network"), root.get_section("ceph")
    if ceph.is_present and "ceph" not in network:
        yield ceph.location.error(
            "found without network.ceph, expected the monitors' network there"
        )
    for location, monitor in ceph.list_located("monitors"):
        if network["ceph"] and monitor not in network["ceph"]:
            expected = f"an address in network.ceph {network['ceph']}"
            yield location.error(f"found {monitor}, expected {expected}")
    if (group_vars := root["group_vars"]) and set(group_vars.values) <= {"file"}:
        yield group_vars.location.error("found no variable, expected at least one")
    if (tofu := root.get_section("tofu"))["host"] and tofu["chdir"]:
        read = values.read_bastion_path if tofu["host"] == "bastion" else values.read_local_path
        try:
            read(tofu.sources["chdir"])
        except InventoryError as error:
            yield error


def _validate_proxmox_nodes(root: Section) -> Errors:
    """Require each Proxmox node to host an inventory VM and to have a unique name and address."""
    machines = list_machines(root)
    proxmox = {name: node for name, node in (root["proxmox"] or {}).items() if node}
    names = {machine["name"] for machine in machines}
    hosting = {machine["proxmox_node"] for machine in machines}
    is_hosting_known = not (
        any(map(root.is_invalid, ("nodes", "bastion", "gateway")))
        or any(machine.is_invalid("proxmox_node") for machine in machines)
    )
    for name, node in proxmox.items():
        if is_hosting_known and name not in hosting:
            yield node.location.error(
                "no VM of this inventory is on it, expected one that a `proxmox_node` names"
            )
        elif name in names:
            yield node.location.error("is also a machine of this inventory, expected a unique name")
    endpoints = [
        (node.locate("address"), f"{node['address']} port {node['port']}")
        for node in proxmox.values()
        if node["address"] and node["port"]
    ]
    yield from _require_unique("address", endpoints)


def _validate_runbook_keys(root: Section) -> Errors:
    """Require the keys that the built-in runbook needs, and say how to do without the runbook."""
    if Part.RUNBOOK_SITE not in get_parts(root):
        return
    bastion, ssh = root.get_section("bastion"), root.get_section("ssh")
    missing = [
        (section, name)
        for section in (root, bastion, root.get_section("network"))
        for name, key in section.definition.keys.items()
        if section.is_present and key.required is Required.FOR_RUNBOOK and name not in section
    ]
    if Part.KEEPALIVED in get_parts(root) and "keepalived" not in root:
        missing.append((root, "keepalived"))
    if bastion.is_present and "alias" not in bastion:
        keys = [key for key in ("user", "known_hosts") if key not in bastion and key not in ssh]
        missing += [(bastion, key) for key in keys]
    remedy = "remove runbook-site from `parts`" if "parts" in root else "add `parts: []`"
    for section, name in missing:
        advice = [
            section.definition.keys[name].advice,
            f"the built-in runbook needs it, so {remedy} for any other cluster",
        ]
        yield section.location.missing_key_error(name, "; ".join(filter(None, advice)))


def _validate_runbook_nodes(root: Section) -> Errors:
    """Require the addresses, quorum, priorities and `tls_san` that the built-in runbook assumes."""
    if Part.RUNBOOK_SITE not in get_parts(root):
        return
    servers, network = _list_servers(root), root.get_section("network")
    if network["vip"] and "/" not in network.sources["vip"].node.value:
        yield network.locate("vip").error(
            f"found {network['vip'].ip}, expected it with the prefix length that keepalived gives "
            f"it, such as {network['vip'].ip}/24"
        )
    for node in root.list_sections("nodes"):
        if node["address"] and not isinstance(node["address"], IPv4Address):
            yield node.locate("address").error(
                f"found {node['address']}, expected an IPv4 address, as the built-in runbook does"
            )
    members = sum(bool(server["etcd"]) for server in servers)
    if _has_known_roles(root) and servers and members % 2 == 0:
        yield root.locate("nodes").error(
            f"found {members} etcd members, expected an odd number: etcd's quorum needs a majority"
        )
    for server in servers:
        if Part.KEEPALIVED in get_parts(root) and "vip_priority" not in server:
            advice = f"expected keepalived's priority of {server['name'] or 'this server'}"
            yield server.location.missing_key_error("vip_priority", advice)
    yield from _require_unique("priority", _locate_all(servers, "vip_priority"))
    if network["tls_san"] is None or None in network["tls_san"]:
        return
    required = {"network.vip": network["vip"] and network["vip"].ip}
    required |= {server["name"] or server.location.key: server["address"] for server in servers}
    listed = set(network["tls_san"])
    for owner, address in required.items():
        if isinstance(address, IPv4Address) and address not in listed:
            yield network.locate("tls_san").error(
                f"found no {address}, expected the VIP and every server ({owner} is missing)"
            )
