"""An inventory file as Ansible reads it: groups, and the variables by which a host is reached.

`ansible-inventory` agrees with it, but a rehearsal must be decided where there is no Ansible.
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
# Of several the last counts.
_ADDRESS_VARIABLES: Final = ("ansible_host", "ansible_ssh_host")
_PORT_VARIABLES: Final = ("ansible_port", "ansible_ssh_port")
# In the order in which Ansible hands them to ssh.
_SSH_ARGUMENT_VARIABLES: Final = (
    "ansible_ssh_args",
    "ansible_ssh_common_args",
    "ansible_ssh_extra_args",
)


@dataclass(frozen=True, slots=True)
class AnsibleHost:
    """One host; a variable that it lacks is empty.

    Attributes:
        groups: the groups it is in, but for `all` and `ungrouped`.
        ssh: its SSH arguments as ssh gets them.
        templated_variables: those of these variables that are made of other variables.
        same_name_group_hosts: the hosts of a group of its name; None if there is no such group.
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
    """A single member may stand there as a text. Of a file Ansible refuses a list of them."""

    vars: Variables | None = None
    hosts: dict[str, Variables | None] | str | None = None
    children: dict[str, Any] | str | None = None


class _Meta(JsonModel, frozen=True):
    hostvars: dict[str, Variables]


def parse_hostvars(text: str) -> dict[str, Variables]:
    """Each host's variables in `ansible-inventory --list`."""
    return {
        host: {
            name: value.get("__ansible_unsafe", value) if isinstance(value, dict) else value
            for name, value in own.items()
        }
        for host, own in convert_json(as_json(Variables)(text).get("_meta"), _Meta).hostvars.items()
    }


def parse_ansible_hosts(
    text: str, resolved_hostvars: Mapping[str, Variables] | None = None
) -> tuple[AnsibleHost, ...]:
    """The hosts of a file, with their variables merged, or as Ansible has `resolved_hostvars` them."""
    reading = _InventoryBuilder()
    for name, content in as_json(Variables)(text).items():
        # Ansible takes it only of a program's answer.
        if name != "_meta":
            reading.add_group(name, content)
    if not reading.host_variables:
        raise ParseError("not one host")
    return tuple(reading.build_host(name, resolved_hostvars) for name in reading.host_variables)


@dataclass
class _InventoryBuilder:
    """What is collected: each host's variables and groups, each group's variables and parents."""

    host_variables: dict[str, Variables] = field(default_factory=dict)
    host_groups: dict[str, set[str]] = field(default_factory=dict)
    group_variables: dict[str, Variables] = field(default_factory=dict)
    group_parents: dict[str, set[str]] = field(default_factory=dict)

    def add_group(self, name: str, content: object) -> None:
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
        deciding = (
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
            templated_variables=tuple(key for key in deciding if _is_templated(merged.get(key))),
            same_name_group_hosts=tuple(members) if name in self.group_variables else None,
        )

    def _get_all_groups(self, host: str) -> set[str]:
        found = set(self.host_groups[host])
        while (
            above := {each for group in found for each in self.group_parents.get(group, ())} - found
        ):
            found |= above
        return found

    def _get_precedence_key(self, group: str) -> tuple[bool, int, int, str]:
        """Ansible's order: all, then parents before children, by priority, by name."""
        priority = _as_text(self.group_variables.get(group, {}).get("ansible_group_priority"))
        known = priority.removeprefix("-").isdecimal() and priority.isascii()
        return group != _ALL_GROUP, self._get_depth(group), int(priority) if known else 1, group

    def _get_depth(self, group: str, descendants: tuple[str, ...] = ()) -> int:
        """How many groups its longest line of parents has."""
        if group in descendants:
            raise ParseError("a group is among its own children")
        parents = self.group_parents.get(group, ())
        return 1 + max(
            (self._get_depth(each, (*descendants, group)) for each in parents), default=0
        )


def _as_mapping(members: dict[str, Any] | str | None) -> dict[str, Any]:
    return {members: None} if isinstance(members, str) else members or {}


def _get_last_defined(variables: Variables, names: Iterable[str]) -> str:
    found = [_as_text(variables[name]) for name in names if variables.get(name) is not None]
    return found[-1] if found else ""


def _as_text(value: Any) -> str:
    return str(value) if type(value) in {int, str} else ""


def _is_templated(value: Any) -> bool:
    return isinstance(value, dict) or "{{" in _as_text(value) or "{%" in _as_text(value)


def _parse_boolean(value: Any) -> bool | None:
    """A yes or no in any of Ansible's words."""
    word = str(value).lower() if isinstance(value, bool | int | str) else ""
    return True if word in _TRUE_VALUES else False if word in _FALSE_VALUES else None
