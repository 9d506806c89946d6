"""Turns reported nodes into the nodes of a `Cluster`, with their SSH aliases, and verifies them.

An alias in the operator's SSH configuration may carry another user, port or host key name. `ssh -G`
cannot list aliases, so their names are read from the files. It is then given only the operator's
own words or an IP address.

A reported address must be an ordinary unicast address. Comparing the CA after the machine ID rules
out a cloned VM in a staging cluster.
"""

import re
from collections import Counter
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field, replace
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Final

from rke2_acceptance.cluster.inventory.access import Login, Rke2Paths
from rke2_acceptance.cluster.inventory.cluster import Node, Role
from rke2_acceptance.cluster.queries.finding_codes import FindingCode
from rke2_acceptance.cluster.queries.findings import Diagnose, Finding, Fix
from rke2_acceptance.cluster.queries.results import ParseError, excerpt
from rke2_acceptance.cluster.transport.ssh.config_files import read_config_lines
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.operations.health.detection import (
    NAME_PATTERN,
    read_addresses,
    read_machine_id,
    read_paths,
)
lazy from rke2_acceptance.cluster.queries.kube.nodes import RegisteredNode
lazy from rke2_acceptance.operations.discovery.hosts import HostFacts, LoginServer

UNKNOWN_MACHINE_ID: Final = "0" * 32
"""systemd gives no host this ID, so a node that has it gets no sudo."""
_ALIAS_PATTERN: Final = re.compile(r"\w[\w.:-]*", re.ASCII)


@dataclass(slots=True)
class Aliases:
    """The `Host` lines of an SSH configuration.

    Attributes:
        host_names: The `HostName` of each alias, or the alias itself if its block has none.
        address_patterns: The patterns that are meant for addresses, such as `10.0.1.*`.
    """

    host_names: dict[str, str] = field(default_factory=dict)
    address_patterns: list[str] = field(default_factory=list)

    def find(self, name: str, address: str) -> str | None:
        """Return the alias for the node with this name and address, or None if there is none.

        An alias that only has the same address may belong to another cluster on the same private
        range, so it is used only if the configuration has no second one.
        """
        for alias in self.host_names:
            if alias in {name, name.partition(".")[0]}:
                return alias
        same_address = [alias for alias, host in self.host_names.items() if host == address]
        if len(same_address) == 1:
            return same_address[0]
        matches = any(fnmatchcase(address, pattern) for pattern in self.address_patterns)
        return address if matches or address in same_address else None


def read_aliases(config: Path | None) -> Aliases:
    """Return the aliases in this file, or in the user's own, and in the files that it includes."""
    aliases = Aliases()
    block: list[str] = []
    for keyword, values, _ in read_config_lines(config):
        if keyword == "host":
            block = [value for value in values if _ALIAS_PATTERN.fullmatch(value)]
            aliases.host_names |= {name: name for name in block if name not in aliases.host_names}
            aliases.address_patterns += (
                value for value in values if re.fullmatch(r"[0-9a-f]+[.:][0-9a-f.:*?]+", value)
            )
        elif keyword == "match":
            block = []
        elif keyword == "hostname" and values:
            # As in ssh, the first value wins.
            unset = (name for name in block if aliases.host_names[name] == name)
            aliases.host_names |= dict.fromkeys(unset, values[0])
    return aliases


def build_nodes(server: LoginServer, login: Login, aliases: Aliases) -> list[Node]:
    """Return the cluster's nodes: the login server, the other servers, and then the agents.

    Raises:
        InconclusiveError: The login server is not one of the usable nodes.
    """
    nodes = _build_sorted_nodes(server.nodes)
    login_node = _find_login_node(nodes, server.facts, str(login.alias))
    others = (
        node if node.unreachable_reason else replace(node, login=choose_login(node, login, aliases))
        for node in _reject_duplicates(
            [node for node in nodes if node.name != login_node.name], login_node
        )
    )
    return [replace(login_node, login=login), *others]


def build_nodes_without_logins(reported: Iterable[RegisteredNode]) -> tuple[Node, ...]:
    """Return the nodes for a run that contacts none of them, and so need reject none."""
    return tuple(replace(node, unreachable_reason=None) for node in _build_sorted_nodes(reported))


def _build_sorted_nodes(reported: Iterable[RegisteredNode]) -> list[Node]:
    """Return the servers and then the agents, each in the order of their names."""
    ordered = sorted(reported, key=lambda node: (node.role is Role.WORKER, node.name))
    return [_build_node(node, number) for number, node in enumerate(ordered, start=1)]


def reject(node: Node, problem: str) -> Node:
    """Return the node as one that is never contacted, and without the addresses it reported."""
    reason = Finding(
        f"{node.name} is not checked over SSH: {problem}",
        where=node.name,
        cause=f"{node.name} is not checked over SSH",
        hint=Diagnose(f"kubectl get node {node.name} -o yaml"),
    )
    # The top-level domain `invalid` never resolves.
    return replace(
        node,
        address="unknown.invalid",
        other_addresses=(),
        login=Login(),
        unreachable_reason=reason,
    )


def reject_if_wrong_machine(node: Node, reason: str) -> Node:
    """Return the node as rejected if a command failed because its host is another machine."""
    finding = Finding(reason)
    return reject(node, finding.observed) if finding.code == FindingCode.OTHER_MACHINE else node


def apply_host_facts(node: Node, facts: HostFacts) -> Node:
    """Return the node with its RKE2 prefix, or rejected if the host is not that node."""
    if facts.machine_id != node.machine_id:
        return reject(node, "its login leads to a host with another machine ID")
    # An alias may lead to the right machine although the node reports the address of another one.
    if node.login.address is None and facts.addresses and str(node.address) not in facts.addresses:
        return reject(node, f"it reports the address {node.address}, which it does not have")
    try:
        prefix = facts.read_prefix("rke2-agent" if node.role is Role.WORKER else "rke2-server")
    except ParseError as error:
        return reject(node, str(error))
    paths = node.paths or Rke2Paths()
    return replace(node, paths=replace(paths, prefix=prefix or paths.prefix))


def _build_node(reported: RegisteredNode, number: int) -> Node:
    """Return the node without a login, or rejected if it reports something unsafe."""
    is_server = reported.role is Role.CONTROL_PLANE
    node = Node(
        reported.name,
        reported.name,
        reported.role,
        has_etcd=reported.runs_etcd or not is_server,
        has_api_server=reported.runs_api_server or not is_server,
    )
    if not NAME_PATTERN.fullmatch(node.name):
        problem = f"its name {excerpt(node.name)} is not a DNS name"
        return reject(replace(node, name=f"invalid-node-{number}"), problem)
    try:
        node = replace(node, machine_id=read_machine_id(reported))
        address, *others = read_addresses(reported)
        paths = read_paths(reported.read_settings())
    except ParseError as error:
        return reject(node, str(error))
    return replace(node, address=address, other_addresses=tuple(others), paths=paths)


def _find_login_node(nodes: list[Node], facts: HostFacts, alias: str) -> Node:
    """Return the node that the login server is. Clones of one image can share a machine ID."""
    matches = [
        node
        for node in nodes
        if node.role is Role.CONTROL_PLANE and node.machine_id == facts.machine_id
    ]
    if len(matches) > 1:
        matches = [node for node in matches if str(node.address) in facts.addresses]
    hint = Fix("pass --ssh another server of the cluster")
    if len(matches) != 1:
        observed = f"{alias} cannot be found among its cluster's servers by its machine ID"
        raise InconclusiveError(Finding(observed, hint=hint))
    node = apply_host_facts(matches[0], facts) if matches[0].ip_addresses else matches[0]
    if node.unreachable_reason:
        raise InconclusiveError(Finding(node.unreachable_reason, hint=hint))
    return node


def _reject_duplicates(nodes: list[Node], login_node: Node) -> Iterator[Node]:
    """Yield the nodes, rejecting those that cannot be told from another one.

    If nodes share only an address, the machine ID of the host there shows whose it is.
    """
    claims = Counter((node.address, node.machine_id) for node in nodes)
    for node in nodes:
        if node.unreachable_reason:
            yield node
        elif node.address in login_node.ip_addresses:
            yield reject(
                node, f"it reports {node.address}, which is the address of {login_node.name}"
            )
        elif claims[node.address, node.machine_id] > 1:
            yield reject(
                node, f"another node reports the same machine ID and address {node.address}"
            )
        else:
            yield node


def choose_login(node: Node, login: Login, aliases: Aliases) -> Login:
    """Return the operator's own alias for the node, or else the first login at its address."""
    if (alias := aliases.find(node.name, str(node.address))) and alias != login.alias:
        return Login(alias=alias)
    return replace(login, address=str(node.address))
