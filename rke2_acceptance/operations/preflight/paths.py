"""Tests the paths between machines, without starting a listener or changing anything."""

import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from statistics import mean
from typing import Final

from rke2_acceptance.cluster.inventory.parts import Cni
from rke2_acceptance.cluster.queries.context import node_cause
from rke2_acceptance.cluster.queries.finding_codes import FindingCode
from rke2_acceptance.cluster.queries.findings import Finding, Level, split_into_findings
from rke2_acceptance.cluster.queries.host.tcp import Ports, TcpResult
from rke2_acceptance.cluster.queries.query import or_unknown, run_queries
from rke2_acceptance.cluster.queries.requests import HostCommand
from rke2_acceptance.cluster.queries.results import Unknown, parse_stdout, require_success
from rke2_acceptance.drills.placeholders import make_placeholder
from rke2_acceptance.operations.preflight import path_probes
from rke2_acceptance.operations.preflight.path_findings import (
    build_findings,
    format_hosts,
    format_ports,
)
from rke2_acceptance.operations.preflight.path_plan import (
    TCP,
    UDP,
    Path,
    PathHost,
    Port,
    plan_paths_between,
)
from rke2_acceptance.operations.preflight.path_search import (
    BURST_SIZES,
    Outcome,
    Sample,
    Status,
    search_ports,
)
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.cluster.queries.context import Context
lazy from rke2_acceptance.cluster.queries.query import Query
lazy from rke2_acceptance.drills.plan import PlanningClient
lazy from rke2_acceptance.operations.preflight.path_probes import Interface, Reading
lazy from rke2_acceptance.operations.preflight.path_search import Burst
lazy from rke2_acceptance.operations.preflight.pod_network import PodNetwork

_MIN_IDLE_SECONDS: Final = 0.3
_CLOCK_TICK: Final = 0.01
_MAX_TRIALS: Final = 120
_MAX_MTU: Final = 65535
_PROBE_SECONDS: Final = 3
_BURSTS_SECONDS: Final = 60


@dataclass(frozen=True, slots=True)
class PathReport:
    """The result of the test.

    Attributes:
        not_tested: Each portion that was not tested, with the reason.
        outcomes: The outcome of each planned path, or None if it was not tested.
        explanations: The finding about each path whose port is blocked.
    """

    findings: tuple[Finding, ...]
    not_tested: tuple[tuple[str, str], ...]
    outcomes: Mapping[Path, Outcome | None]
    explanations: Mapping[Path, Finding]

    @property
    def total(self) -> int:
        """Return the number of planned paths."""
        return len(self.outcomes)

    @property
    def tested_count(self) -> int:
        """Return the number of paths that were tested."""
        return sum(outcome is not None for outcome in self.outcomes.values())

    @property
    def open_count(self) -> int:
        """Return the number of open paths."""
        tested = filter(None, self.outcomes.values())
        return sum(outcome.status is Status.OPEN for outcome in tested)


def check_paths(ctx: Context, hosts: Sequence[PathHost], network: PodNetwork) -> PathReport:
    """Test the paths that RKE2 needs between the hosts. This must not run speculatively.

    Args:
        ctx: Provides the client and the limits.
        hosts: The machines to check, and the members of the cluster that they will join.
        network: The ports of the pod network.
    """
    test = _PathTest(ctx, hosts)
    usable = test.inspect()
    paths = plan_paths_between(hosts, network.ports)
    if not (network.doubt or any(path.port.protocol == UDP for path in paths)):
        doubt = "there is no tunnel, and the routing of the pods' addresses cannot be tested yet"
        network = replace(network, doubt=doubt)
    test.note_tunnel_limits(network)
    outcomes = test.run([path for path in paths if {path.source, path.target} <= usable])
    findings, explanations = build_findings(outcomes, {host.node.name: host for host in hosts})
    by_path = {replace(path, size=0): outcome for path, outcome in outcomes.items()}
    return PathReport(
        (*findings, *test.failures),
        tuple(test.not_tested),
        {path: by_path.get(path) for path in paths},
        explanations,
    )


def serialize_paths(report: PathReport, hosts: Sequence[PathHost]) -> list[dict[str, object]]:
    """Return the paths as the log stores them. Senders with the same result share a row."""
    by_name = {host.node.name: host for host in hosts}
    sources: dict[tuple[str, Port, str, str], list[str]] = {}
    for path, outcome in report.outcomes.items():
        status = outcome.status.value if outcome else "not tested"
        reason = str(outcome.reason) if outcome else ""
        if status == Status.BLOCKED and path not in report.explanations:
            reason = "full-sized packets are lost"
        sources.setdefault((path.target, path.port, status, reason), []).append(path.source)
    return [
        {
            "sources": names,
            "target": target,
            "address": str(by_name[target].get_address(port)),
            "protocol": port.protocol,
            "port": port.number,
            "purpose": port.purpose,
            "required": port.is_required,
            "status": status,
            "reason": reason,
        }
        for (target, port, status, reason), names in sources.items()
    ]


def plan_paths(planner: PlanningClient, cluster: Cluster) -> None:
    """Record the commands of the test for `--plan`, as they run on each host."""
    host = make_placeholder("each-host")
    command = partial(HostCommand, host, limit=cluster.limits.command)
    planner.send([command(path_probes.INSPECT_COMMAND), command(path_probes.COUNTERS_COMMAND)])
    planner.add_note(
        f"each host sends bursts of {BURST_SIZES[0]} to {BURST_SIZES[-1]} packets to the closed "
        "ports that RKE2 will use on its peers, and their counters are read again"
    )
    planner.expect([command(path_probes.build_bursts_command([make_placeholder("bursts")]))])
    with planner.only_if("a program already listens on the port"):
        Ports(cluster, planner).probe(host, [make_placeholder("address-and-port")], _PROBE_SECONDS)


class _PathTest:
    """One test of the paths. A host whose command fails is reported once, and then left alone."""

    def __init__(self, ctx: Context, hosts: Sequence[PathHost]) -> None:
        self._ctx = ctx
        self._hosts = {host.node.name: host for host in hosts}
        self._interfaces: dict[str, Interface] = {}
        self._idle_rates: dict[tuple[str, str], list[float]] = {}
        self._failed_hosts: set[str] = set()
        self.failures: list[Finding] = []
        self.not_tested: list[tuple[str, str]] = []

    def inspect(self) -> set[str]:
        """Read the hosts' interfaces and ports, and name the hosts whose paths can be tested."""
        interfaces = self._run_on_hosts({name: self._read_interface(name) for name in self._hosts})
        self._interfaces = {name: interface for name, interface in interfaces.items() if interface}
        strangers = interfaces.keys() - self._interfaces.keys()
        self._leave_out(
            "the paths of", strangers, "the node's address is on none of its interfaces"
        )
        return set(self._interfaces)

    def note_tunnel_limits(self, network: PodNetwork) -> None:
        """Record the tunnels whose port, MTU or addresses are not known."""
        if network.doubt:
            self.not_tested.append(("the pod network's paths", network.doubt))
        self._leave_out(
            "the MTU of",
            (name for name, link in self._interfaces.items() if link.mtu > _MAX_MTU),
            "the node's address is on the loopback interface",
        )
        if network.cni in {Cni.CANAL, Cni.FLANNEL} and network.ports and not network.interfaces:
            self._leave_out(
                "the tunnel on the default route of",
                (name for name, link in self._interfaces.items() if not link.has_default_route),
                "only the node's address was tested, but Flannel uses the interface of the "
                "default route unless its settings name another",
            )

    def run(self, paths: Sequence[Path]) -> dict[Path, Outcome]:
        """Return the outcome of each path that can be tested."""
        groups: dict[tuple[str, str], list[Path]] = {}
        in_use: dict[str, list[Path]] = {TCP: [], UDP: []}
        mixed = []
        for path in paths:
            source = self._interfaces[path.source]
            target = self._interfaces[path.target]
            protocol = path.port.protocol
            if self._hosts[path.source].address.version != self._hosts[path.target].address.version:
                mixed.append(path.target)
            elif (protocol, path.port.number) in target.listening:
                in_use[protocol].append(path)
            else:
                size = source.mtu if protocol == UDP and source.mtu <= _MAX_MTU else 0
                groups.setdefault((path.target, protocol), []).append(replace(path, size=size))
        self._leave_out("some paths to", mixed, "the nodes' addresses are of different IP versions")
        self._leave_out(
            f"the tunnel ({format_ports(in_use[UDP])}) to",
            (path.target for path in in_use[UDP]),
            "its port is in use, as on a running node; `rke2-acceptance network` tests it",
        )
        outcomes = self._connect(in_use[TCP]) | self._search(groups)
        return {
            path: outcome
            for path, outcome in outcomes.items()
            if outcome.status is not Status.UNKNOWN
            or self._failed_hosts.isdisjoint((path.source, path.target))
        }

    def _leave_out(self, portion: str, hosts: Iterable[str], reason: str) -> None:
        """Record that a portion was not tested for these hosts, if there are any."""
        if names := set(hosts):
            self.not_tested.append((f"{portion} {format_hosts(names)}", reason))

    def _connect(self, paths: Sequence[Path]) -> dict[Path, Outcome]:
        """Connect to ports on which a program listens, and try those that fail once more."""
        probe = self._ctx.query(Ports).probe.subquery
        outcomes = {}
        for _ in range(2):
            targets: dict[str, dict[str, Path]] = {}
            for path in paths:
                address = f"{self._hosts[path.target].get_address(path.port)}/{path.port.number}"
                targets.setdefault(path.source, {})[address] = path
            probes = {name: probe(name, list(targets[name]), _PROBE_SECONDS) for name in targets}
            paths = []
            for name, results in self._run_on_hosts(probes).items():
                for address, result in results.items():
                    path = targets[name][address]
                    outcomes[path] = Outcome(Status.OPEN)
                    if result is not TcpResult.OPEN:
                        outcomes[path] = Outcome(Status.BLOCKED, result)
                        paths.append(path)
        return outcomes

    def _search(self, groups: Mapping[tuple[str, str], Sequence[Path]]) -> dict[Path, Outcome]:
        """Run the searches of all targets and protocols side by side, one trial at a time."""
        searches = {key: search_ports(paths) for key, paths in groups.items()}
        trials = {key: next(search) for key, search in searches.items()}
        outcomes: dict[Path, Outcome] = {}
        _, before = self._measure_noise({target for target, _ in trials})
        for _ in range(_MAX_TRIALS):
            if not trials:
                break
            started = time.monotonic()
            bursts = self._send_bursts(trials.values())
            # A short pause could miss a trickle of packets that adds up during a long trial.
            pause = (time.monotonic() - started) / 2
            after, latest = self._measure_noise({target for target, _ in trials}, pause)
            for key, (paths, _) in list(trials.items()):
                target, protocol = key
                sample = Sample({}, 0, 0)
                if target in latest:
                    rates = self._idle_rates[key]
                    seconds = after[target].uptime - before[target].uptime
                    sample = Sample(
                        {path: bursts[path] for path in paths if path in bursts},
                        rise=after[target].counts[protocol] - before[target].counts[protocol],
                        noise=max(*rates[-2:], mean(rates)) * max(seconds, _CLOCK_TICK),
                    )
                try:
                    trials[key] = searches[key].send(sample)
                except StopIteration as stop:
                    outcomes |= stop.value
                    del trials[key]
            before = latest
        unfinished = Outcome(Status.UNKNOWN, "too many paths to this target differ from each other")
        return outcomes | {path: unfinished for key in trials for path in groups[key]}

    def _measure_noise(
        self, names: set[str], pause: float = 0
    ) -> tuple[dict[str, Reading], dict[str, Reading]]:
        """Read the counters twice while nothing is sent, and note how fast they rise."""
        first = self._run_on_hosts({name: self._read_counters(name) for name in sorted(names)})
        time.sleep(max(pause, _MIN_IDLE_SECONDS) if first else 0)
        second = self._run_on_hosts({name: self._read_counters(name) for name in first})
        for name, reading in second.items():
            seconds = max(reading.uptime - first[name].uptime, _CLOCK_TICK)
            for protocol, count in reading.counts.items():
                rate = abs(count - first[name].counts[protocol]) / seconds
                self._idle_rates.setdefault((name, protocol), []).append(rate)
        return first, second

    def _send_bursts(self, trials: Iterable[tuple[Sequence[Path], int]]) -> dict[Path, Burst]:
        """Send the bursts of all trials with one command for each sender."""
        planned: dict[str, dict[str, Path]] = {}
        for paths, count in trials:
            for path in paths:
                address = self._hosts[path.target].get_address(path.port)
                argument = path_probes.format_burst(path, address, count)
                planned.setdefault(path.source, {})[argument] = path
        commands = {name: path_probes.build_bursts_command(planned[name]) for name in planned}
        parse = path_probes.parse_bursts
        results = self._run_on_hosts(
            {name: self._query(name, commands[name], parse, _BURSTS_SECONDS) for name in commands}
        )
        return {
            path: bursts[argument]
            for name, bursts in results.items()
            for argument, path in planned[name].items()
            if argument in bursts
        }

    def _read_interface(self, name: str) -> Query[Interface | None]:
        parse = partial(path_probes.parse_interface, address=self._hosts[name].address)
        return self._query(name, path_probes.INSPECT_COMMAND, parse)

    def _read_counters(self, name: str) -> Query[Reading]:
        is_ipv6 = self._hosts[name].address.version == 6
        command = path_probes.IPV6_COUNTERS_COMMAND if is_ipv6 else path_probes.COUNTERS_COMMAND
        return self._query(name, command, path_probes.parse_reading)

    def _query[T](
        self, name: str, command: str, parse: Callable[[str], T], extra_seconds: int = 0
    ) -> Query[T]:
        """Run a command, which may take longer than others, and parse its output."""
        result = yield HostCommand(name, command, self._ctx.limits.command + extra_seconds)
        return parse_stdout(require_success(result), parse)

    def _run_on_hosts[T](self, queries: Mapping[str, Query[T]]) -> dict[str, T]:
        """Run one query for each host without the cache, and return the results that arrived."""
        names = [name for name in queries if name not in self._failed_hosts]
        guarded = {name: or_unknown(queries[name]) for name in names}
        values = {}
        for name, result in run_queries(self._ctx.client, guarded, refresh=True).items():
            if not isinstance(result, Unknown):
                values[name] = result
                continue
            self._failed_hosts.add(name)
            self._leave_out("some paths of", [name], "a command failed on that host")
            self.failures += [
                Finding(
                    part,
                    where=name,
                    code="preflight.path-unknown"
                    if part.code in {"", FindingCode.PROGRAM_ERROR}
                    else part.code,
                    level=Level.UNKNOWN,
                    symptom_of=(node_cause(name),),
                )
                for part in split_into_findings(result.reason)
            ]
        return values
