"""Turns the evidence about a node into what was observed, what is suspected and what to do."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from rke2_acceptance.applylog.explanations import Explanation
from rke2_acceptance.components.nodes.killall import (
    REPLACE_KILLALL,
    describe_killall_danger,
    format_killall_command,
)
from rke2_acceptance.components.nodes.restore_guard import (
    FOLLOW_THE_RESTORE,
    interferes_with_restore,
)
from rke2_acceptance.health.examination.known_causes import Log
from rke2_acceptance.health.examination.log_reader import POD_LOGS, format_log_command, read_log
from rke2_acceptance.health.examination.reduction import Strength, find_decisive_lines
from rke2_acceptance.inventory.text import format_first_names, sanitize
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import split_into_findings
from rke2_acceptance.queries.host.tcp import TcpResult
from rke2_acceptance.queries.results import Unknown
from rke2_acceptance.transport.adaptation import remove_sudo, replace_paths

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from rke2_acceptance.health.examination.evidence import Evidence
    from rke2_acceptance.health.examination.reduction import DecisiveLine
    from rke2_acceptance.inventory.cluster import Node

NO_CAUSE: Final = "the logs do not show the cause"
_MAX_VIOLATIONS: Final = 3
_MAX_PORTS: Final = 4
_MAX_TEXT_LENGTH: Final = 300
_PROGRAMS: Final = {
    Log.JOURNAL: ("RKE2", "RKE2's configuration"),
    Log.CONTAINERD: ("containerd", "containerd's template"),
    Log.KUBELET: ("the kubelet", "`kubelet-arg`"),
    Log.ETCD: ("etcd", "`etcd-arg`"),
    Log.API_SERVER: ("the API server", "`kube-apiserver-arg`"),
}
"""The program that writes each log, and where its flags are set."""
_KUBELET_ERRORS: Final = ('"command failed"', "Error: failed to parse kubelet", "kubelet exited")
_KILLALL: Final = "rke2-killall.sh"
_REJOIN: Final = (
    "The other members have quorum, so this server can join again: take a snapshot on another "
    "server, run rke2-killall.sh on this one, check that nothing listens on port 2380, and delete "
    "its Node, which removes its member. Move its server/db aside, make sure that `server` and "
    "`token` lead to the others, and start RKE2."
)
_NO_REJOIN: Final = (
    "Leave etcd's data and members as they are, because no quorum of other members was seen. "
    "Bring the other servers back first. If none has intact data, restore a snapshot."
)


@dataclass(frozen=True, slots=True)
class _Suspicion:
    """A possible cause, with its repair and a command that shows more."""

    cause: str = ""
    fix: tuple[str, ...] = ()
    diagnose: str = ""


def explain_node(node: Node, evidence: Evidence) -> Explanation:
    """Return what the evidence says about the node's failure."""
    state = evidence.state
    lines, unread = _reduce_logs(node, evidence)
    examined = [
        *(finding.headline.removeprefix(": ") for finding in evidence.violations[:_MAX_VIOLATIONS]),
        *_describe_closed_ports(evidence.ports),
        *unread,
    ]
    if all(line.strength is Strength.EFFECT for line in lines):
        result = f"RKE2 runs, and {NO_CAUSE} of any failure" if state.has_started else NO_CAUSE
        examined.append(_describe_stop(evidence) or result)
    suspicion = next(_list_suspicions(node, evidence, lines), _Suspicion())
    distances: dict[Log, int] = {}
    for line in lines:
        distances[line.log] = max(line.lines_from_end, distances.get(line.log, 0))
    commands = [format_log_command(node, log, distance) for log, distance in distances.items()]

    def adapt(command: str) -> str:
        located = replace_paths(command, state.paths)
        return f"on {node.name}: {located if node.login.sudo else remove_sudo(located)}"

    return Explanation(
        node.name,
        logged=tuple(f"{line.log}: {line.quote}" for line in lines),
        examined=tuple(sanitize(text, _MAX_TEXT_LENGTH) for text in examined),
        suspect=suspicion.cause,
        diagnose=tuple(adapt(command) for command in (*commands, suspicion.diagnose) if command),
        fix=_make_fix_safe(node, evidence, suspicion.fix),
        is_conclusive=any(line.strength < Strength.SYMPTOM for line in lines),
    )


def _make_fix_safe(node: Node, evidence: Evidence, fix: tuple[str, ...]) -> tuple[str, ...]:
    """Return the repair, or what must come first if it would disturb a restore or delete data."""
    if evidence.is_restore_open and interferes_with_restore(fix):
        return (FOLLOW_THE_RESTORE,)
    if not any(_KILLALL in step for step in fix):
        return fix
    mounts = evidence.endangered_mounts
    if danger := describe_killall_danger(mounts):
        first = "correct that" if isinstance(mounts, Unknown) else REPLACE_KILLALL
        return (
            f"The repair has to end this node's containers, but {danger}.",
            f"Do not run that script. First {first}. Then repeat this check to see the repair.",
        )
    command = format_killall_command(node, evidence.state.paths)
    return tuple(step.replace(_KILLALL, f"`{command}`") for step in fix)


def summarize_reason(reason: object) -> str:
    """Return why a query was inconclusive, without its details and its advice."""
    observations = (finding.observed for finding in split_into_findings(reason))
    return sanitize(next(observations, ""), _MAX_TEXT_LENGTH)


def _reduce_logs(node: Node, evidence: Evidence) -> tuple[list[DecisiveLine], list[str]]:
    """Return the decisive lines, and a sentence for each reason why logs could not be read."""
    state = evidence.state
    logs = {}
    unread: dict[str, list[str]] = {}
    for log, result in evidence.logs.items():
        # An API server that is ready has a working etcd, whatever the two complain about.
        if log in POD_LOGS and node.runs_api_server and state.is_api_ready:
            continue
        try:
            logs[log] = read_log(log, result)
        except InconclusiveError as error:
            unread.setdefault(summarize_reason(error), []).append(log)
    lines = find_decisive_lines(logs, evidence.now, has_started=state.has_started)
    if state.unit.active == "inactive":
        # Someone has stopped it. Only what already kept it from running is worth knowing.
        lines = [line for line in lines if line.strength < Strength.SYMPTOM]
    return lines, [f"not read ({', '.join(names)}): {reason}" for reason, names in unread.items()]


def _describe_stop(evidence: Evidence) -> str:
    """Return how the unit came to be inactive, or "" if it is active or has failed."""
    unit = evidence.state.unit
    if unit.load != "loaded":
        return f"{unit.name} is {'not installed' if unit.load == 'not-found' else unit.load}"
    if unit.active != "inactive" or unit.result not in {None, "", "success"}:
        return ""
    if unit.started or unit.enabled:
        return f"{unit.name} was stopped cleanly or not started; it has not crashed"
    return f"{unit.name} is not enabled, so it does not start at boot; it has not crashed"


def _describe_closed_ports(ports: Mapping[str, TcpResult] | Unknown) -> Iterator[str]:
    """Yield a sentence about the ports that the node needs and cannot reach, if there are any."""
    if isinstance(ports, Unknown):
        yield f"its connections to the servers were not tested: {summarize_reason(ports.reason)}"
        return
    closed: dict[tuple[str, TcpResult], list[str]] = {}
    for target, result in ports.items():
        host, _, port = target.rpartition("/")
        if result is not TcpResult.OPEN:
            closed.setdefault((host, result), []).append(port)
    places = [f"{host} on {', '.join(row)} ({result})" for (host, result), row in closed.items()]
    if places:
        yield f"it cannot connect to {format_first_names(places, _MAX_PORTS)}"


def _list_suspicions(
    node: Node, evidence: Evidence, lines: Sequence[DecisiveLine]
) -> Iterator[_Suspicion]:
    """Yield the possible causes, the one with the best evidence first."""
    unit = evidence.state.unit
    best = next((line for line in lines if line.strength is not Strength.EFFECT), None)
    if best and best.cause and best.strength < Strength.SYMPTOM:
        yield _interpret_line(best, evidence)
    if violations := evidence.violations[:_MAX_VIOLATIONS]:
        fix = dict.fromkeys(step for finding in violations for step in finding.fix)
        yield _Suspicion(
            "what was found on the host keeps RKE2 from running as this node", tuple(fix)
        )
    if best and best.strength is Strength.EXIT:
        yield _interpret_line(best, evidence)
    if not best and unit.load == "loaded" and _describe_stop(evidence):
        start = f"{'sudo ' if node.login.sudo else ''}systemctl start {unit.name}"
        yield _Suspicion(fix=(f"Find out whether it is meant to be off. If not, run `{start}`.",))
    ports = {} if isinstance(evidence.ports, Unknown) else evidence.ports
    if _is_filtered(ports):
        yield _Suspicion(
            "a firewall blocks ports that it needs, because other ports of that host answer",
            ("Open those ports between this node and the servers.",),
        )
    if not best and ports and TcpResult.OPEN not in ports.values():
        yield _Suspicion("the servers are down, or this node is cut off from them")
    if best:
        yield _interpret_line(best, evidence)


def _is_filtered(ports: Mapping[str, TcpResult]) -> bool:
    """Return whether a host accepts connections on one port and is unreachable on another."""
    results_by_host: dict[str, set[TcpResult]] = {}
    for target, result in ports.items():
        results_by_host.setdefault(target.rpartition("/")[0], set()).add(result)
    return any(
        TcpResult.OPEN in results and results & {TcpResult.TIMED_OUT, TcpResult.NO_ROUTE}
        for results in results_by_host.values()
    )


def _interpret_line(line: DecisiveLine, evidence: Evidence) -> _Suspicion:
    """Return the meaning and the repair of a decisive line."""
    # The kubelet writes to RKE2's journal until it has opened its own log.
    is_from_kubelet = line.log is Log.JOURNAL and line.quote.startswith(_KUBELET_ERRORS)
    program, settings = _PROGRAMS[Log.KUBELET if is_from_kubelet else line.log]
    cause = line.cause
    if cause is None and line.strength is Strength.EXIT:
        return _Suspicion(f"{program} exits with the quoted error, for which no repair is known")
    if cause is None:
        return _Suspicion("the quoted error, which is not a known cause and may be only an effect")
    unit = evidence.state.unit.name.removesuffix(".service")
    fix = [cause.repair.format(unit=unit, settings=settings)]
    if cause.needs_rejoin:
        fix.append(_REJOIN if evidence.peers_have_quorum else _NO_REJOIN)
    report = f" (as in {cause.source})" if "#" in cause.source else ""
    meaning = cause.meaning.format(program=program) + report
    return _Suspicion(meaning, tuple(fix), cause.diagnose)
