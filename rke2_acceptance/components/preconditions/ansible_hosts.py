"""Check that the rendered Ansible inventory is private and targets the right hosts (gate 0.5)."""

from __future__ import annotations

from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, Final

from rke2_acceptance.components.nodes.settings import require_setting
from rke2_acceptance.components.preconditions.ansible_inventory import (
    AnsibleHost,
    parse_ansible_hosts,
    parse_hostvars,
)
from rke2_acceptance.components.preconditions.finding_helpers import build_missing_setting_finding
from rke2_acceptance.components.preconditions.ssh_jump import (
    JumpHostError,
    parse_jump_host,
    query_effective_ssh_arguments,
)
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Diagnose, Finding, Findings, Fix, combine_findings
from rke2_acceptance.queries.host import files
from rke2_acceptance.queries.host.files import FileStat, quote_path
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.requests import WORKSTATION, HostCommand, Result
from rke2_acceptance.queries.results import excerpt, parse_stdout, require_executed, require_success

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rke2_acceptance.inventory.cluster import Cluster

LOCALHOST: Final = "localhost"
_SSH_CONNECTION_TYPES: Final = frozenset({"", "smart", "ssh", "ansible.builtin.ssh"})
# These variables decide how Ansible connects to the workstation itself.
_LOCALHOST_VARIABLES: Final = frozenset({"ansible_connection", "ansible_become"})


@dataclass(frozen=True, slots=True)
class RenderedInventory:
    """The inventory file and its hosts. `facts` is None if the file does not exist."""

    path: str
    facts: FileStat | None
    hosts: tuple[AnsibleHost, ...] = ()


class AnsibleHosts(Observer):
    """Queries about the rendered Ansible inventory on the workstation."""

    @query
    def rendered_inventory(self) -> Query[RenderedInventory]:
        """Return the file `controller.hosts_json` as Ansible and OpenSSH would interpret it."""
        cluster = self.cluster
        if (file := cluster.controller.get("hosts_json")) is None:
            keys = "`controller: {hosts_json: PATH}`"
            raise InconclusiveError(
                build_missing_setting_finding(self.cluster, "where Ansible's hosts.json is", keys)
            )
        path = str(file)
        results = yield (
            self.command_on(WORKSTATION, files.build_local_stat_command(path)),
            # The file may contain host passwords.
            HostCommand(
                WORKSTATION, f"cat {quote_path(path)}", cluster.limits.command, secret=True
            ),
            self._build_inventory_list_command(file),
        )
        placeholder = RenderedInventory(path, None, (AnsibleHost("host", "address"),))
        inventory = self.or_placeholder(
            lambda: _read_rendered_inventory(path, *results), placeholder
        )
        remote = [host for host in inventory.hosts if host.address and not host.templated_variables]
        ssh_arguments = yield {
            host: query_effective_ssh_arguments(cluster, host.ssh, host.address) for host in remote
        }
        return replace(
            inventory,
            hosts=tuple(
                replace(host, ssh=ssh_arguments.get(host, host.ssh)) for host in inventory.hosts
            ),
        )

    def _build_inventory_list_command(self, file: Path) -> HostCommand:
        """Build a command that runs `ansible-inventory` if the file has variable directories.

        The output is secret, because the variables may contain passwords.
        """
        playbook, limits = self.cluster.controller.get("ansible_playbook"), self.cluster.limits
        program = str(playbook.with_name("ansible-inventory") if playbook else "ansible-inventory")
        directories = map(file.with_name, ("group_vars", "host_vars"))
        condition = " || ".join(f"[ -e {quote_path(str(directory))} ]" for directory in directories)
        command = (
            f"if {condition}; then {quote_path(program)} -i {quote_path(str(file))} --list; fi"
        )
        return HostCommand(WORKSTATION, command, limits.connect + limits.command, secret=True)


def _read_rendered_inventory(
    path: str, stat_result: Result, cat_result: Result, list_result: Result
) -> RenderedInventory:
    """Build the inventory from the results of `stat`, `cat` and `ansible-inventory --list`."""
    if (facts := files.read_file_stat(stat_result)) is None:
        return RenderedInventory(path, None)
    content, listed = require_success(cat_result), require_executed(list_result)
    if listed.rc:
        message = f"ansible-inventory exited with status {listed.rc}"
        hint = f"ansible-inventory -i {quote_path(path)} --list"
        details = ["a vault needs ANSIBLE_VAULT_PASSWORD_FILE"]
        raise InconclusiveError(
            Finding(message, where=WORKSTATION, hint=Diagnose(hint), details=details)
        )
    resolved = parse_stdout(listed, parse_hostvars, quote=False) if listed.stdout else None
    hosts = parse_stdout(content, lambda text: parse_ansible_hosts(text, resolved), quote=False)
    return RenderedInventory(path, facts, hosts)


def check_ansible_inventory(inventory: RenderedInventory, cluster: Cluster) -> Findings:
    """Return a finding for each problem with the rendered Ansible inventory.

    The file must have mode 600. `localhost` must be ungrouped, local and unprivileged, and the
    cluster's VMs must be reached through the bastion.
    """
    hint = Fix(
        f"render {Path(inventory.path).name} again and compare: scripts/render-ansible-inventory.sh"
    )
    unknown = (
        Finding(f"{key} of {host.name} is a template", hint=hint)
        for host in inventory.hosts
        for key in host.templated_variables
        if (key in _LOCALHOST_VARIABLES if host.name == LOCALHOST else host.name in cluster.vms)
    )
    return combine_findings(
        (Finding(problem, hint=hint) for problem in _check_file_and_hosts(inventory, cluster)),
        unknown,
    )


def _check_file_and_hosts(inventory: RenderedInventory, cluster: Cluster) -> Iterator[str]:
    """Yield a finding for a wrong file mode, and for each missing, wrong or foreign host."""
    if inventory.facts is None:
        yield "Ansible's inventory does not exist"
        return
    if inventory.facts.mode != 0o600 or inventory.facts.kind != "regular file":
        yield Finding(
            f"Ansible's inventory is {inventory.facts}", expected="must be a file of mode 0600"
        )
    hosts, expected_addresses = (
        {host.name: host for host in inventory.hosts},
        _get_expected_addresses(cluster),
    )
    for name in (LOCALHOST, *expected_addresses):
        if (host := hosts.get(name)) is None:
            yield f"{name} is missing from Ansible's inventory"
            continue
        if name == LOCALHOST:
            yield from _check_localhost(host)
        if name in expected_addresses and not host.templated_variables:
            yield from (
                Finding(problem, where=name)
                for problem in _check_vm_host(host, expected_addresses[name], cluster)
            )
        # When a play names a host, a group with the same name takes precedence, even if empty.
        if host.same_name_group_hosts not in {None, (name,)}:
            members = ", ".join(map(excerpt, host.same_name_group_hosts or ())) or "nothing"
            yield f"a play for {name} runs on {members}: a group has the same name"
    for name, host in hosts.items():
        if name not in expected_addresses and name != LOCALHOST and host.connection != "local":
            yield f"Ansible's host {excerpt(name)} is not a VM of this cluster"


def _check_localhost(host: AnsibleHost) -> Iterator[str]:
    """Yield a finding unless `localhost` is ungrouped, local and unprivileged.

    The roles check the join token on this host.
    """
    if groups := ", ".join(map(excerpt, host.groups)):
        yield Finding(f"{LOCALHOST} is in {groups}", expected="must be in no group")
    if _LOCALHOST_VARIABLES.isdisjoint(host.templated_variables):
        if host.connection != "local":
            yield _build_host_finding(
                host, f"ansible_connection {excerpt(host.connection)}", "local"
            )
        if host.become is not False:
            yield _build_host_finding(host, f"ansible_become {host.become}", "false")


def _check_vm_host(
    host: AnsibleHost, addresses: tuple[str, ...], cluster: Cluster
) -> Iterator[str]:
    """Yield a finding if a VM has the wrong address, port, connection type or jump host."""
    bastion = require_setting(cluster.bastion, "bastion")
    port = str(bastion.port) if host.name == bastion.name else "22"
    if host.address not in addresses:
        yield _build_host_finding(host, f"address {excerpt(host.address)}", " or ".join(addresses))
    if host.port not in {"", "22", port}:
        yield _build_host_finding(host, f"port {excerpt(host.port)}", port)
    if host.connection not in _SSH_CONNECTION_TYPES:
        yield _build_host_finding(host, f"ansible_connection {excerpt(host.connection)}", "ssh")
    if host.name != bastion.name and (reason := _describe_jump_problem(host.ssh, cluster)):
        expected = f"they must include ProxyJump={bastion.user}@{bastion.address}"
        yield Finding(
            f"{host.name} is not reached through {bastion.name}", details=[reason, expected]
        )


def _build_host_finding(host: AnsibleHost, observed: str, expected: str) -> Finding:
    """Return the finding that a host in Ansible's inventory has an unexpected value."""
    return Finding(f"Ansible's {host.name} has {observed}", expected=f"must be {expected}")


def _get_expected_addresses(cluster: Cluster) -> dict[str, tuple[str, ...]]:
    """Map each VM's name to the addresses that Ansible may use for it."""
    bastion = require_setting(cluster.bastion, "bastion")
    vms: dict[str, tuple[str, ...]] = {bastion.name: (bastion.address, str(bastion.lan_address))}
    vms |= {node.name: (str(node.address),) for node in cluster.nodes}
    if cluster.gateway:
        vms[cluster.gateway.name] = (str(cluster.gateway.address),)
    return vms


def _describe_jump_problem(ssh_arguments: str, cluster: Cluster) -> str:
    """Explain why the arguments do not jump through the bastion, or return "" if they do.

    The jump must use the operator's user. The arguments may contain a password, so only the user
    and host of the jump are quoted.
    """
    bastion = require_setting(cluster.bastion, "bastion")
    try:
        hop = parse_jump_host(ssh_arguments)
    except JumpHostError as error:
        return f"its SSH arguments {error}"
    if (hop.user, hop.host) == (bastion.user, bastion.address) and hop.port in {None, bastion.port}:
        return ""
    return f"its SSH arguments jump through {excerpt(f'{hop.user}@{hop.host}:{hop.port or 22}')}"
