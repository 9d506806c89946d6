"""Tests the pod network now, by connecting from each node to another node's health endpoint.

A health endpoint is on its node's pod network, so a TCP handshake with it crosses the tunnel in
both directions. Cilium's own probes of these endpoints can be minutes old.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from ipaddress import ip_address
from typing import Final

from rke2_acceptance.cluster.queries.finding_catalog import get_repair
from rke2_acceptance.cluster.queries.findings import Finding, Fix, Level
from rke2_acceptance.cluster.queries.host.tcp import Ports, TcpResult
from rke2_acceptance.cluster.queries.query import Observer, Query, or_unknown, query
from rke2_acceptance.cluster.queries.requests import CommandResult
from rke2_acceptance.cluster.queries.results import Unknown, excerpt
from rke2_acceptance.cluster.queries.subjects import Kind, Subject
from rke2_acceptance.common.findings.causes import Cause
from rke2_acceptance.common.findings.repairs import Effect, Premise
from rke2_acceptance.common.messages.text import format_first_names
from rke2_acceptance.components.cilium.agents import AGENT_CAUSES, list_restart_steps
lazy from rke2_acceptance.cluster.queries.kube.custom_resources import CiliumNodeObject

_HEALTH_PORT: Final = 4240
MAX_LISTED_NODES: Final = 6
_TUNNEL_PORTS: Final = {"vxlan": 8472, "geneve": 6081}
_WIREGUARD_PORT: Final = 51871
_CHECK_NATIVE_ROUTES: Final = Fix(
    "check that each node has a route to the other nodes' pod ranges. Cilium adds such a native "
    "route itself only to a node in the same subnet.",
    Effect.HARMLESS,
    premise=Premise.NATIVE_ROUTING,
)
_RESTART_ENDPOINT: Final = Fix(
    "The node is reachable, but its endpoint does not listen. If that lasts, restart the agents:",
    Effect.STOPS,
    Effect.REPLACES_PODS,
)

type Path = tuple[str, str]
"""The names of the node that connects, and of the node to whose endpoint it connects."""


@dataclass(frozen=True, slots=True)
class TunnelTest:
    """The results of connections from nodes to the health endpoints of other nodes.

    Attributes:
        addresses: The endpoint of each node that takes part. It is empty if the node has none.
        errors: Why the connection failed on each tested path. It is empty if it succeeded.
        pinged: The paths on which a ping was answered.
        unknown: Why a node could not run its test, by its name.
    """

    addresses: Mapping[str, str]
    errors: Mapping[Path, str] = field(default_factory=dict)
    pinged: Collection[Path] = ()
    unknown: Mapping[str, Unknown] = field(default_factory=dict)
    port: int = _HEALTH_PORT

    @property
    def open_paths(self) -> list[Path]:
        """Return the paths on which a connection has succeeded."""
        return [path for path, error in self.errors.items() if not error]

    @property
    def sources(self) -> list[str]:
        """Return the nodes from which a connection was attempted."""
        return list(dict.fromkeys(source for source, _ in self.errors))


def get_health_addresses(
    cilium_nodes: Iterable[CiliumNodeObject], names: Iterable[str]
) -> dict[str, str]:
    """Return the address of each named node's health endpoint, which is empty if it has none."""
    published = {item.name: item.spec.health for item in cilium_nodes}
    addresses = dict.fromkeys(names, "")
    for name in addresses.keys() & published.keys():
        # The address becomes part of a command, and a zone can be any text.
        with suppress(ValueError):
            text = published[name].ipv4 or published[name].ipv6
            addresses[name] = str(ip_address(text.partition("%")[0]))
    return addresses


def get_health_port(config: Mapping[str, str]) -> int:
    """Return the port of the health endpoints according to the data of cilium-config."""
    return _get_port(config, "cluster-health-port", _HEALTH_PORT)


def _get_port(config: Mapping[str, str], key: str, default: int) -> int:
    """Return the port that a setting names. Cilium takes 0 for the default."""
    with suppress(ValueError):
        return int(config.get(key, "")) or default
    return default


class Tunnel(Observer):
    """Queries that send traffic through Cilium's pod network."""

    @query
    def test(
        self,
        addresses: Mapping[str, str],
        sources: Collection[str] | None = None,
        port: int = _HEALTH_PORT,
    ) -> Query[TunnelTest]:
        """Connect to each endpoint from the preceding node and from the first, at a linear cost.

        The ring alone would cross a firewall between two groups of nodes at only two of them.
        After a failure, a third node connects to the target and is connected to by the source,
        which shows whose fault it is.

        Args:
            addresses: The nodes that take part, with their endpoints.
            sources: The only nodes that run a command unless a test fails, or None for all.
            port: The endpoints' port.
        """
        nodes = self.cluster.nodes
        usable = [n.name for n in nodes if n.name in addresses and not n.unreachable_reason]
        chosen = {name for name in usable if sources is None or name in sources}
        # A node's own endpoint can only be tested from another node.
        chosen.update([name for name in usable if name not in chosen][: max(0, 2 - len(chosen))])
        paths = [*_plan_ring(addresses, chosen)]
        if sources is None:
            paths += ((first, name) for first in usable[:1] for name in addresses if name != first)
        errors, unknown = yield from self._connect(paths, addresses, port)
        failed = [path for path, error in errors.items() if error]
        if not failed:
            return TunnelTest(addresses, errors, (), unknown, port)
        witnesses = [name for name in usable if name not in unknown]
        paths = [*_plan_cross_checks(failed, errors, witnesses)]
        pings = {
            path: self.command_on(path[0], f"ping -c 1 -W 2 {addresses[path[1]]}")
            for path in failed
        }
        (retried, _), replies = yield self._connect(paths, addresses, port), pings
        pinged = [
            path
            for path, reply in replies.items()
            if isinstance(reply, CommandResult) and reply.rc == 0
        ]
        return TunnelTest(addresses, errors | retried, pinged, unknown, port)

    def _connect(
        self, paths: Iterable[Path], addresses: Mapping[str, str], port: int
    ) -> Query[tuple[dict[Path, str], dict[str, Unknown]]]:
        """Return the error on each path that has an endpoint, and the nodes that could not test."""
        targets: dict[str, dict[str, str]] = {}
        for source, target in paths:
            if addresses[target]:
                targets.setdefault(source, {})[target] = addresses[target]
        probe, timeout = self.observer_for(Ports).probe, self.cluster.limits.connect
        results = yield {
            source: or_unknown(
                probe.subquery(source, list(dict.fromkeys(peers.values())), timeout, port)
            )
            for source, peers in targets.items()
        }
        unknown = {name: result for name, result in results.items() if isinstance(result, Unknown)}
        errors = {
            (source, target): "" if result[address] is TcpResult.OPEN else result[address].value
            for source, result in results.items()
            if source not in unknown
            for target, address in targets[source].items()
        }
        return errors, unknown


def _plan_ring(names: Collection[str], sources: Collection[str]) -> Iterator[Path]:
    """Yield a path to each node from the nearest source before it, as if they formed a ring."""
    source = next((name for name in reversed(list(names)) if name in sources), None)
    for name in names:
        if source and source != name:
            yield source, name
        if name in sources:
            source = name


def _plan_cross_checks(
    failed: Sequence[Path], errors: Mapping[Path, str], witnesses: Sequence[str]
) -> Iterator[Path]:
    """Yield each failed path again, and the paths between its two nodes and a third one."""
    working = {name for path, error in errors.items() if not error for name in path}
    suspects = {source for source, _ in failed}
    for source, target in failed:
        yield source, target
        start = witnesses.index(source)
        others = [name for name in (*witnesses[start + 1 :], *witnesses[:start]) if name != target]
        if others:
            witness = min(others, key=lambda name: (name not in working, name in suspects))
            yield from ((witness, target), (source, witness))


def check_tunnel(
    test: TunnelTest, config: Mapping[str, str], wrong_addresses: Mapping[str, str]
) -> Iterator[Finding]:
    """Yield a failure for each node that is cut off, and UNKNOWN for each that could not test.

    Args:
        test: The results.
        config: The data of cilium-config, which only chooses the advice. It may be empty.
        wrong_addresses: A message for each node whose CiliumNode and Node differ in their address.
    """
    for node, paths in _group_failures_by_node(test).items():
        yield _describe_failure(test, node, paths, config, wrong_addresses.get(node, ""))
    for node, unknown in test.unknown.items():
        yield Finding(unknown.reason, where=node, level=Level.UNKNOWN)


def _group_failures_by_node(test: TunnelTest) -> dict[str, list[Path]]:
    """Return the failed paths by the node at fault: the target, unless the source reaches none."""
    reaching = {source for source, _ in test.open_paths}
    reached = {target for _, target in test.open_paths}
    # If the only node that has tested reaches none of the others, it is the likeliest cause.
    is_alone = len(test.sources) == 1 < len(test.errors)
    failures: dict[str, list[Path]] = {}
    for (source, target), error in test.errors.items():
        if error:
            is_source_cut_off = source not in reaching and (is_alone or target in reached)
            failures.setdefault(source if is_source_cut_off else target, []).append(
                (source, target)
            )
    return failures


def _describe_failure(
    test: TunnelTest, node: str, paths: list[Path], config: Mapping[str, str], wrong_address: str
) -> Finding:
    """Return the finding for a node at which these paths fail."""
    inbound = [path for path in paths if path[1] == node]
    quoted = inbound or paths
    source, target = quoted[0]
    message = f"the tunnel does not reach {node}'s endpoint {excerpt(test.addresses[node])}"
    if not inbound:
        message = f"{node} reaches none of the tested nodes through the tunnel"
    details = [wrong_address] if wrong_address else []
    repairs = [get_repair("H25.node-address")] if wrong_address else []
    if all(test.errors[path] == TcpResult.REFUSED for path in paths):
        repairs += (_RESTART_ENDPOINT, *list_restart_steps())
    elif any(path in test.pinged for path in paths):
        details.append("pings cross the tunnel, so its port is open")
        repairs.append(get_repair("network.tcp"))
    else:
        repairs += _list_steps_to_open_tunnel(config)
    for direction, peers in (
        ("from", {path[0]: test.errors[path] for path in inbound}),
        ("to", {path[1]: test.errors[path] for path in paths if path not in inbound}),
    ):
        if peers:
            names, error = format_first_names(peers, MAX_LISTED_NODES), next(iter(peers.values()))
            details.append(f"TCP {test.port} {direction} {names}: {excerpt(error)}")
    # Packets that vanish leave no trace in the agent's log, so its warnings would only mislead.
    is_dropped = all(test.errors[path] == TcpResult.TIMED_OUT for path in paths)
    return Finding(
        message,
        where=node,
        details=details,
        # Acceptances from the time of Cilium's HTTP probes have these identities.
        identity=[f"the tunnel from {path[0]} to {path[1]} fails {'http'}" for path in quoted],
        diagnose=[f"on {source}: nc -vz -w 3 {test.addresses[target]} {test.port}"],
        fix=repairs,
        symptom_of=AGENT_CAUSES,
        may_be_effect=True,
        subjects=[] if is_dropped else [Subject(Kind.COMPONENT, "cilium-agent", node)],
    ).copy_with(shows=Cause.TUNNEL_BLOCKED)


def _list_steps_to_open_tunnel(config: Mapping[str, str]) -> list[Fix]:
    """Return the repairs for a path on which nothing arrives, with the port that Cilium uses."""
    port = _TUNNEL_PORTS.get(config.get("tunnel-protocol", ""), _TUNNEL_PORTS["vxlan"])
    port = _get_port(config, "tunnel-port", port)
    if config.get("enable-wireguard") == "true":
        port = _WIREGUARD_PORT
    elif config.get("routing-mode") == "native" or config.get("tunnel") == "disabled":
        return [_CHECK_NATIVE_ROUTES]
    text = f"If a firewall is between the nodes, allow UDP {port} in both directions."
    return [Fix(text, Effect.HARMLESS)]
