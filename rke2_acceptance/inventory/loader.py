"""Loading of an inventory into a validated `Cluster`. `docs/inventory.md` describes the format."""

import hashlib
from pathlib import Path

from rke2_acceptance.inventory import document
from rke2_acceptance.inventory.cluster import Cluster
from rke2_acceptance.inventory.document import InventoryError
from rke2_acceptance.inventory.schema.builder import ClusterBuilder
from rke2_acceptance.inventory.schema.hosts_json import HostsJson
from rke2_acceptance.inventory.schema.keys import INVENTORY
from rke2_acceptance.inventory.schema.reader import Reader, Section
from rke2_acceptance.inventory.schema.validation import list_machines, validate_inventory

__all__ = ["InventoryError", "load_inventory", "parse_inventory"]


def load_inventory(path: Path, *, hosts_json: Path | None = None) -> Cluster:
    """Read and validate an inventory file.

    Args:
        path: The inventory file.
        hosts_json: An Ansible `hosts.json` with the addresses. It overrides the inventory's
            `hosts_json` key.

    Raises:
        InventoryError: A file is unreadable or invalid. The message has a line for each error.
    """
    path = _expand_home(path)
    return _parse(document.read_document(path), path, hosts_json and _expand_home(hosts_json))


def parse_inventory(text: str, source: Path) -> Cluster:
    """Validate an inventory that is in memory, as if it had been read from the file `source`.

    Raises:
        InventoryError: The text is invalid. The message has a line for each error.
    """
    return _parse(text.encode(errors="surrogatepass"), source, None)


def _parse(data: bytes, source: Path, hosts_path: Path | None) -> Cluster:
    """Build the cluster from the content of an inventory, or raise all of its errors at once."""
    reader, digest = Reader(), hashlib.sha256(data)
    root = reader.read(INVENTORY, document.parse_document(data, str(source)))
    if root is not None:
        if hosts_path is None and root["hosts_json"]:
            hosts_path = source.absolute().parent / root["hosts_json"]
        if hosts_path:
            with reader.collect():
                hosts = HostsJson(hosts_path)
                digest.update(hosts.data)
                _take_addresses(hosts, root, reader)
        if hosts_path or "hosts_json" in root:
            # An address that the other file could not supply has been reported with that file.
            for machine in list_machines(root):
                machine.values.setdefault("address", None)
        for error in validate_inventory(root):
            reader.report(error)
    if reader.errors:
        raise InventoryError.combine(reader.errors)
    return ClusterBuilder(root, source).build(digest.hexdigest())


def _take_addresses(hosts: HostsJson, root: Section, reader: Reader) -> None:
    """Take each machine's address from `hosts.json`, or compare the two if both files have one."""
    machines = list_machines(root)
    for machine in machines:
        if machine["name"] and not any(map(machine.is_invalid, ("address", "lan_address"))):
            with reader.collect():
                hosts.supply_address(machine)
    names = {machine["name"] for machine in machines}
    if None not in names and not any(map(root.is_invalid, ("nodes", "bastion", "gateway"))):
        for error in hosts.find_unknown_hosts(names):
            reader.report(error)


def _expand_home(path: Path) -> Path:
    """Expand `~` in the path, or raise InventoryError if there is no such home directory."""
    try:
        return path.expanduser()
    except RuntimeError:
        raise InventoryError("this user has no home directory here", file=str(path)) from None
