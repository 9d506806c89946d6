"""Writing of a `Cluster` as a short inventory that loads as the same cluster.

This is the inverse of the `loader` module. Values that equal their default are left out, and a
setting that most hosts share is written once.
"""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import asdict, astuple
from datetime import date
from pathlib import Path
from textwrap import indent
from typing import Any, Final

import yaml

from rke2_acceptance.cluster.inventory.access import Login, Rke2Paths
from rke2_acceptance.cluster.inventory.cluster import Bastion, Cluster, Node, Role, Vm
from rke2_acceptance.cluster.inventory.limits import Limits
from rke2_acceptance.cluster.inventory.parts import LISTED_PARTS, Cni, Part
from rke2_acceptance.cluster.inventory.schema.keys import (
    DEFAULT_IMAGES,
    INVENTORY,
    MAX_PARALLEL_COMMANDS,
    NETWORK,
    Required,
)
from rke2_acceptance.common.messages.text import sanitize

_CREDENTIALS: Final = ("user", "port", "key", "known_hosts")
_MAX_COMMENT_LENGTH: Final = 400


def to_inventory_dict(cluster: Cluster) -> dict[str, Any]:
    """Return the inventory of a cluster as plain data that `yaml.safe_dump` can write.

    Local paths are absolute. Nodes that have an `unreachable_reason` are left out. So is the key
    `gates`, which runs code and is therefore only ever written by a person.
    """
    nodes = [node for node in cluster.nodes if node.unreachable_reason is None]
    ssh, paths = _find_shared_ssh_settings(cluster, nodes), _find_shared_paths(nodes)
    logins = _LoginWriter(cluster, ssh)
    label, taint = cluster.worker_label, cluster.control_plane_taint
    jump = [_shorten(logins.describe(login)) for login in cluster.jump_hosts]
    tree = _simplify(
        {
            "name": cluster.name,
            "rehearsal": cluster.rehearsal or None,
            "stop_method": cluster.stop_method,
            "outage_target": cluster.outage_target,
            "versions": cluster.versions,
            "ssh": {**ssh, "config": cluster.ssh_config, "jump": jump},
            "bastion": cluster.bastion and logins.describe_bastion(cluster.bastion),
            "admin_node": None if cluster.bastion or "via" in ssh else cluster.entry_node,
            "rke2": {
                **paths,
                "profile": "cis" if cluster.cis_profile else None,
                "disabled": sorted(cluster.disabled),
            },
            "network": _describe_network(cluster),
            "nodes": [_describe_node(node, logins, paths) for node in nodes],
            "worker_label": label and "{}={}".format(*astuple(label)),
            "control_plane_taint": taint and "{}={}:{}".format(*astuple(taint)),
            "images": _omit_defaults(cluster.images, DEFAULT_IMAGES),
            "operations": cluster.operations,
            **_describe_site(cluster),
            "health": {
                "accept": [asdict(waiver) for waiver in cluster.waivers],
                "platform_namespaces": cluster.platform_namespaces,
                "read_pod_logs": None if cluster.read_pod_logs else False,
            },
            "limits": _describe_limits(cluster.limits),
        }
    )
    tree["parts"] = [part.value for part in Part if part in cluster.parts & LISTED_PARTS]
    return {key: tree[key] for key in INVENTORY.keys if key in tree}


def render_inventory(
    cluster: Cluster, *, header: Sequence[str] = (), node_comments: Mapping[str, str] | None = None
) -> str:
    """Return the inventory of a cluster as commented YAML.

    A node that has an `unreachable_reason` appears only as a comment, without its address.

    Args:
        cluster: The cluster. Its values may be untrusted.
        header: The lines of the comment at the top of the file.
        node_comments: A comment for some of the nodes, by name.
    """
    blocks = ["".join(map(_format_comment, header))]
    for key, value in to_inventory_dict(cluster).items():
        if key == "nodes":
            body = "nodes:\n" + indent(_format_nodes(cluster, value, node_comments or {}), "  ")
        else:
            body = _format_yaml({key: value})
        blocks.append(_format_comment(INVENTORY.keys[key].description) + body)
    return "\n".join(filter(None, blocks))


def _describe_limits(limits: Limits) -> dict[str, Any]:
    """Return the limits that differ from their defaults."""
    values = asdict(limits)
    if limits.parallel_commands > MAX_PARALLEL_COMMANDS:
        # Only discovery raises this limit beyond what an inventory may state.
        del values["parallel_commands"]
    return _omit_defaults(values, asdict(Limits()))


def _format_nodes(
    cluster: Cluster, tables: Sequence[dict[str, Any]], comments: Mapping[str, str]
) -> str:
    """Format the elements of the `nodes` list with their comments."""
    by_name, lines = {table["name"]: table for table in tables}, []
    for node in cluster.nodes:
        if node.name in comments:
            lines.append(_format_comment(comments[node.name]))
        if node.unreachable_reason is None:
            lines.append(_format_yaml([by_name[node.name]]))
        else:
            reason = f"This node was left out: {node.unreachable_reason}"
            template = f"- {{name: {node.name}, role: {_describe_role(node)}, address: ADDRESS}}"
            lines += map(_format_comment, (reason, template))
    return "".join(lines)


def _format_comment(text: str) -> str:
    """Format a comment. Line breaks are escaped, so that untrusted text cannot end it."""
    return f"# {sanitize(text, _MAX_COMMENT_LENGTH)}".rstrip() + "\n"


class _Dumper(yaml.SafeDumper):
    """A dumper that writes no anchors and no exponents, which the loader rejects."""

    def ignore_aliases(self, _data: object) -> bool:
        """Write a repeated value out again."""
        return True

    def represent_number(self, number: float) -> yaml.Node:
        """Write a number in decimal notation."""
        whole, _, fraction = f"{number:.9f}".partition(".")
        text = f"{whole}.{fraction.rstrip('0') or 0}"
        return self.represent_scalar("tag:yaml.org,2002:float", text)

    def represent_short_list(self, items: list[Any]) -> yaml.Node:
        """Write a list on one line, unless it contains tables."""
        is_flat = not any(isinstance(item, dict) for item in items)
        return self.represent_sequence("tag:yaml.org,2002:seq", items, flow_style=is_flat)


_Dumper.add_representer(float, _Dumper.represent_number)
_Dumper.add_representer(list, _Dumper.represent_short_list)


def _format_yaml(tree: object) -> str:
    """Format plain data as YAML, quoting every text that needs it."""
    return yaml.dump(tree, Dumper=_Dumper, sort_keys=False, width=10_000)


def _simplify(value: Any) -> Any:
    """Convert a value to plain data, leaving out the keys whose value is None or empty."""
    if isinstance(value, dict):
        entries = {key: _simplify(entry) for key, entry in value.items()}
        return {key: entry for key, entry in entries.items() if entry not in (None, [], {})}
    if isinstance(value, list | tuple):
        return [_simplify(item) for item in value]
    if isinstance(value, float):
        return int(value) if value.is_integer() else float(value)
    if value is None or isinstance(value, int | date):
        return value
    return str(value.absolute() if isinstance(value, Path) else value)


def _omit_defaults(values: Mapping[str, Any], defaults: Mapping[str, Any]) -> dict[str, Any]:
    """Return the entries that are set and that differ from their default."""
    return {key: value for key, value in values.items() if value not in (None, defaults.get(key))}


def _find_most_common(values: Iterable[Any]) -> Any:
    """Return the most common value, or None if there are none or if one of them is None.

    A host cannot unset a shared setting, so a setting that some host lacks cannot be shared.
    """
    counts = Counter(values)
    return counts.most_common(1)[0][0] if counts and None not in counts else None


def _find_shared_ssh_settings(cluster: Cluster, nodes: Sequence[Node]) -> dict[str, Any]:
    """Return the settings of the top-level `ssh` table that apply to several hosts."""
    hosts = [host.login for host in (*nodes, cluster.bastion) if host]
    explicit = [login for login in (*hosts, *cluster.jump_hosts) if login.alias is None]
    shared = {
        key: _find_most_common(getattr(login, key) for login in explicit) for key in _CREDENTIALS
    }
    shared["sudo"] = _find_most_common(login.sudo for login in hosts)
    routes = [node.login.via for node in nodes if node.name != cluster.entry_node]
    if not cluster.bastion and _find_most_common(routes) == cluster.entry_node:
        shared["via"] = cluster.entry_node
    return _omit_defaults(shared, {"port": 22, "sudo": True})


def _find_shared_paths(nodes: Sequence[Node]) -> dict[str, Any]:
    """Return the paths of the top-level `rke2` table."""
    if not (paths := _find_most_common(node.paths for node in nodes)):
        return {}
    return _describe_paths(paths, {})


def _describe_paths(paths: Rke2Paths, shared: Mapping[str, Any]) -> dict[str, Any]:
    """Return the paths that differ from the shared ones.

    If no other path is stated, the prefix is, because a node without any has unknown paths.
    """
    own = _omit_defaults(asdict(paths), {**asdict(Rke2Paths()), **shared})
    return own if own or shared else {"prefix": paths.prefix}


class _LoginWriter:
    """A writer of the SSH settings in which a host differs from the top-level `ssh` table."""

    def __init__(self, cluster: Cluster, shared: Mapping[str, Any]) -> None:
        self._cluster, self._shared = cluster, shared

    def describe(self, login: Login, address: str | None = None) -> dict[str, Any]:
        """Return how to connect to a host. `address` is the one that it has by default."""
        defaults = {} if login.alias else {"address": address, "port": 22, **self._shared}
        keys = ("alias", "address", *_CREDENTIALS)
        return _omit_defaults({key: getattr(login, key) for key in keys}, defaults)

    def describe_bastion(self, bastion: Bastion) -> dict[str, Any]:
        """Return the `bastion` table."""
        return {
            "name": bastion.name,
            **self.describe(bastion.login),
            **self._describe_sudo(bastion.login),
            "lan_address": bastion.lan_address,
            **_describe_vm(bastion.vm),
        }

    def describe_node(self, node: Node) -> dict[str, Any] | str:
        """Return the value of a node's `ssh` key."""
        bastion, login = self._cluster.bastion, node.login
        via = bastion.name if bastion else self._shared.get("via")
        return _shorten(
            self.describe(login, str(node.address))
            | self._describe_sudo(login)
            | _omit_defaults({"via": login.via}, {"via": via})
        )

    def _describe_sudo(self, login: Login) -> dict[str, Any]:
        """Return the `sudo` key, if the host needs it."""
        needs_sudo = login.user != "root" or self._cluster.has(Part.RUNBOOK_SITE)
        return _omit_defaults({"sudo": login.sudo}, {"sudo": needs_sudo, **self._shared})


def _shorten(settings: dict[str, Any]) -> dict[str, Any] | str:
    """Return only the alias if that is the only setting and reads the same as a shorthand."""
    alias: str = settings.get("alias", "")
    return alias if set(settings) == {"alias"} and not {"@", ":"} & set(alias) else settings


def _describe_role(node: Node) -> str:
    """Return RKE2's word for the role of a node."""
    return "server" if node.role is Role.CONTROL_PLANE else "agent"


def _describe_vm(vm: Vm | None) -> dict[str, Any]:
    """Return the keys that describe a machine's Proxmox VM."""
    return asdict(vm) if vm else {}


def _describe_node(
    node: Node, logins: _LoginWriter, shared_paths: Mapping[str, Any]
) -> dict[str, Any]:
    """Return an element of the `nodes` list."""
    is_server = node.role is Role.CONTROL_PLANE
    return {
        "name": node.name,
        "role": _describe_role(node),
        "address": node.address,
        "other_addresses": node.other_addresses,
        "etcd": False if is_server and not node.has_etcd else None,
        "api_server": False if is_server and not node.has_api_server else None,
        "machine_id": node.machine_id,
        "ssh": logins.describe_node(node),
        "rke2": node.paths and _describe_paths(node.paths, shared_paths),
        "vip_priority": node.vip_priority,
        "label": node.label and "{}={}".format(*astuple(node.label)),
        **_describe_vm(node.vm),
    }


def _describe_network(cluster: Cluster) -> dict[str, Any]:
    """Return the `network` table."""
    network, endpoint = cluster.network, cluster.network.endpoint
    prefix = "" if network.vip_prefix == 32 else f"/{network.vip_prefix}"
    table = {
        "endpoint": endpoint and str(endpoint),
        "vip": network.vip and f"{network.vip}{prefix}",
        "cni": network.cni,
        "pods": ",".join(str(cidr) for cidr in (network.pods, network.pods_v6) if cidr),
        "services": ",".join(str(cidr) for cidr in (network.services, network.services_v6) if cidr),
        "domain": network.domain,
        "node_lan": network.node_lan,
        "tls_san": network.tls_san,
        "api_port": network.api_port,
        "supervisor_port": network.supervisor_port,
        "ceph": network.ceph,
    }
    is_runbook = cluster.has(Part.RUNBOOK_SITE)
    defaults = {
        name: key.default
        for name, key in NETWORK.keys.items()
        if not (is_runbook and key.required is Required.FOR_RUNBOOK)
    }
    defaults["endpoint"] = f"{network.vip}:{network.api_port}"
    defaults["cni"] = Cni.CILIUM if cluster.has(Part.CILIUM) else Cni.CANAL
    return _omit_defaults(table, defaults)


def _describe_site(cluster: Cluster) -> dict[str, Any]:
    """Return the tables that describe the site of the built-in runbook."""
    gateway, tofu, group_vars = cluster.gateway, cluster.tofu, cluster.group_vars
    return {
        "keepalived": cluster.keepalived and asdict(cluster.keepalived),
        "gateway": gateway
        and {"name": gateway.name, "address": gateway.address, **_describe_vm(gateway.vm)},
        "controller": cluster.controller,
        "commits": cluster.commits,
        "names": cluster.names,
        "ceph": cluster.ceph and asdict(cluster.ceph),
        "tofu": tofu
        and {
            "host": "controller" if tofu.on_workstation else "bastion",
            "program": None if tofu.program == "tofu" else tofu.program,
            "chdir": tofu.chdir,
            "plan": tofu.plan,
            "resource": tofu.resource or None,
            "nics": ".".join(tofu.nics),
            "bridge": tofu.bridge,
            "ip_config": ".".join(tofu.ip_config) or None,
        },
        "proxmox": {
            node.name: {"address": node.address, "port": node.port, "user": node.user}
            for node in cluster.proxmox
        },
        "group_vars": group_vars and {"file": group_vars.file, **group_vars.names},
    }
