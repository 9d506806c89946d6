"""Loading of an inventory file into a validated `Cluster`.

`docs/inventory.md` describes the schema. The `validation` module checks that the values are
consistent with each other.
"""

import hashlib
import re
from collections.abc import Callable
from ipaddress import IPv4Address
from pathlib import Path
from typing import TypeVar

from rke2_acceptance.inventory import document, tables, validation, values
from rke2_acceptance.inventory.cluster import Bastion, Cluster, Gateway, Node, Role, Tofu
from rke2_acceptance.inventory.document import InventoryError, YamlTable, YamlValue
from rke2_acceptance.inventory.health import settings
from rke2_acceptance.inventory.hosts_json import HostsJson
from rke2_acceptance.inventory.limits import Limits

__all__ = ["InventoryError", "load_inventory"]
_T = TypeVar("_T")
_ENTRY_NAME_PATTERN = re.compile(r"[a-z0-9][a-z0-9_.-]{0,62}")
_TOP_LEVEL_KEYS = (
    *("name", "rehearsal", "stop_method", "versions", "bastion", "hosts_json", "nodes", "gateway"),
    *("network", "keepalived", "worker_label", "control_plane_taint", "controller", "operations"),
    *("images", "commits", "names", "ceph", "tofu", "proxmox", "group_vars", "health", "limits"),
)
_BASTION_KEYS = (
    "name",
    "address",
    "port",
    "user",
    "lan_address",
    "key",
    "known_hosts",
    *tables.VM_KEYS,
)
_TOFU_KEYS = ("host", "program", "chdir", "plan", "resource", "nics", "bridge", "ip_config")


def load_inventory(path: Path, *, hosts_json: Path | None = None) -> Cluster:
    """Read and validate an inventory file.

    Args:
        path: The inventory file.
        hosts_json: An Ansible `hosts.json` with the addresses. It overrides the inventory's
            `hosts_json` key.

    Raises:
        InventoryError: A file is unreadable or invalid.
    """
    return _InventoryReader(_expand_home(path), hosts_json).read_cluster()


class _InventoryReader:
    """A reader for one inventory file and its optional `hosts.json`."""

    def __init__(self, path: Path, hosts: Path | None) -> None:
        self.path, self.data = path, document.read_document(path)
        root = document.parse_document(self.data, str(path))
        self.locations, self.root_table = (
            validation.collect_key_locations(root),
            root.as_table(_TOP_LEVEL_KEYS),
        )
        hosts = (
            _expand_home(hosts)
            if hosts
            else self.root_table.read_optional("hosts_json", self._read_path, None)
        )
        self.hosts = HostsJson(hosts) if hosts else None

    def read_cluster(self) -> Cluster:
        """Build the `Cluster` from the file and validate it."""
        top = self.root_table
        nodes = tuple(map(self._read_node, top.require("nodes").items()))
        bastion = self._read_bastion(top.require("bastion").as_table(_BASTION_KEYS))
        cluster = Cluster(
            name=values.read_name(top.require("name")),
            source=self.path,
            sha256=hashlib.sha256(self.data + (self.hosts.data if self.hosts else b"")).hexdigest(),
            rehearsal=top.read_optional("rehearsal", values.read_boolean, False),
            versions=self._read_mapping("versions", values.read_text),
            bastion=bastion,
            nodes=nodes,
            network=tables.read_network(top.require("network")),
            keepalived=tables.read_keepalived(top.require("keepalived")),
            worker_label=values.read_label(top.require("worker_label")),
            control_plane_taint=values.read_taint(top.require("control_plane_taint")),
            stop_method=tables.read_stop_method(top),
            limits=top.read_optional("limits", tables.read_limits, Limits()),
            gateway=top.read_optional("gateway", self._read_gateway, None),
            controller=self._read_mapping("controller", self._read_path),
            images=self._read_mapping("images", values.read_reference),
            operations=self._read_mapping("operations", values.read_bastion_path),
            commits=self._read_mapping("commits", values.read_commit_id),
            names=self._read_mapping("names", values.read_reference),
            ceph=top.read_optional("ceph", tables.read_ceph, None),
            tofu=top.read_optional("tofu", self._read_tofu, None),
            proxmox=top.read_optional(
                "proxmox", lambda value: tables.read_proxmox_nodes(value, bastion.user), ()
            ),
            group_vars=top.read_optional("group_vars", tables.read_group_vars, None),
            waivers=top.read_optional("health", settings.read_waivers, ()),
            platform_namespaces=top.read_optional(
                "health", settings.read_platform_namespaces, None
            ),
        )
        if self.hosts:
            self.hosts.reject_unknown_hosts(cluster.vms)
        validation.validate_cluster(cluster, self.locations)
        return cluster

    def _read_node(self, value: YamlValue) -> Node:
        """Read a cluster node's name, address, role, VM and VIP priority from the inventory."""
        table = value.as_table(("name", "address", "role", "vip_priority", *tables.VM_KEYS))
        name, address = self._read_name_and_address(table)
        role, vm = (
            Role(values.read_choice(table.require("role"), tuple(Role))),
            tables.read_vm(table),
        )
        priority = table.read_optional(
            "vip_priority", lambda entry: values.read_integer(entry, 1, 254), None
        )
        return Node(name, address, role, vm, priority)

    def _read_gateway(self, value: YamlValue) -> Gateway:
        """Read the gateway's name, address and VM from the inventory."""
        table = value.as_table(("name", "address", *tables.VM_KEYS))
        return Gateway(*self._read_name_and_address(table), tables.read_vm(table))

    def _read_name_and_address(self, table: YamlTable) -> tuple[str, IPv4Address]:
        """Read and validate a host's name and IP address from its inventory entry."""
        return values.read_name(table.require("name")), self._read_address(
            table, values.read_address
        )

    def _read_address(
        self, table: YamlTable, read: Callable[[YamlValue], _T], *alternatives: _T
    ) -> _T:
        """Return a machine's address from its table or from `hosts.json`, which must agree."""
        if self.hosts is None:
            return read(table.require("address"))
        if table.location.key != "bastion":
            self.locations.setdefault(
                f"{table.location.key}.address", self.hosts.get_address_value(table).location
            )
        return self.hosts.read_address(table, read, *alternatives)

    def _read_bastion(self, table: YamlTable) -> Bastion:
        """Read the bastion's addresses and SSH settings from the inventory."""
        name, lan = (
            values.read_name(table.require("name")),
            values.read_address(table.require("lan_address")),
        )
        return Bastion(
            name=name,
            # Ansible's hosts.json may list the bastion under its LAN address.
            address=self._read_address(table, values.read_host, str(lan)),
            port=table.read_optional("port", values.read_port, 22),
            user=values.read_user_name(table.require("user")),
            lan_address=lan,
            known_hosts=self._read_path(table.require("known_hosts")),
            key=table.read_optional("key", self._read_path, None),
            vm=tables.read_vm(table),
        )

    def _read_tofu(self, value: YamlValue) -> Tofu:
        """Read from the inventory where and how to run OpenTofu."""
        table = value.as_table(_TOFU_KEYS)
        on_workstation = (
            values.read_choice(table.require("host"), ("bastion", "controller")) == "controller"
        )
        chdir = table.require("chdir")
        return Tofu(
            on_workstation=on_workstation,
            program=table.read_optional("program", values.read_bastion_path, "tofu"),
            chdir=str(self._read_path(chdir))
            if on_workstation
            else values.read_bastion_path(chdir),
            plan=values.read_word(table.require("plan")),
            resource=values.read_text(table.require("resource"), "a resource's address"),
            nics=values.read_dotted_path(table.require("nics")),
            bridge=values.read_interface_name(table.require("bridge")),
            ip_config=table.read_optional("ip_config", values.read_dotted_path, ()),
        )

    def _read_mapping(self, key: str, read: Callable[[YamlValue], _T]) -> dict[str, _T]:
        """Read an optional top-level table with free-form keys, parsing each value with `read`."""
        entries = self.root_table.require(key).as_table().entries if key in self.root_table else {}
        for name, entry in entries.items():
            if not _ENTRY_NAME_PATTERN.fullmatch(name):
                expected = "lower-case letters, digits, `_`, `.` and `-`"
                raise entry.location.error(f"found an unusable name, expected {expected}")
        return {name: read(entry) for name, entry in entries.items()}

    def _read_path(self, value: YamlValue) -> Path:
        """Read a local path, expanding `~` and resolving it against the inventory's directory."""
        try:
            return (
                self.path.absolute().parent / Path(values.read_text(value, "a path")).expanduser()
            )
        except RuntimeError:
            raise value.invalid_value_error(
                "a path; this user has no home directory here"
            ) from None


def _expand_home(path: Path) -> Path:
    """Expand `~` in the path, or raise InventoryError if there is no such home directory."""
    try:
        return path.expanduser()
    except RuntimeError:
        raise InventoryError("this user has no home directory here", file=str(path)) from None
