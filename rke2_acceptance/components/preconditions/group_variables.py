"""Whether the cluster's facts agree with each other, and with what the playbooks get (gate 0.7)."""

from __future__ import annotations

import re
from dataclasses import dataclass
from itertools import combinations
from typing import TYPE_CHECKING, TypeAlias

import yaml

from rke2_acceptance.components.preconditions.finding_helpers import build_missing_setting_finding
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Finding, Findings, combine_findings
from rke2_acceptance.queries.host.files import quote_path
from rke2_acceptance.queries.host.partial_results import list_unknown_reasons
from rke2_acceptance.queries.query import Observer, Query, query
from rke2_acceptance.queries.requests import WORKSTATION, HostCommand
from rke2_acceptance.queries.results import (
    ParseError,
    Unknown,
    excerpt,
    parse_stdout,
    require_success,
)

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping
    from ipaddress import IPv4Network

    from rke2_acceptance.inventory.cluster import Cluster

VariableValue: TypeAlias = "str | tuple[str, ...]"
"""A variable's value as it stands there: text, or a list of texts."""
_ADDRESS_PATTERN = re.compile(
    r"(?:https?://)?\d{1,3}(?:\.\d{1,3}){3}(?::\d{1,5})?(?:/\d{0,2})?", re.ASCII
)


@dataclass(frozen=True, slots=True)
class GroupVariablesFile:
    """A file of them, and its value of each fact that the inventory names a variable for."""

    file: str
    values: Mapping[str, VariableValue | Unknown]


class AnsibleGroupVariables(Observer):
    """The group variables in the controller's infrastructure checkout."""

    @query
    def configured_variables(self) -> Query[GroupVariablesFile | None]:
        """Those that the inventory's `read_group_vars` names; None if it names none."""
        if (named := self.cluster.group_vars) is None:
            return None
        if (checkout := self.cluster.controller.get("infrastructure")) is None:
            keys = "`controller: {infrastructure: PATH}`"
            raise InconclusiveError(
                build_missing_setting_finding(self.cluster, "where its `group_vars` are", keys)
            )
        file, limit = str(checkout / named.file), self.cluster.limits.command
        # Group variables may hold passwords.
        answer = yield HostCommand(WORKSTATION, f"cat {quote_path(file)}", limit, secret=True)
        found = parse_stdout(require_success(answer), parse_group_variables, quote=False)
        stated = {fact: _get_literal_value(found, name, file) for fact, name in named.names.items()}
        return GroupVariablesFile(file, stated)


def parse_group_variables(text: str) -> dict[str, VariableValue | None]:
    """The variables of a file; None for those that are neither text nor a list of texts.

    Nothing is constructed and no tag is obeyed, so that a vaulted value is only a text.
    """
    try:
        top = yaml.compose(text, Loader=yaml.SafeLoader)
    except (yaml.YAMLError, ValueError, OverflowError, RecursionError):
        raise ParseError("not YAML") from None
    if not isinstance(top, yaml.MappingNode):
        raise ParseError("not a table of variables")
    found: dict[str, VariableValue | None] = {}
    for key, value in top.value:
        name = key.value if isinstance(key, yaml.ScalarNode) else ""
        if name in found:
            raise ParseError("a variable is given twice")
        found[name] = _parse_value(value)
    return found


def _parse_value(node: yaml.Node) -> VariableValue | None:
    if isinstance(node, yaml.ScalarNode):
        return str(node.value).strip()
    if isinstance(node, yaml.SequenceNode) and all(
        isinstance(each, yaml.ScalarNode) for each in node.value
    ):
        return tuple(str(each.value).strip() for each in node.value)
    return None


def _get_literal_value(
    variables: Mapping[str, VariableValue | None], name: str, file: str
) -> VariableValue | Unknown:
    if name not in variables:
        seen = f"the file of group variables has no variable {name}"
    elif (value := variables[name]) is None:
        seen = f"{name} is neither a text nor a list of texts"
    elif any("{{" in text or "{%" in text for text in _as_strings(value)):
        seen = f"{name} is made of other variables"
    else:
        return value
    look = "in the inventory's `group_vars`, name the variable that holds the value itself"
    return Unknown(Finding(seen, hint=look, details=[file]))


def _as_strings(value: VariableValue) -> tuple[str, ...]:
    return (value,) if isinstance(value, str) else value


def check_group_vars_match_inventory(
    variables: GroupVariablesFile | None, cluster: Cluster
) -> Findings:
    """The group variables that the inventory names have the inventory's facts."""
    if variables is None:
        return ()
    network = cluster.network
    # What may stand for each fact; of the TLS names, what must.
    wanted = {
        "vip": {str(network.vip), f"{network.vip}/{network.vip_prefix}"},
        "node_lan": {str(network.node_lan)},
        "pods": {str(network.pods)},
        "services": {str(network.services)},
        "tls_san": set(map(str, network.tls_san)),
        "server_url": {f"https://{network.vip}:{network.supervisor_port}"},
    }
    found = (
        Finding(
            f"Ansible's `{fact}` differs from this inventory's",
            details=[
                f"in {variables.file} `{fact}` is {_format_address_value(stated)}",
                f"this inventory says {', '.join(sorted(wanted[fact]))}",
            ],
            hint=f"correct that file or {cluster.source.name}, by a reviewed change",
        )
        for fact, stated in variables.values.items()
        if not isinstance(stated, Unknown) and not _value_matches(stated, wanted[fact], fact)
    )
    return combine_findings(found, list_unknown_reasons(*variables.values.values()))


def _value_matches(value: VariableValue, expected: set[str], fact: str) -> bool:
    if fact == "tls_san":
        return set(re.split(r"[,\s]+", value) if isinstance(value, str) else value) == expected
    return value in expected


def _format_address_value(value: VariableValue) -> str:
    """The value, if it is one of addresses: a variable named by mistake may hold a password."""
    texts = _as_strings(value)
    return (
        excerpt(", ".join(texts)) if all(map(_ADDRESS_PATTERN.fullmatch, texts)) else "no address"
    )


def _get_networks(cluster: Cluster) -> dict[str, IPv4Network | None]:
    net = cluster.network
    return {"node LAN": net.node_lan, "pods": net.pods, "services": net.services, "Ceph": net.ceph}


def check_network_settings_consistent(cluster: Cluster) -> Findings:
    """VIP and nodes in the node LAN, disjoint networks, and the TLS names the design has."""
    return tuple(
        Finding(each, hint=f"correct {cluster.source.name}")
        for each in _list_network_inconsistencies(cluster)
    )


def _list_network_inconsistencies(cluster: Cluster) -> Iterator[str]:
    network = cluster.network
    for what, address in (("the VIP", network.vip), *((n.name, n.address) for n in cluster.nodes)):
        if address not in network.node_lan:
            yield f"{what} {address} is not in the node LAN {network.node_lan}"
    for (one, first), (other, second) in combinations(_get_networks(cluster).items(), 2):
        if first and second and first.overlaps(second):
            yield f"{one} {first} and {other} {second} overlap"
    wanted = {network.vip, *(node.address for node in cluster.control_planes)}
    for address in sorted(wanted - set(network.tls_san)):
        yield f"{address} is missing in the TLS names"
    for address in sorted(set(network.tls_san) - wanted):
        yield f"{address} is a TLS name, but neither the VIP nor a control plane"


def summarize_compared_settings(cluster: Cluster) -> dict[str, str]:
    """What was held against what, for the record: a green gate says no more than that."""
    without = f"not compared: {cluster.source.name} names"
    variables, no_ceph = f"{without} none in group_vars", f"{without} no network.ceph"
    if named := cluster.group_vars:
        left = [fact for fact in named.FACTS if fact not in named.names]
        variables = ", ".join(sorted(named.names)) + (f"; not {', '.join(left)}" if left else "")
    networks = {name: str(each or no_ceph) for name, each in _get_networks(cluster).items()}
    return networks | {"group variables": variables}
