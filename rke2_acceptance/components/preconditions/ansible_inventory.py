"""A parser for Ansible inventory files: groups, and the connection variables of each host.

It gives the same results as `ansible-inventory`, but also works in a rehearsal without Ansible.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Final

from rke2_acceptance.queries.json_models import JsonModel, as_json, convert_json
from rke2_acceptance.queries.results import ParseError

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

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


@dataclass(frozen=True, slots=True)
class AnsibleHost:
    """A host in an Ansible inventory. Variables that are not set are empty.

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


def parse_hostvars(text: str) -> dict[str, Variables]:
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
        members = (host for host in self.host_groups if name in self._get_all_groups(host))
        return AnsibleHost(
            name=name,
            groups=tuple(sorted(groups)),
            address=_get_last_defined(merged, _ADDRESS_VARIABLES),
            port=_get_last_defined(merged, _PORT_VARIABLES),
            connection=_as_text(merged.get("ansible_connection")),
            become=_parse_boolean(merged.get("ansible_become")),
            ssh=" ".join(
                filter(None, (_as_text(merged.get(key)) for key in _SSH_ARGUMENT_VARIABLES))
            ),
            templated_variables=tuple(
                key for key in connection_variables if _is_templated(merged.get(key))
            ),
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
        priority = _as_text(self.group_variables.get(group, {}).get("ansible_group_priority"))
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
    """Return an integer or string as a string, and anything else as an empty string."""
    return str(value) if type(value) in {int, str} else ""


def _is_templated(value: Any) -> bool:
    """Return whether the value is a Jinja template or a dictionary rather than a literal."""
    return isinstance(value, dict) or "{{" in _as_text(value) or "{%" in _as_text(value)


def _parse_boolean(value: Any) -> bool | None:
    """Parse any of Ansible's spellings of a boolean. Return None for other values."""
    text = str(value).lower() if isinstance(value, bool | int | str) else ""
    return True if text in _TRUE_VALUES else False if text in _FALSE_VALUES else None
