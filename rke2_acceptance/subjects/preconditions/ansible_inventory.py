"""An inventory file as Ansible reads it: groups, and the variables by which a host is reached.

`ansible-inventory` agrees with it, but a rehearsal must be decided where there is no Ansible.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Final

from rke2_acceptance.asking.answers import Misread
from rke2_acceptance.asking.rows import Row, json_of, typed

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

Variables = dict[str, Any]
_ALL: Final = "all"
_REST: Final = "ungrouped"
_TRUE: Final = frozenset({"true", "yes", "on", "y", "t", "1"})
_FALSE: Final = frozenset({"false", "no", "off", "n", "f", "0"})
# Of several the last counts.
_ADDRESS: Final = ("ansible_host", "ansible_ssh_host")
_PORT: Final = ("ansible_port", "ansible_ssh_port")
# In the order in which Ansible hands them to ssh.
_SSH_ARGUMENTS: Final = ("ansible_ssh_args", "ansible_ssh_common_args", "ansible_ssh_extra_args")


@dataclass(frozen=True, slots=True)
class AnsibleHost:
    """One host; a variable that it lacks is empty.

    Attributes:
        groups: the groups it is in, but for `all` and `ungrouped`.
        ssh: its SSH arguments as ssh gets them.
        unknown: those of these variables that are made of other variables.
        hidden_by: the hosts of a group of its name; None if there is no such group.
    """

    name: str
    address: str
    groups: tuple[str, ...] = ()
    port: str = ""
    connection: str = ""
    become: bool | None = None
    ssh: str = ""
    unknown: tuple[str, ...] = ()
    hidden_by: tuple[str, ...] | None = None


class _Group(Row, frozen=True):
    """A single member may stand there as a text. Of a file Ansible refuses a list of them."""

    vars: Variables | None = None
    hosts: dict[str, Variables | None] | str | None = None
    children: dict[str, Any] | str | None = None


class _Meta(Row, frozen=True):
    hostvars: dict[str, Variables]


def parse_hostvars(text: str) -> dict[str, Variables]:
    """Each host's variables in `ansible-inventory --list`."""
    return {
        host: {
            name: value.get("__ansible_unsafe", value) if isinstance(value, dict) else value
            for name, value in own.items()
        }
        for host, own in typed(json_of(Variables)(text).get("_meta"), _Meta).hostvars.items()
    }


def parse_hosts(
    text: str, resolved: Mapping[str, Variables] | None = None
) -> tuple[AnsibleHost, ...]:
    """The hosts of a file, with their variables merged, or as Ansible has `resolved` them."""
    reading = _Reading()
    for name, content in json_of(Variables)(text).items():
        # Ansible takes it only of a program's answer.
        if name != "_meta":
            reading.add(name, content)
    if not reading.own:
        raise Misread("not one host")
    return tuple(reading.host(name, resolved) for name in reading.own)


@dataclass
class _Reading:
    """What is collected: each host's variables and groups, each group's variables and parents."""

    own: dict[str, Variables] = field(default_factory=dict)
    groups: dict[str, set[str]] = field(default_factory=dict)
    variables: dict[str, Variables] = field(default_factory=dict)
    parents: dict[str, set[str]] = field(default_factory=dict)

    def add(self, name: str, content: object) -> None:
        group = _Group() if content is None else typed(content, _Group)
        self.variables.setdefault(name, {}).update(group.vars or {})
        for host, variables in _table(group.hosts).items():
            self.own.setdefault(host, {}).update(variables or {})
            self.groups.setdefault(host, set()).add(name)
        for child, inner in _table(group.children).items():
            self.parents.setdefault(child, set()).add(name)
            self.add(child, inner)

    def host(self, name: str, resolved: Mapping[str, Variables] | None) -> AnsibleHost:
        groups = self._groups_of(name) - {_ALL, _REST}
        merged: Variables = {}
        for group in sorted({_ALL, *(groups or {_REST})}, key=self._place):
            merged |= self.variables.get(group, {})
        merged = merged | self.own[name] if resolved is None else resolved.get(name, {})
        deciding = (*_ADDRESS, *_PORT, "ansible_connection", "ansible_become", *_SSH_ARGUMENTS)
        members = (host for host in self.groups if name in self._groups_of(host))
        return AnsibleHost(
            name=name,
            groups=tuple(sorted(groups)),
            address=_last(merged, _ADDRESS),
            port=_last(merged, _PORT),
            connection=_text(merged.get("ansible_connection")),
            become=_flag(merged.get("ansible_become")),
            ssh=" ".join(filter(None, (_text(merged.get(key)) for key in _SSH_ARGUMENTS))),
            unknown=tuple(key for key in deciding if _is_made_of_others(merged.get(key))),
            hidden_by=tuple(members) if name in self.variables else None,
        )

    def _groups_of(self, host: str) -> set[str]:
        found = set(self.groups[host])
        while above := {each for group in found for each in self.parents.get(group, ())} - found:
            found |= above
        return found

    def _place(self, group: str) -> tuple[bool, int, int, str]:
        """Ansible's order: all, then parents before children, by priority, by name."""
        priority = _text(self.variables.get(group, {}).get("ansible_group_priority"))
        known = priority.removeprefix("-").isdecimal() and priority.isascii()
        return group != _ALL, self._depth(group), int(priority) if known else 1, group

    def _depth(self, group: str, below: tuple[str, ...] = ()) -> int:
        """How many groups its longest line of parents has."""
        if group in below:
            raise Misread("a group is among its own children")
        parents = self.parents.get(group, ())
        return 1 + max((self._depth(each, (*below, group)) for each in parents), default=0)


def _table(members: dict[str, Any] | str | None) -> dict[str, Any]:
    return {members: None} if isinstance(members, str) else members or {}


def _last(variables: Variables, names: Iterable[str]) -> str:
    found = [_text(variables[name]) for name in names if variables.get(name) is not None]
    return found[-1] if found else ""


def _text(value: Any) -> str:
    return str(value) if type(value) in {int, str} else ""


def _is_made_of_others(value: Any) -> bool:
    return isinstance(value, dict) or "{{" in _text(value) or "{%" in _text(value)


def _flag(value: Any) -> bool | None:
    """A yes or no in any of Ansible's words."""
    word = str(value).lower() if isinstance(value, bool | int | str) else ""
    return True if word in _TRUE else False if word in _FALSE else None
