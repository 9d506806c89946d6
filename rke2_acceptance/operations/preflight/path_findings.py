"""Turns the outcomes of paths into findings, with one for each firewall rule that they suggest."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from rke2_acceptance.cluster.queries.findings import Finding, Fix, Level
from rke2_acceptance.cluster.queries.host.tcp import TcpResult
from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.common.messages.text import format_count, format_first_names, join_abbreviated
from rke2_acceptance.operations.preflight.path_plan import TCP, UDP
from rke2_acceptance.operations.preflight.path_search import NO_REPLY, Status
lazy from rke2_acceptance.cluster.inventory.access import IpAddress
lazy from rke2_acceptance.operations.preflight.path_plan import Path, PathHost, Port
lazy from rke2_acceptance.operations.preflight.path_search import Outcome

_MAX_LISTED_TARGETS: Final = 4
_MAX_LISTED_ADDRESSES: Final = 6
_EVIDENCE: Final[Mapping[str, str]] = {
    TCP: "connections are refused by a firewall, since the target never receives them",
    UDP: "datagrams are sent, but the target never receives them",
    TcpResult.TIMED_OUT: "connections time out",
    TcpResult.REFUSED: "connections are refused, although a program listens on the port",
    TcpResult.NO_ROUTE: "the sender reports no route, as it does when a firewall rejects it",
}


def build_findings(
    outcomes: Mapping[Path, Outcome], hosts: Mapping[str, PathHost]
) -> tuple[list[Finding], dict[Path, Finding]]:
    """Return the findings for the paths that are blocked, limited in size or undecided.

    The second result has the finding for each path whose port is blocked.
    """
    findings = []
    explanations: dict[Path, Finding] = {}
    for paths in _group_by_rule(outcomes):
        findings.append(_describe_blocked(paths, outcomes, hosts))
        explanations |= dict.fromkeys(paths, findings[-1])
    too_large = []
    limited = []
    unknown: dict[str, list[Path]] = {}
    statuses: dict[tuple[str, str], set[Status]] = {}
    for path, outcome in outcomes.items():
        statuses.setdefault((path.source, path.target), set()).add(outcome.status)
    for path, outcome in outcomes.items():
        way_back = statuses.get((path.target, path.source))
        if outcome.reason == NO_REPLY and way_back == {Status.BLOCKED}:
            continue  # The finding about the way back explains this too.
        if outcome.status is Status.UNKNOWN:
            unknown.setdefault(outcome.reason, []).append(path)
        elif outcome.status is Status.BLOCKED and path.size:
            too_large.append(path)
        elif outcome.status is Status.OPEN and 0 < outcome.mtu < path.size:
            limited.append(path)
    if too_large:
        findings.append(_describe_mtu(too_large))
    if limited:
        findings.append(_describe_mtu(limited, min(outcomes[path].mtu for path in limited)))
    findings += (_describe_unknown(paths, reason) for reason, paths in unknown.items())
    return findings, explanations


def _group_by_rule(outcomes: Mapping[Path, Outcome]) -> list[list[Path]]:
    """Group the blocked paths by port, and join the ports that one rule may block.

    One rule can explain several ports only if none of them is open between the hosts concerned.
    """
    by_port: dict[Port, list[Path]] = {}
    open_paths = set()
    for path, outcome in outcomes.items():
        if outcome.status is Status.OPEN or path.size:
            open_paths.add((path.source, path.target, path.port))
        elif outcome.status is Status.BLOCKED:
            by_port.setdefault(path.port, []).append(path)

    def may_share_rule(paths: Sequence[Path]) -> bool:
        pairs = {(path.source, path.target) for path in paths}
        ports = {path.port for path in paths}
        return not any((*pair, port) in open_paths for pair in pairs for port in ports)

    groups: list[list[Path]] = []
    for _, paths in sorted(by_port.items()):
        if group := next((group for group in groups if may_share_rule(group + paths)), None):
            group.extend(paths)
        else:
            groups.append(paths)
    return groups


def _describe_blocked(
    paths: Sequence[Path], outcomes: Mapping[Path, Outcome], hosts: Mapping[str, PathHost]
) -> Finding:
    """Return the finding for the paths that one rule seems to block."""
    ports = sorted({path.port for path in paths})
    numbers = format_ports(paths)
    purposes = list(dict.fromkeys(f"{port} ({port.purpose})" for port in ports))
    subject = f"{numbers} are" if purposes[1:] else f"{purposes[0]} is"
    reasons = dict.fromkeys(outcomes[path].reason or path.port.protocol for path in paths)
    addresses = {f"{path.target} at {hosts[path.target].get_address(path.port)}" for path in paths}
    details = [f"needed: {', '.join(purposes)}"] if purposes[1:] else []
    details.append(f"tested: {format_first_names(sorted(addresses), _MAX_LISTED_ADDRESSES)}")
    details += [_EVIDENCE.get(reason, reason) for reason in reasons]
    allow = (
        f"allow {numbers} in the firewalls of these hosts, and in any firewall or security group "
        "between them"
    )
    fix = [allow]
    if any(port.is_advertised for port in ports):
        details.append("nodes connect to a server's `advertise-address` or `node-external-ip`")
    elif better := find_other_addresses(paths, hosts):
        changes = [f"`node-ip: {address}` on {name}" for name, address in better.items()]
        move = (
            "these hosts share another network; if the cluster should use that one, set "
            f"{format_first_names(changes, _MAX_LISTED_ADDRESSES)}, and use that network in "
            "`server` and for the network plugin's interface"
        )
        fix = [move, f"otherwise {allow}, for the nodes' addresses only"]
    first = paths[0]
    return _build_finding(
        f"{subject} blocked",
        paths,
        code="preflight.port-blocked",
        level=Level.FAIL if any(port.is_required for port in ports) else Level.WARN,
        details=details,
        diagnose=[f"on {name}: sudo nft list ruleset" for name in (first.target, first.source)],
        fix=fix,
    )


def find_other_addresses(
    paths: Iterable[Path], hosts: Mapping[str, PathHost]
) -> dict[str, IpAddress]:
    """Return the `node-ip` with which each host of the paths would use a network that all share.

    The result is empty if there is no such network, or if an address that is fixed would change.
    """
    names = sorted({name for path in paths for name in (path.source, path.target)})
    for network in hosts[names[0]].networks:
        addresses = {
            name: hosts[name].networks[network] for name in names if network in hosts[name].networks
        }
        changes = {name: new for name, new in addresses.items() if new != hosts[name].address}
        is_shared = len(set(addresses.values())) == len(names)
        if is_shared and changes and not any(hosts[name].is_address_fixed for name in changes):
            return changes
    return {}


def _describe_mtu(paths: Sequence[Path], reported_mtu: int = 0) -> Finding:
    """Return the finding for full-sized packets that vanish, or that have to be fragmented."""
    size = min(path.size for path in paths)
    headline = f"small packets arrive, but those of {size} bytes are lost"
    if reported_mtu:
        headline = f"packets of {size} bytes are fragmented, because the MTU is {reported_mtu}"
    return _build_finding(
        headline,
        paths,
        code="preflight.mtu",
        level=Level.WARN if reported_mtu else Level.FAIL,
        details=[f"tested on {paths[0].port} ({paths[0].port.purpose})"],
        diagnose=[f"on {name}: ip link show" for name in (paths[0].source, paths[0].target)],
        fix=["raise the MTU of the network between these hosts, or lower that of their interfaces"],
    )


def _describe_unknown(paths: Sequence[Path], reason: str) -> Finding:
    """Return the finding for paths that could not be judged for the same reason."""
    return _build_finding(
        f"{format_ports(paths)} could not be tested",
        paths,
        code="preflight.path-unknown",
        level=Level.UNKNOWN,
        details=[reason],
        diagnose=[f"on {paths[0].target}: sudo nft list ruleset"],
    )


def _build_finding(
    headline: str,
    paths: Sequence[Path],
    *,
    code: str,
    level: Level,
    details: Sequence[str],
    diagnose: Sequence[str],
    fix: Sequence[str] = (),
) -> Finding:
    """Return a finding that names the hosts of the paths, and has a card of its own."""
    sources: dict[str, set[str]] = {}
    for path in paths:
        sources.setdefault(path.target, set()).add(path.source)
    all_sources = {path.source for path in paths}
    observed = f"{headline} from {format_hosts(all_sources)} to {format_hosts(sources)}"
    if any(names != all_sources - {target} for target, names in sources.items()):
        pairs = [f"from {format_hosts(sources[name])} to {name}" for name in sorted(sources)]
        if rest := pairs[_MAX_LISTED_TARGETS:]:
            pairs[_MAX_LISTED_TARGETS:] = [f"and to {format_count(len(rest), 'other host')}"]
        details = [*details, *pairs]
        hosts = {*all_sources, *sources}
        observed = f"{headline} between {format_hosts(hosts)}"
        for common in hosts.intersection(*((path.source, path.target) for path in paths)):
            others = format_count(len(hosts) - 1, "other host")
            observed = f"{headline} between {common} and {others}"
    return Finding(
        observed,
        where=", ".join(sorted(sources)[:_MAX_LISTED_TARGETS]),
        cause=observed,
        code=code,
        level=level,
        details=details,
        diagnose=diagnose,
        fix=[Fix(step, Effect.HARMLESS) for step in fix],
    )


def format_ports(paths: Iterable[Path]) -> str:
    """Return the protocol and the number of each port of the paths, in order."""
    return ", ".join(dict.fromkeys(map(str, sorted(path.port for path in paths))))


def format_hosts(names: Iterable[str]) -> str:
    """Return the names of the first few hosts, and the number of the others."""
    return join_abbreviated(sorted(set(names)))
