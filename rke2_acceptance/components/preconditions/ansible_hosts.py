"""Parses the rendered Ansible inventory, and checks its privacy and its hosts (gate 0.5).

The parser gives the same results as `ansible-inventory`, but also works in a rehearsal without
Ansible.
"""

import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, Final

from rke2_acceptance.cluster.queries.findings import (
    Diagnose,
    Finding,
    Findings,
    Fix,
    Level,
    combine_findings,
)
from rke2_acceptance.cluster.queries.host import files
from rke2_acceptance.cluster.queries.host.files import FileStat, quote_path
from rke2_acceptance.cluster.queries.json_models import JsonModel, as_json, convert_json
from rke2_acceptance.cluster.queries.query import Observer, Query, query
from rke2_acceptance.cluster.queries.requests import WORKSTATION, HostCommand, Result
from rke2_acceptance.cluster.queries.results import (
    ParseError,
    excerpt,
    parse_stdout,
    require_executed,
    require_success,
)
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.messages.text import join_abbreviated
from rke2_acceptance.components.nodes.settings import require_setting
from rke2_acceptance.components.preconditions.finding_helpers import (
    build_missing_setting_finding,
    require_ansible_started,
)
from rke2_acceptance.components.preconditions.ssh_jump import (
    JumpHostError,
    parse_jump_host,
    query_effective_ssh_arguments,
)
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster

Variables = dict[str, Any]
_ALL_GROUP: Final = "all"
_UNGROUPED_GROUP: Final = "ungrouped"
_TRUE_VALUES: Final = frozenset({"true", "yes", "on", "y", "t", "1"})
_FALSE_VALUES: Final = frozenset({"false", "no", "off", "n", "f", "0"})
# If several of these variables are set, the last one takes effect.
_ADDRESS_VARIABLES: Final = ("ansible_host", "ansible_ssh_host")
_PORT_VARIABLES: Final = ("ansible_port", "ansible_ssh_port")
# Ansible passes these to ssh in this order.
_SSH_ARGUMENT_VARIABLES: Final = (
    "ansible_ssh_args",
    "ansible_ssh_common_args",
    "ansible_ssh_extra_args",
)

LOCALHOST: Final = "localhost"
_SSH_CONNECTION_TYPES: Final = frozenset({"", "smart", "ssh", "ansible.builtin.ssh"})
# These variables decide how Ansible connects to the workstation itself.
_LOCALHOST_VARIABLES: Final = frozenset({"ansible_connection", "ansible_become"})
# Without the values of these variables, the runbook's claim about a VM cannot be checked.
_VM_VARIABLES: Final = frozenset(
    {*_ADDRESS_VARIABLES, "ansible_connection", "ansible_ssh_common_args"}
)
_RKE2_GROUPS: Final = frozenset({"rke_control_plane", "rke_platform"})
_LOCKED_VAULT_ERROR: Final = "no vault secrets"
_LOCKED_VAULT_MESSAGE: Final = (
    "group_vars and host_vars were not read, because a vault is locked; "
    "set ANSIBLE_VAULT_PASSWORD_FILE to include them"
)


@dataclass(frozen=True, slots=True)
class AnsibleHost:
    """A host in an Ansible inventory. Variables that are not set or are templates are empty.

    Attributes:
        groups: the groups that it belongs to, except `all` and `ungrouped`.
        ssh: its SSH arguments, as they are passed to ssh.
        templated_variables: the names of the connection variables whose values are templates.
        same_name_group_hosts: the hosts in the group with the same name, or None if there is none.
    """

    name: str
    address: str
    groups: tuple[str, ...] = ()
    port: str = ""
    connection: str = ""
    become: bool | None = None
    ssh: str = ""
    templated_variables: tuple[str, ...] = ()
    same_name_group_hosts: tuple[str, ...] | None = None


class _Group(JsonModel, frozen=True):
    """A group in the file. A single member may be a string, but Ansible rejects a list."""

    vars: Variables | None = None
    hosts: dict[str, Variables | None] | str | None = None
    children: dict[str, Any] | str | None = None


class _Meta(JsonModel, frozen=True):
    hostvars: dict[str, Variables]


def _parse_hostvars(text: str) -> dict[str, Variables]:
    """Parse each host's variables from the output of `ansible-inventory --list`."""
    return {
        host: {
            name: value.get("__ansible_unsafe", value) if isinstance(value, dict) else value
            for name, value in variables.items()
        }
        for host, variables in convert_json(
            as_json(Variables)(text).get("_meta"), _Meta
        ).hostvars.items()
    }


def parse_ansible_hosts(
    text: str, resolved_hostvars: Mapping[str, Variables] | None = None
) -> tuple[AnsibleHost, ...]:
    """Parse the hosts of a JSON inventory, merging their group and host variables.

    If `resolved_hostvars` is given, those variables from Ansible are used instead.
    """
    builder = _InventoryBuilder()
    for name, content in as_json(Variables)(text).items():
        # Ansible only uses `_meta` from the output of an inventory script.
        if name != "_meta":
            builder.add_group(name, content)
    if not builder.host_variables:
        raise ParseError("the inventory has no hosts")
    return tuple(builder.build_host(name, resolved_hostvars) for name in builder.host_variables)


@dataclass
class _InventoryBuilder:
    """A collector of each host's variables and groups, and each group's variables and parents."""

    host_variables: dict[str, Variables] = field(default_factory=dict)
    host_groups: dict[str, set[str]] = field(default_factory=dict)
    group_variables: dict[str, Variables] = field(default_factory=dict)
    group_parents: dict[str, set[str]] = field(default_factory=dict)

    def add_group(self, name: str, content: object) -> None:
        """Add a group with its variables and hosts, and recursively its child groups."""
        group = _Group() if content is None else convert_json(content, _Group)
        self.group_variables.setdefault(name, {}).update(group.vars or {})
        for host, variables in _as_mapping(group.hosts).items():
            self.host_variables.setdefault(host, {}).update(variables or {})
            self.host_groups.setdefault(host, set()).add(name)
        for child, inner in _as_mapping(group.children).items():
            self.group_parents.setdefault(child, set()).add(name)
            self.add_group(child, inner)

    def build_host(
        self, name: str, resolved_hostvars: Mapping[str, Variables] | None
    ) -> AnsibleHost:
        """Return the named host with its variables merged in Ansible's order of precedence."""
        groups = self._get_all_groups(name) - {_ALL_GROUP, _UNGROUPED_GROUP}
        merged: Variables = {}
        for group in sorted(
            {_ALL_GROUP, *(groups or {_UNGROUPED_GROUP})}, key=self._get_precedence_key
        ):
            merged |= self.group_variables.get(group, {})
        merged = (
            merged | self.host_variables[name]
            if resolved_hostvars is None
            else resolved_hostvars.get(name, {})
        )
        connection_variables = (
            *_ADDRESS_VARIABLES,
            *_PORT_VARIABLES,
            "ansible_connection",
            "ansible_become",
            *_SSH_ARGUMENT_VARIABLES,
        )
        templated = tuple(key for key in connection_variables if _is_templated(merged.get(key)))
        merged = {key: "" if key in templated else value for key, value in merged.items()}
        members = (host for host in self.host_groups if name in self._get_all_groups(host))
        return AnsibleHost(
            name=name,
            groups=tuple(sorted(groups)),
            address=_get_last_defined(merged, _ADDRESS_VARIABLES),
            port=_normalize_integer(_get_last_defined(merged, _PORT_VARIABLES)),
            connection=_as_text(merged.get("ansible_connection")),
            become=_parse_boolean(merged.get("ansible_become")),
            ssh=" ".join(
                filter(None, (_as_text(merged.get(key)) for key in _SSH_ARGUMENT_VARIABLES))
            ),
            templated_variables=templated,
            same_name_group_hosts=tuple(members) if name in self.group_variables else None,
        )

    def _get_all_groups(self, host: str) -> set[str]:
        """Return the groups that the host belongs to, directly or through child groups."""
        groups = set(self.host_groups[host])
        while (
            ancestors := {
                parent for group in groups for parent in self.group_parents.get(group, ())
            }
            - groups
        ):
            groups |= ancestors
        return groups

    def _get_precedence_key(self, group: str) -> tuple[bool, int, int, str]:
        """Return a sort key for Ansible's group order: `all`, then depth, priority and name."""
        variables = self.group_variables.get(group, {})
        priority = _normalize_integer(_as_text(variables.get("ansible_group_priority")))
        is_integer = priority.removeprefix("-").isdecimal() and priority.isascii()
        return (
            group != _ALL_GROUP,
            self._get_depth(group),
            int(priority) if is_integer else 1,
            group,
        )

    def _get_depth(self, group: str, descendants: tuple[str, ...] = ()) -> int:
        """Return the length of the group's longest chain of ancestors, including itself."""
        if group in descendants:
            raise ParseError("a group is its own descendant")
        parents = self.group_parents.get(group, ())
        return 1 + max(
            (self._get_depth(parent, (*descendants, group)) for parent in parents), default=0
        )


def _as_mapping(members: dict[str, Any] | str | None) -> dict[str, Any]:
    """Return a group's members as a dictionary, even if they are one name or None."""
    return {members: None} if isinstance(members, str) else members or {}


def _get_last_defined(variables: Variables, names: Iterable[str]) -> str:
    """Return the value of the last of the named variables that is set, or an empty string."""
    values = [_as_text(variables[name]) for name in names if variables.get(name) is not None]
    return values[-1] if values else ""


def _as_text(value: Any) -> str:
    """Return a value as text, so that one of the wrong type is not taken for an unset one."""
    if isinstance(value, list):
        return "[…]" if value else "[]"
    # A dictionary is an encrypted value, which is reported as a template.
    return "" if value is None or isinstance(value, dict) else str(value)


def _normalize_integer(text: str) -> str:
    """Return a whole number as Ansible reads it, such as 22 for 22.0. Keep any other text."""
    match = re.fullmatch(r"\+?0*(\d{1,9})(\.0*)?", text.strip())
    return match[1] if match else text


def _is_templated(value: Any) -> bool:
    """Return whether the value is a Jinja template or a dictionary rather than a literal."""
    return isinstance(value, dict) or "{{" in _as_text(value) or "{%" in _as_text(value)


def _parse_boolean(value: Any) -> bool | None:
    """Parse any of Ansible's spellings of a boolean. Return None for other values."""
    text = _normalize_integer(str(value)) if isinstance(value, float) else _as_text(value).lower()
    return True if text in _TRUE_VALUES else False if text in _FALSE_VALUES else None


@dataclass(frozen=True, slots=True)
class RenderedInventory:
    """The inventory file and its hosts. `facts` is None if the file does not exist."""

    path: str
    facts: FileStat | None
    hosts: tuple[AnsibleHost, ...] = ()
    has_locked_vault: bool = False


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
        remote = [host for host in inventory.hosts if host.address]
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
    if listed.rc and _LOCKED_VAULT_ERROR in listed.stderr_text:
        hosts = parse_stdout(content, parse_ansible_hosts, quote=False)
        return RenderedInventory(path, facts, hosts, has_locked_vault=True)
    require_ansible_started(listed)
    if listed.rc:
        message = f"ansible-inventory exited with status {listed.rc}"
        hint = f"ansible-inventory -i {quote_path(path)} --list"
        details = [
            "its error is not shown, because it may quote a secret",
            "if Ansible itself works, look for a syntax error in group_vars or host_vars",
        ]
        raise InconclusiveError(
            Finding(message, where=WORKSTATION, hint=Diagnose(hint), details=details)
        )
    resolved = parse_stdout(listed, _parse_hostvars, quote=False) if listed.stdout else None
    hosts = parse_stdout(content, lambda text: parse_ansible_hosts(text, resolved), quote=False)
    return RenderedInventory(path, facts, hosts)


def check_ansible_inventory(inventory: RenderedInventory, cluster: Cluster) -> Findings:
    """Return a finding for each problem with the rendered Ansible inventory.

    The file must be private. `localhost` must be ungrouped, local and unprivileged, and the
    cluster's VMs must be reached through the bastion.
    """
    hint = Fix(
        f"render {Path(inventory.path).name} again and compare: scripts/render-ansible-inventory.sh"
    )
    unknown = (
        Finding(f"{key} of {host.name} is a template", hint=hint)
        for host in inventory.hosts
        for key in _list_decisive_templates(host, cluster)
    )
    findings = [
        Finding(problem, hint=hint) for problem in _check_file_and_hosts(inventory, cluster)
    ]
    if any(finding.level is Level.UNKNOWN for finding in findings):
        findings.insert(0, Finding(_LOCKED_VAULT_MESSAGE, level=Level.UNKNOWN))
    return combine_findings(findings, unknown)


def list_ansible_warnings(inventory: RenderedInventory, cluster: Cluster) -> list[str]:
    """Return warnings about other hosts, and about variables that could not be evaluated."""
    warnings = [_LOCKED_VAULT_MESSAGE] if inventory.has_locked_vault else []
    templates = {
        key
        for host in inventory.hosts
        if host.name in cluster.vms and not _list_decisive_templates(host, cluster)
        for key in host.templated_variables
    }
    if templates:
        names = ", ".join(sorted(templates))
        warnings.append(f"these Ansible variables are templates, and were not checked: {names}")
    others = [
        excerpt(host.name)
        for host in inventory.hosts
        if host.name not in {LOCALHOST, *cluster.vms} and host.connection != "local"
    ]
    if others:
        names = join_abbreviated(others)
        warnings.append(f"a play for all hosts also runs on {names}, outside this cluster")
    return warnings


def _list_decisive_templates(host: AnsibleHost, cluster: Cluster) -> list[str]:
    """Return the host's templated variables without whose values it cannot be checked."""
    if host.name == LOCALHOST:
        decisive = _LOCALHOST_VARIABLES
    elif host.name not in cluster.vms:
        return []
    elif host.name != cluster.admin_host and _describe_jump_problem(host.ssh, cluster):
        decisive = _VM_VARIABLES.union(_SSH_ARGUMENT_VARIABLES)
    else:
        decisive = _VM_VARIABLES
    return [key for key in host.templated_variables if key in decisive]


def _check_file_and_hosts(inventory: RenderedInventory, cluster: Cluster) -> Iterator[str]:
    """Yield a finding for a wrong file mode, and for each missing, wrong or foreign host."""
    if inventory.facts is None:
        yield "Ansible's inventory does not exist"
        return
    is_private = files.is_as_strict_as(inventory.facts.mode, 0o600)
    if not is_private or inventory.facts.kind != "regular file":
        yield Finding(
            f"Ansible's inventory is {inventory.facts}", expected="must be a file of mode 0600"
        )
    hosts, expected_addresses = (
        {host.name: host for host in inventory.hosts},
        _get_expected_addresses(cluster),
    )
    # The variables that were not read may correct a host's settings, but not the file or its hosts.
    level = Level.UNKNOWN if inventory.has_locked_vault else Level.FAIL
    for name in (LOCALHOST, *expected_addresses):
        if (host := hosts.get(name)) is None:
            yield f"{name} is missing from Ansible's inventory"
            continue
        if name == LOCALHOST:
            yield from (Finding(problem, level=level) for problem in _check_localhost(host))
        if name in expected_addresses and not _list_decisive_templates(host, cluster):
            yield from (
                Finding(problem, where=name, level=level)
                for problem in _check_vm_host(host, expected_addresses[name], cluster)
            )
        # When a play names a host, a group with the same name takes precedence, even if empty.
        if host.same_name_group_hosts not in {None, (name,)}:
            members = ", ".join(map(excerpt, host.same_name_group_hosts or ())) or "nothing"
            yield f"a play for {name} runs on {members}: a group has the same name"
    for name, host in hosts.items():
        groups = " and ".join(sorted(_RKE2_GROUPS.intersection(host.groups)))
        if groups and name not in expected_addresses and name != LOCALHOST:
            yield Finding(
                f"Ansible's host {excerpt(name)} is not a VM of this cluster",
                details=[f"it is in {groups}, so the playbooks would treat it as a node"],
            )


def _check_localhost(host: AnsibleHost) -> Iterator[Finding]:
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
) -> Iterator[Finding]:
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
