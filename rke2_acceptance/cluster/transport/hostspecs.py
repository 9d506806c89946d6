"""Maps testinfra's host specifications, such as `ssh://root@cp01`, to hosts of the inventory."""

import os
import shutil
from collections.abc import Mapping
from dataclasses import dataclass, replace
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Any, Final

from testinfra.backend import parse_hostspec
from testinfra.backend.base import BaseBackend
from testinfra.utils import ansible_runner

from rke2_acceptance.cluster.inventory.cluster import Role
from rke2_acceptance.cluster.inventory.names import expand_host_name
from rke2_acceptance.cluster.transport.errors import to_printable_line
from rke2_acceptance.cluster.transport.routes import list_logins
from rke2_acceptance.common.findings.verdicts import InconclusiveError
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster

MOLECULE_INVENTORY_VARIABLE: Final = "MOLECULE_INVENTORY_FILE"
_SSH_CONNECTIONS: Final = ("ssh", "safe-ssh", "paramiko")
_ROLE_GROUPS: Final = {
    Role.CONTROL_PLANE: ("control-plane", "control_plane", "servers", "rke2_servers"),
    Role.WORKER: ("worker", "workers", "agents", "rke2_agents"),
}


class UnknownHostError(InconclusiveError):
    """A host specification does not lead to hosts of the inventory."""


@dataclass(frozen=True, slots=True)
class HostTarget:
    """A host of the inventory, as a test addresses it.

    Attributes:
        name: its name in the inventory.
        user: the account that runs the commands, through sudo; None for the login itself.
        ansible_name: its name in the user's Ansible inventory, if it was found there.
        ansible_inventory: the path of that inventory; None for Ansible's configured one.
    """

    name: str
    user: str | None = None
    ansible_name: str | None = None
    ansible_inventory: str | None = None


class HostResolver:
    """Finds the hosts that specifications name. `defaults` are testinfra's command-line options."""

    def __init__(self, cluster: Cluster, defaults: Mapping[str, Any] | None = None) -> None:
        self._cluster = cluster
        self._defaults = {name: value for name, value in (defaults or {}).items() if value}
        machines = [
            machine for machine in (*cluster.nodes, cluster.bastion, cluster.gateway) if machine
        ]
        self.names = [machine.name for machine in machines]
        self._by_address = {str(machine.address): machine.name for machine in machines}
        self._logins = list_logins(cluster)
        for node in cluster.nodes:
            login = node.login
            for other in (*node.other_addresses, login.address or login.alias or node.address):
                self._by_address.setdefault(str(other), node.name)
        if cluster.bastion and cluster.bastion.lan_address:
            self._by_address[str(cluster.bastion.lan_address)] = cluster.admin_host
        self._groups = {"all": [node.name for node in cluster.nodes]} | {
            group: [node.name for node in cluster.nodes if node.role is role]
            for role, groups in _ROLE_GROUPS.items()
            for group in groups
        }

    def resolve(self, spec: str, *, use_groups: bool = True, **options: Any) -> list[HostTarget]:
        """Return at least one target, or raise `UnknownHostError`.

        With `use_groups`, `all`, a role or a glob pattern also selects hosts of the inventory.
        """
        try:
            location, spec_options = parse_hostspec(spec)
            address = BaseBackend.parse_hostspec(location)
        except ValueError:
            raise UnknownHostError("a host specification is not a valid URL") from None
        options = self._defaults | options | spec_options
        connection = options.get("connection")
        if connection not in {None, "ansible", *_SSH_CONNECTIONS}:
            raise self._build_unknown_host_error(f"{connection}://{address.name}")
        targets = []
        # Molecule passes plain names, which are those of its Ansible inventory.
        if connection == "ansible" or (connection is None and not address.user):
            targets = self._resolve_with_ansible(address.name or "all", options)
        if not targets:
            names = self._find_host_names(address.name or "all", use_groups=use_groups)
            targets = [HostTarget(name, self._get_sudo_user(name, address.user)) for name in names]
        return [self._with_sudo(target, options) for target in targets]

    def _with_sudo(self, target: HostTarget, options: Mapping[str, Any]) -> HostTarget:
        """Return the target with the account that the `sudo` and `sudo_user` options select."""
        if not options.get("sudo"):
            return target
        return replace(
            target, user=self._get_sudo_user(target.name, options.get("sudo_user") or "root")
        )

    def as_ansible_inventory(self) -> dict[str, Any]:
        """Return the nodes in the format of `ansible-inventory --list`."""
        variables = {node.name: {"ansible_host": str(node.address)} for node in self._cluster.nodes}
        groups = {group: {"hosts": names} for group, names in self._groups.items()}
        return {"_meta": {"hostvars": variables}, **groups}

    def get_ansible_variables(self, target: HostTarget) -> dict[str, Any]:
        """Return what `host.ansible.get_variables()` gives for the target."""
        runner, name = self._find_runner_and_name(target)
        if runner is None:
            runner = ansible_runner.AnsibleRunner()
            runner.inventory = self.as_ansible_inventory()
        return dict(runner.get_variables(name))

    def run_ansible(
        self, target: HostTarget, module: str, arguments: str | None, options: dict[str, Any]
    ) -> Any:
        """Run an Ansible module with the target's variables and return its result."""
        if not shutil.which("ansible"):
            raise InconclusiveError(
                "host.ansible() needs the command `ansible`: install ansible-core"
            )
        runner, name = self._find_runner_and_name(target)
        runner = runner or ansible_runner.AnsibleRunner(f"{name},")
        return runner.run_module(name, module, arguments, lambda: "utf-8", **options)

    def _find_runner_and_name(self, target: HostTarget) -> tuple[Any, str]:
        """Return the Ansible runner that knows the target, or None, and its name there."""
        if target.ansible_name:
            runner = ansible_runner.AnsibleRunner.get_runner(target.ansible_inventory)
            return runner, target.ansible_name
        # The host was chosen by `nodes` or by address, and may still be in Ansible's inventory.
        runner = self._get_ansible_runner(self._defaults)
        for name in runner.get_hosts("all") if runner else ():
            if self._match_ansible_host(name, runner.get_variables(name)) == target.name:
                return runner, name
        return None, target.name

    def _get_ansible_runner(self, options: Mapping[str, Any]) -> Any:
        """Return a runner for the user's Ansible inventory, or None if there is none."""
        path = (
            options.get("ansible_inventory") or os.environ.get(MOLECULE_INVENTORY_VARIABLE) or None
        )
        configured = os.environ.keys() & {"ANSIBLE_INVENTORY", "ANSIBLE_CONFIG"}
        configured_here = bool(configured) or Path("ansible.cfg").exists()
        if path == str(self._cluster.source):
            path = None
        if not path and not (configured_here and shutil.which("ansible-inventory")):
            return None
        runner = ansible_runner.AnsibleRunner.get_runner(path)
        try:
            empty = ansible_runner.is_empty_inventory(runner.inventory)
        except AssertionError, ValueError:
            empty = True
        if empty and path:
            raise UnknownHostError(
                f"the Ansible inventory {path} has no hosts; "
                f"check that this works: ansible-inventory --list -i {path}"
            )
        return None if empty else runner

    def _resolve_with_ansible(self, pattern: str, options: Mapping[str, Any]) -> list[HostTarget]:
        """Return the targets that the pattern selects in the user's Ansible inventory."""
        runner, targets = self._get_ansible_runner(options), []
        for alias in runner.get_hosts(pattern) if runner else ():
            variables = runner.get_variables(alias)
            if not (name := self._match_ansible_host(alias, variables)):
                raise self._build_unknown_host_error(alias)
            user = variables.get("ansible_user")
            if str(variables.get("ansible_become")).lower() in {"true", "yes", "1"}:
                user = variables.get("ansible_become_user") or "root"
            targets.append(
                HostTarget(name, self._get_sudo_user(name, user), alias, runner.inventory_file)
            )
        return targets

    def _match_ansible_host(self, alias: str, variables: Mapping[str, Any]) -> str | None:
        """Return the inventory name of an Ansible host, matched by address or alias, or None."""
        return self._match_host(str(variables.get("ansible_host", alias))) or self._match_host(
            alias
        )

    def _find_host_names(self, pattern: str, *, use_groups: bool) -> list[str]:
        """Return the hosts that a name, group or glob selects, or raise `UnknownHostError`."""
        if name := self._match_host(pattern):
            return [name]
        matching = [name for name in self.names if fnmatchcase(name, pattern)]
        if use_groups and (names := self._groups.get(pattern) or matching):
            return names
        raise self._build_unknown_host_error(pattern)

    def _match_host(self, address: str) -> str | None:
        """Return the host with that name, short name, address or domain name."""
        name = self._by_address.get(address) or expand_host_name(address, self.names)
        if name in self.names:
            return name
        matches = [
            candidate
            for candidate in self.names
            if address.startswith(f"{candidate}.") or candidate.startswith(f"{address}.")
        ]
        return matches[0] if len(matches) == 1 else None

    def _get_sudo_user(self, host: str, user: object) -> str | None:
        """Return the account to switch to, or None if it is unset or is the login user."""
        return str(user) if user and user != self._logins[host].user else None

    def _build_unknown_host_error(self, name: str) -> UnknownHostError:
        """Return the error for a host that is not in the inventory, listing the valid names."""
        groups = [group for group in ("all", *Role) if self._groups[group]]
        return UnknownHostError(
            f"the inventory has no host {to_printable_line(name)!r}; "
            f"it has: {', '.join([*groups, *self.names])}"
        )
