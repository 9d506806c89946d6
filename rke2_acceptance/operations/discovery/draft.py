"""Turns a discovered cluster that is partly broken into an inventory for the operator to confirm.

A node that could not be verified keeps its machine ID, so it is verified before any later use. The
exception is a wiped server: it has shown the right machine ID, but has no CA left to compare.

The suite therefore uses sudo on a wiped server only if the operator names the inventory, the
machine ID matches, and the rke2-server unit exists.
"""

from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

from rke2_acceptance.cluster.inventory.cluster import Role
from rke2_acceptance.cluster.inventory.edits import format_machine_id_removal
from rke2_acceptance.cluster.inventory.schema.writer import render_inventory
from rke2_acceptance.cluster.queries.finding_codes import FindingCode
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.messages.text import format_first_names
from rke2_acceptance.operations.discovery.hosts import build_facts_request, read_host_facts
from rke2_acceptance.operations.discovery.nodes import UNKNOWN_MACHINE_ID
from rke2_acceptance.operations.discovery.storage import verify_nodes
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
lazy from rke2_acceptance.cluster.queries.findings import Finding
lazy from rke2_acceptance.cluster.transport.remote_client import RemoteClient

_HEADER: Final = (
    "A draft for a restore, written while the Kubernetes API was down. Add any missing node.",
    "It may lack parts that only the API shows, so run `init` again once the cluster is back.",
)
_WIPED: Final = "wiped: it has the right machine ID, but no CA to identify it by"
_MAX_NAMES: Final = 8


@dataclass(frozen=True, slots=True)
class Draft:
    """A cluster as it is written to an inventory.

    Attributes:
        problems: Why each node that is neither verified nor wiped could not be verified.
        wiped: The servers that get sudo only once the operator uses the inventory.
        unidentified: The nodes at whose address a host has answered, and failed the verification.
    """

    cluster: Cluster
    problems: dict[str, Finding]
    wiped: tuple[str, ...]
    unidentified: tuple[str, ...]

    def list_failing(self, code: FindingCode) -> list[str]:
        """Return the names of the nodes whose problem has this code."""
        return [name for name, problem in self.problems.items() if problem.code == code]

    def render(self) -> str:
        """Return the inventory as YAML."""
        comments = dict.fromkeys(self.wiped, f"This server was {_WIPED}.")
        advice = "This node could not be verified. If it is reinstalled, delete its machine_id."
        comments |= dict.fromkeys(self.problems, advice)
        header = _HEADER if self.cluster.api_was_down else ()
        return render_inventory(self.cluster, header=header, node_comments=comments)

    def describe(self, path: Path) -> Iterator[str]:
        """Yield lines that list the nodes of the inventory at this path. They have hosts' text."""
        agents = [node.name for node in self.cluster.workers if node.name not in self.problems]
        for node in self.cluster.nodes:
            if node.name not in agents:
                role = "server" if node.role is Role.CONTROL_PLANE else "agent "
                state, *advice = self._describe_node(node, path)
                yield f"  {role}  {node.name} ({node.address}): {state}"
                yield from (f"            {line}" for line in advice)
        if agents:
            yield f"  agents  {format_first_names(agents, _MAX_NAMES)}: verified"

    def _describe_node(self, node: Node, path: Path) -> list[str]:
        """Return what is known about the node, followed by any advice."""
        problem = self.problems.get(node.name)
        if problem is None:
            return [_WIPED if node.name in self.wiped else "verified"]
        if node.unreachable_reason:
            return [f"left out, because {problem.observed}"]
        if node.name not in self.unidentified:
            is_explained = problem.code in {
                FindingCode.SSH_UNREACHABLE,
                FindingCode.SUDO_UNCONFIRMED,
            }
            advice = [] if is_explained else [*problem.details, *problem.hint.splitlines()]
            return [problem.observed, *advice]
        is_unknown = node.machine_id == UNKNOWN_MACHINE_ID
        return [
            "an etcd member whose machine ID is not known" if is_unknown else problem.observed,
            "Only if you are sure that this host is that node, allow sudo there:",
            format_machine_id_removal(path, node.name),
        ]


def build_draft(cluster: Cluster, client: RemoteClient) -> Draft:
    """Verify the discovered nodes, and keep those that fail, because a restore must know them."""
    verified, problems = verify_nodes(cluster, client)
    # `extend` replaces the runners, and only these know the outcome of the verification.
    hosts = {node.name: client.bastion.get_host(node.name) for node in cluster.nodes}
    nodes = []
    wiped = []
    unidentified = []
    for node in cluster.nodes:
        host = hosts[node.name]
        if node.name not in problems or node.unreachable_reason:
            nodes.append(verified.node(node.name))
        elif host.has_no_ca and _has_rke2_server(cluster, node, client):
            wiped.append(node.name)
            nodes.append(replace(node, login=host.route.login, machine_id=None))
        elif host.has_no_ca or problems[node.name].code == FindingCode.OTHER_MACHINE:
            unidentified.append(node.name)
            nodes.append(replace(node, login=host.route.login))
        else:
            nodes.append(node)
    remaining = {name: problem for name, problem in problems.items() if name not in wiped}
    reached = [node for node in nodes if node.name not in remaining]
    nodes = [_guess_route(node, reached) if node.name in remaining else node for node in nodes]
    return Draft(replace(cluster, nodes=tuple(nodes)), remaining, tuple(wiped), tuple(unidentified))


def _has_rke2_server(cluster: Cluster, node: Node, client: RemoteClient) -> bool:
    """Return whether the node is a server whose host has that unit. This runs without sudo.

    Clones of one image share a machine ID, so that alone could also be an unrelated host's.
    """
    if node.role is not Role.CONTROL_PLANE:
        return False
    request = build_facts_request(cluster, node.name)
    nodes = (replace(node, machine_id=None) if other is node else other for other in cluster.nodes)
    client.extend(replace(cluster, nodes=tuple(nodes)))
    try:
        return read_host_facts(client.send([request])[request]).has_installed("rke2-server")
    except InconclusiveError:
        return False
    finally:
        client.extend(cluster)


def _guess_route(node: Node, reached: list[Node]) -> Node:
    """Return a node that has no alias of its own with the route that has worked for another.

    Discovery tries several routes, but an inventory has only one.
    """
    working = next((other.login for other in reached if other.login.address), None)
    if working and node.login.address and not node.login.via:
        return replace(node, login=replace(working, address=node.login.address))
    return node
