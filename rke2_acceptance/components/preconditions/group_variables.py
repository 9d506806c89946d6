"""Check that the network settings are consistent and match Ansible's variables (gate 0.7)."""

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from ipaddress import IPv4Network
from itertools import combinations

import yaml

from rke2_acceptance.cluster.queries.findings import Finding, Findings, Fix, combine_findings
from rke2_acceptance.cluster.queries.host.files import quote_path
from rke2_acceptance.cluster.queries.host.partial_results import list_unknown_reasons
from rke2_acceptance.cluster.queries.query import Observer, Query, query
from rke2_acceptance.cluster.queries.requests import WORKSTATION, HostCommand
from rke2_acceptance.cluster.queries.results import (
    ParseError,
    Unknown,
    excerpt,
    parse_stdout,
    require_success,
)
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.workstation.yaml_loader import YAML_ERRORS, compose_yaml
from rke2_acceptance.components.nodes.settings import require_setting
from rke2_acceptance.components.preconditions.finding_helpers import build_missing_setting_finding
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster

type VariableValue = str | tuple[str, ...]
"""The literal value of a variable: a string or a list of strings."""
_ADDRESS_PATTERN = re.compile(
    r"(?:https?://)?\d{1,3}(?:\.\d{1,3}){3}(?::\d{1,5})?(?:/\d{0,2})?", re.ASCII
)
_REFERENCE_PATTERN = re.compile(r"\{\{\s*([A-Za-z_]\w*)\s*\}\}", re.ASCII)
# This ends the resolution of variables that refer to each other in a cycle.
_MAX_REFERENCES = 32


@dataclass(frozen=True, slots=True)
class GroupVariablesFile:
    """A group variables file, and its value for each setting that the inventory maps to it."""

    file: str
    values: Mapping[str, VariableValue | Unknown]


class AnsibleGroupVariables(Observer):
    """Queries about the group variables in the workstation's infrastructure checkout."""

    @query
    def configured_variables(self) -> Query[GroupVariablesFile | None]:
        """Return the variables that the inventory's `group_vars` names, or None if it is unset."""
        if (group_vars := self.cluster.group_vars) is None:
            return None
        if (checkout := self.cluster.controller.get("infrastructure")) is None:
            keys = "`controller: {infrastructure: PATH}`"
            raise InconclusiveError(
                build_missing_setting_finding(self.cluster, "where its `group_vars` are", keys)
            )
        file, timeout = str(checkout / group_vars.file), self.cluster.limits.command
        # Group variables may contain passwords.
        result = yield HostCommand(WORKSTATION, f"cat {quote_path(file)}", timeout, secret=True)
        variables = parse_stdout(require_success(result), parse_group_variables, quote=False)
        values = {
            fact: _get_literal_value(variables, name, file)
            for fact, name in group_vars.names.items()
        }
        return GroupVariablesFile(file, values)


def parse_group_variables(text: str) -> dict[str, VariableValue | None]:
    """Parse a YAML file of variables. A value that is not a string or string list is None.

    No objects are constructed and tags are ignored, so a vault-encrypted value is just a string.
    """
    try:
        root = compose_yaml(text)
    except YAML_ERRORS:
        raise ParseError("not YAML") from None
    if not isinstance(root, yaml.MappingNode):
        raise ParseError("not a mapping of variables")
    variables: dict[str, VariableValue | None] = {}
    for key, value in root.value:
        name = key.value if isinstance(key, yaml.ScalarNode) else ""
        if name in variables:
            raise ParseError("a variable is defined twice")
        variables[name] = _parse_value(value)
    return variables


def _parse_value(node: yaml.Node) -> VariableValue | None:
    """Return a YAML node as a string or a tuple of strings, or None if it is neither."""
    if isinstance(node, yaml.ScalarNode):
        return str(node.value).strip()
    if isinstance(node, yaml.SequenceNode) and all(
        isinstance(item, yaml.ScalarNode) for item in node.value
    ):
        return tuple(str(item.value).strip() for item in node.value)
    return None


def _get_literal_value(
    variables: Mapping[str, VariableValue | None], name: str, file: str
) -> VariableValue | Unknown:
    """Return a variable's value, or `Unknown` if it is missing, structured or computed."""
    if name not in variables:
        message = f"the group variables file has no variable {name}"
    elif (value := _resolve_references(variables[name], variables)) is None:
        message = f"{name} is neither a string nor a list of strings"
    elif any("{{" in text or "{%" in text for text in _as_strings(value)):
        message = f"{name} is a template"
    else:
        return value
    hint = "in the inventory's `group_vars`, name the variable that holds the value itself"
    return Unknown(Finding(message, hint=Fix(hint), details=[file]))


def _resolve_references(
    value: VariableValue | None, variables: Mapping[str, VariableValue | None]
) -> VariableValue | None:
    """Resolve the plain references in a value, which may also refer to a whole list."""
    if isinstance(value, str):
        value = _substitute_strings(value, variables)
        reference = _REFERENCE_PATTERN.fullmatch(value)
        if reference and isinstance(variables.get(reference[1]), tuple):
            value = variables[reference[1]]
    if isinstance(value, tuple):
        return tuple(_substitute_strings(item, variables) for item in value)
    return value


def _substitute_strings(text: str, variables: Mapping[str, VariableValue | None]) -> str:
    """Replace each `{{ name }}` with that string variable. Other expressions stay as they are."""
    for _ in range(_MAX_REFERENCES):
        reference = _REFERENCE_PATTERN.search(text)
        if reference is None:
            break
        replacement = variables.get(reference[1])
        if not isinstance(replacement, str) or replacement.startswith("$ANSIBLE_VAULT"):
            break
        text = text.replace(reference[0], replacement, 1)
    return text


def _as_strings(value: VariableValue) -> tuple[str, ...]:
    """Return an Ansible variable's value as a tuple, wrapping a single string."""
    return (value,) if isinstance(value, str) else value


def check_group_vars_match_inventory(
    variables: GroupVariablesFile | None, cluster: Cluster
) -> Findings:
    """Return a finding for each group variable that differs from the inventory's setting."""
    if variables is None:
        return ()
    network = cluster.network
    # Any one of these values is accepted, except that `tls_san` must have all of them.
    expected = {
        "vip": {str(network.vip), f"{network.vip}/{network.vip_prefix}"},
        "node_lan": {str(network.node_lan)},
        "pods": {str(network.pods)},
        "services": {str(network.services)},
        "tls_san": set(map(str, network.tls_san)),
        "server_url": {f"https://{network.vip}:{network.supervisor_port}"},
    }
    findings = (
        Finding(
            f"Ansible's `{fact}` differs from this inventory's",
            details=[
                f"in {variables.file} `{fact}` is {_format_address_value(value)}",
                f"this inventory says {', '.join(sorted(expected[fact]))}",
            ],
            hint=Fix(f"correct that file or {cluster.source.name} in a reviewed change"),
        )
        for fact, value in variables.values.items()
        if not isinstance(value, Unknown) and not _value_matches(value, expected[fact], fact)
    )
    return combine_findings(findings, list_unknown_reasons(*variables.values.values()))


def _value_matches(value: VariableValue, expected: set[str], fact: str) -> bool:
    """Return whether the value is one of the expected ones or, for `tls_san`, all of them."""
    if fact == "tls_san":
        return set(re.split(r"[,\s]+", value) if isinstance(value, str) else value) == expected
    return value in expected


def _format_address_value(value: VariableValue) -> str:
    """Format the value only if it consists of addresses, because it could be a password."""
    texts = _as_strings(value)
    return (
        excerpt(", ".join(texts))
        if all(map(_ADDRESS_PATTERN.fullmatch, texts))
        else "not an address"
    )


def _get_networks(cluster: Cluster) -> dict[str, IPv4Network | None]:
    """Return the node, pod, service and Ceph networks by their display names."""
    net = cluster.network
    return {"node LAN": net.node_lan, "pods": net.pods, "services": net.services, "Ceph": net.ceph}


def check_network_settings_consistent(cluster: Cluster) -> Findings:
    """Return a finding for each inconsistency in the inventory's network settings.

    The VIP and the nodes must be in the node LAN, the networks must not overlap, and the TLS names
    must be exactly the VIP and the servers.
    """
    return tuple(
        Finding(problem, hint=Fix(f"correct {cluster.source.name}"))
        for problem in _list_network_inconsistencies(cluster)
    )


def _list_network_inconsistencies(cluster: Cluster) -> Iterator[str]:
    """Yield a message for each conflict among the inventory's addresses and networks."""
    network = cluster.network
    vip, node_lan = (
        require_setting(network.vip, "vip"),
        require_setting(network.node_lan, "node_lan"),
    )
    for name, address in (
        ("the VIP", vip),
        *((node.name, node.address) for node in cluster.nodes),
    ):
        if isinstance(address, str) or address not in node_lan:
            yield f"{name} {address} is not in the node LAN {network.node_lan}"
    for (first_name, first), (second_name, second) in combinations(
        _get_networks(cluster).items(), 2
    ):
        if first and second and first.overlaps(second):
            yield f"{first_name} {first} and {second_name} {second} overlap"
    expected = {vip, *(node.address for node in cluster.control_planes)}
    for address in sorted(expected - set(network.tls_san), key=str):
        yield f"{address} is missing from the TLS names"
    for address in sorted(set(network.tls_san) - expected, key=str):
        yield f"{address} is a TLS name, but neither the VIP nor a server"


def summarize_compared_settings(cluster: Cluster) -> dict[str, str]:
    """Return which settings were compared, so that the log shows what a pass covers."""
    prefix = f"not compared: {cluster.source.name} names"
    variables, no_ceph = f"{prefix} none in group_vars", f"{prefix} no network.ceph"
    if group_vars := cluster.group_vars:
        uncompared = [fact for fact in group_vars.FACTS if fact not in group_vars.names]
        variables = ", ".join(sorted(group_vars.names)) + (
            f"; not {', '.join(uncompared)}" if uncompared else ""
        )
    networks = {name: str(network or no_ceph) for name, network in _get_networks(cluster).items()}
    return networks | {"group variables": variables}
