"""Turns the evidence about a node into what was observed, what is suspected and what to do.

An explanation is stored beside the findings, and never enters a finding's `symptom_of`. Text from a
log therefore cannot change a verdict, a waiver or a roll's decision.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Final

from rke2_acceptance.cluster.inventory.cluster import Role
from rke2_acceptance.cluster.queries.findings import Finding, Fix, reword, split_into_findings
from rke2_acceptance.cluster.queries.host.tcp import TcpResult
from rke2_acceptance.cluster.queries.known_causes import Log, Topic, get_cause
from rke2_acceptance.cluster.queries.results import Unknown, excerpt
from rke2_acceptance.cluster.transport.adaptation import remove_sudo, replace_paths
from rke2_acceptance.common.findings.repairs import Edit, Effect
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.messages.text import format_age, format_first_names, sanitize
from rke2_acceptance.components.nodes.killall import format_killall_command
from rke2_acceptance.components.nodes.listeners import ETCD_PEER_PORT
from rke2_acceptance.components.nodes.start_rules.server_url import split_url
from rke2_acceptance.operations.diagnosis.examination.advice import (
    Suspicion,
    interpret_line,
)
from rke2_acceptance.operations.diagnosis.examination.log_reader import (
    POD_LOGS,
    format_log_command,
    read_log,
)
from rke2_acceptance.operations.diagnosis.examination.other_end import Refusal, find_refusal
from rke2_acceptance.operations.diagnosis.examination.pod_reduction import reduce_topic
from rke2_acceptance.operations.diagnosis.examination.recurring import find_recurring_node_line
from rke2_acceptance.operations.diagnosis.examination.reduction import (
    Strength,
    find_decisive_lines,
    measure_recovery,
)
from rke2_acceptance.operations.diagnosis.step_rules import Situation, filter_repair
from rke2_acceptance.records.applylog.explanations import Explanation
lazy from rke2_acceptance.cluster.inventory.cluster import Node
lazy from rke2_acceptance.operations.diagnosis.examination.evidence import Evidence
lazy from rke2_acceptance.operations.diagnosis.examination.reduction import DecisiveLine

NO_CAUSE: Final = "the logs do not show the cause"
_MAX_VIOLATIONS: Final = 3
_MAX_PORTS: Final = 4
_MAX_TEXT_LENGTH: Final = 300
_MAX_SUSPECT_LENGTH: Final = 600
_KILLALL: Final = "rke2-killall.sh"
_BLOCKED_PORTS: Final = Suspicion(
    "a firewall or a wrong route blocks ports that it needs, because those servers are up",
    (Fix("Open the ports that are blocked between this node and the servers.", Effect.HARMLESS),),
)
_CONNECTION_ERROR: Final = re.compile(r"refused|reset by|no route|unreachable|timeout|deadline|EOF")
_TAKEN_PORT: Final = re.compile(r":(\d{1,5}): bind: address already in use")
_REMOTE_ADDRESS: Final = re.compile(r"(?:dial tcp |->)(?!127\.|\[::1\])\[?([\w.:-]+?)\]?:(\d+): ")


def explain_node(node: Node, evidence: Evidence, topic: Topic | None = None) -> Explanation:
    """Return what the evidence says about the node's failure, or about one topic if RKE2 runs."""
    state = evidence.state
    if state.unit.load == "not-found" or _must_not_join_yet(node, evidence):
        # Its settings are only the defaults, so no rule about them applies.
        return Explanation(node.name, examined=(_describe_stop(evidence),))
    lines, examined = _reduce_logs(node, evidence, topic)
    logged = [f"{line.log}: {line.quote}" for line in lines]
    if topic is None:
        examined = [*_name_port_holders(lines, evidence), *_list_observations(evidence), *examined]
        refusal = find_refusal(node, evidence.other_ends)
        # No server can connect to a node on which RKE2 does not run.
        is_effect = refusal and refusal.may_be_effect and not state.is_running
        is_understood = state.unit.active == "inactive" or any(line.cause for line in lines)
        if refusal and not (is_effect and is_understood):
            logged.insert(1, f"{refusal.line.log} of {refusal.server}: {refusal.line.quote}")
        if refusal and (is_effect or not refusal.interpret().cause):
            refusal = None
        if not refusal and all(line.strength is Strength.EFFECT for line in lines):
            result = f"RKE2 runs, and {NO_CAUSE} of any failure" if state.has_started else NO_CAUSE
            examined.append(_describe_stop(evidence) or result)
        errors = [line for line in lines if line.strength is not Strength.RECURRING]
        if lines and not errors:
            runs = "RKE2 runs, and " if state.has_started else ""
            examined.append(f"{runs}the quoted line is the failure that its logs repeat most")
        suspicion = next(_list_suspicions(node, evidence, errors, refusal), Suspicion())
        examined = [text for text in examined if text != suspicion.cause]
    elif topic is Topic.STATIC_PODS:
        causes = evidence.host.causes
        suspicion = _suspect_findings(causes) if causes else Suspicion()
        examined = [*map(_describe_finding, causes[1:_MAX_VIOLATIONS]), *evidence.host.observations]
    elif topic is Topic.RESTARTS and lines and (recovery := _describe_recovery(evidence)):
        suspicion = Suspicion(recovery)
    else:
        # The ports are not reported here, so the repair must not refer to them.
        without_ports = replace(evidence, ports={}, has_blocked_port=False)
        suspicion = _test_line(lines[0], without_ports) if lines else Suspicion()
    distances: dict[Log, int] = {}
    for line in lines:
        distances[line.log] = max(line.lines_from_end, distances.get(line.log, 0))
    commands = [
        format_log_command(node, log, distance, evidence.moved_logs.get(log, ""))
        for log, distance in distances.items()
    ]

    def adapt(command: str) -> str:
        located = replace_paths(command, state.paths)
        return f"on {node.name}: {located if node.login.sudo else remove_sudo(located)}"

    killall = f"`{format_killall_command(node, state.paths)}`"
    steps = [reword(step, step.replace(_KILLALL, killall)) for step in suspicion.fix]
    situation = Situation(
        evidence.is_restore_open,
        evidence.measured,
        evidence.endangered_mounts,
        premises=evidence.host.premises,
        is_etcd_split=evidence.is_etcd_split,
    )
    has_host_cause = topic in {None, Topic.STATIC_PODS} and bool(evidence.host.causes)
    return Explanation(
        node.name,
        logged=tuple(logged),
        examined=tuple(sanitize(text, _MAX_TEXT_LENGTH) for text in examined),
        suspect=sanitize(suspicion.cause, _MAX_SUSPECT_LENGTH),
        diagnose=tuple(adapt(command) for command in (*commands, suspicion.diagnose) if command),
        fix=filter_repair(steps, situation),
        is_conclusive=has_host_cause or any(line.strength < Strength.SYMPTOM for line in lines),
    )


def _describe_recovery(evidence: Evidence) -> str:
    """Return how long RKE2 has run since its crash loop, or "" if that may not have ended."""
    result = evidence.logs[Log.JOURNAL]
    if result is None or not evidence.state.has_started:
        return ""
    uptime = measure_recovery(read_log(Log.JOURNAL, result), evidence.now)
    if uptime is None:
        return ""
    return f"the quoted error, which has ended: RKE2 has run for {format_age(uptime)} since"


def _must_not_join_yet(node: Node, evidence: Evidence) -> bool:
    """Return whether a restore is open, and the node is an agent that nobody has set up."""
    unit = evidence.state.unit
    is_unused = unit.active == "inactive" and not (unit.started or unit.enabled)
    return evidence.is_restore_open and node.role is Role.WORKER and is_unused


def _name_port_holders(lines: Sequence[DecisiveLine], evidence: Evidence) -> list[str]:
    """Return who listens on each port that a line reports as taken, unless a host rule says so."""
    if any(finding.code == "port-in-use" for finding in evidence.host.causes):
        return []
    ports = {int(port) for line in lines for port in _TAKEN_PORT.findall(line.quote)}
    holders = (
        f"{excerpt(listener.process)} (pid {listener.pid}) holds TCP port {listener.port}"
        for listener in evidence.listeners
        if listener.port in ports
    )
    return list(dict.fromkeys(holders))[:_MAX_PORTS]


def _list_observations(evidence: Evidence) -> Iterator[str]:
    """Yield what is wrong with the node's settings, connections and files."""
    host = evidence.host
    for findings in (host.causes, evidence.violations, [host.unusual] if host.unusual else []):
        yield from map(_describe_finding, findings[:_MAX_VIOLATIONS])
    yield from _describe_closed_ports(evidence.ports)
    if peers := [end.server for end in evidence.other_ends if end.is_blocked]:
        yield f"its port {ETCD_PEER_PORT} is blocked for {format_first_names(peers, _MAX_PORTS)}"
    if server := evidence.pinned_server:
        yield f"agent/kubelet.kubeconfig names {server} instead of the agent's own load balancer"
    yield from host.observations


def _describe_finding(finding: Finding) -> str:
    """Return what a rule has found, without its repair."""
    return finding.headline


def _suspect_findings(findings: Sequence[Finding]) -> Suspicion:
    """Return the first finding as the cause, with the repairs of all that are shown."""
    steps = dict.fromkeys(step for finding in findings[:_MAX_VIOLATIONS] for step in finding.fix)
    # A restart or a reboot follows all corrections.
    ordered = sorted(steps, key=lambda step: Effect.STOPS_NODE in getattr(step, "effects", ()))
    return Suspicion(_describe_finding(findings[0]), tuple(ordered))


def summarize_reason(reason: object) -> str:
    """Return why a query was inconclusive, without its details and its advice."""
    observations = (finding.observed for finding in split_into_findings(reason))
    return sanitize(next(observations, ""), _MAX_TEXT_LENGTH)


def _reduce_logs(
    node: Node, evidence: Evidence, topic: Topic | None
) -> tuple[list[DecisiveLine], list[str]]:
    """Return the decisive lines, and a sentence for each reason why logs could not be read."""
    if topic is Topic.STATIC_PODS:
        # The pod's own log is read when the pod is examined.
        return [], []
    state = evidence.state
    logs = {}
    unread: dict[str, list[str]] = {}
    for log, result in evidence.logs.items():
        # An API server that is ready has a working etcd, whatever the two complain about.
        if log in POD_LOGS and node.runs_api_server and state.is_api_ready:
            continue
        if topic and log is not Log.JOURNAL:
            continue
        if result is None:
            unread.setdefault("`log-file` is not the plain path of a file", []).append(log)
            continue
        try:
            logs[log] = read_log(log, result)
        except InconclusiveError as error:
            unread.setdefault(summarize_reason(error), []).append(log)
    if topic:
        lines = reduce_topic(logs.get(Log.JOURNAL, ()), topic, evidence.error_id)
    else:
        lines = find_decisive_lines(logs, evidence.now, has_started=state.has_started)
        if not lines:
            recurring = find_recurring_node_line(logs, evidence.now, has_started=state.has_started)
            lines = [recurring] if recurring else []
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
    node: Node, evidence: Evidence, lines: Sequence[DecisiveLine], refusal: Refusal | None
) -> Iterator[Suspicion]:
    """Yield the possible causes, best first. A measurement beats a line that it can explain."""
    unit = evidence.state.unit
    ports = {} if isinstance(evidence.ports, Unknown) else evidence.ports
    is_cut_off = bool(ports) and TcpResult.OPEN not in ports.values()
    best = next((line for line in lines if line.strength is not Strength.EFFECT), None)
    cause = best.cause if best else None
    is_explained = evidence.has_blocked_port and cause and cause.can_follow_from_closed_port
    is_weak = is_explained or (best and cause and (cause.is_wrapper or _is_refuted(best, ports)))
    if evidence.host.causes:
        yield _suspect_findings(evidence.host.causes)
    # A node reports every refusal of its password in the same words, whatever the server's reason.
    if cause and cause.name == "node-password":
        yield from _explain_rejected_password(evidence, refusal)
    if best and cause and best.strength < Strength.SYMPTOM and not is_weak:
        yield _test_line(best, evidence)
    if evidence.violations:
        yield _suspect_findings(evidence.violations)
    if not best and unit.load == "loaded" and _describe_stop(evidence):
        start = f"{'sudo ' if node.login.sudo else ''}systemctl start --no-block {unit.name}"
        advice = f"Find out whether it is meant to be off. If not, run `{start}`."
        yield Suspicion(fix=(Fix(advice, Effect.STARTS_RKE2),))
    if evidence.has_blocked_port:
        yield _BLOCKED_PORTS
    if best and best.strength is Strength.EXIT and not (refusal and refusal.line.cause):
        yield _test_line(best, evidence)
    if refusal:
        yield refusal.interpret()
    if not is_cut_off and _is_pinned_to_lost_server(evidence.pinned_server, ports, lines):
        yield Suspicion(
            "the kubelet's kubeconfig ties it to one server, which does not answer",
            (Fix(f"Restart {unit.name}, which writes that file again.", Effect.STOPS_NODE),),
        )
    if not best and is_cut_off:
        yield Suspicion("the servers are down, or this node is cut off from them")
    if evidence.host.unusual and not (cause and cause.can_follow_from_closed_port):
        yield _suspect_findings([evidence.host.unusual])
    if best:
        yield _test_line(best, evidence)


def _explain_rejected_password(evidence: Evidence, refusal: Refusal | None) -> Iterator[Suspicion]:
    """Yield the reasons that are known from elsewhere than the node's own log."""
    if name := evidence.ready_namesake:
        rename = f"Give this machine a unique `node-name`. Leave the password of {name} as it is."
        restart = f"Then restart {evidence.state.unit.name}."
        yield Suspicion(
            f"it registers as {name}, but another machine is Ready under that name",
            (Fix(rename, Effect.HARMLESS, edits=Edit.SETTING), Fix(restart, Effect.STOPS_NODE)),
        )
    if refusal and refusal.line.cause:
        yield refusal.interpret()


def _is_pinned_to_lost_server(
    server: str, ports: Mapping[str, TcpResult], lines: Sequence[DecisiveLine]
) -> bool:
    """Return whether the server in the kubelet's kubeconfig is out of its reach."""
    if not server:
        return False
    host, port = split_url(f"https://{server}")
    if result := ports.get(f"{host}/{port}"):
        return result is not TcpResult.OPEN
    # An address that is not in the inventory is not probed.
    return any(f"dial tcp {server}" in line.quote for line in lines)


def _has_open_ports(line: DecisiveLine, ports: Mapping[str, TcpResult]) -> bool:
    """Return whether a closed port would explain the line, but all tested ports are open."""
    is_open = set(ports.values()) == {TcpResult.OPEN}
    return is_open and line.cause is not None and line.cause.can_follow_from_closed_port


def _is_refuted(line: DecisiveLine, ports: Mapping[str, TcpResult]) -> bool:
    """Return whether the line reports a failed connection that has succeeded when it was tested."""
    targets = {f"{host}/{port}" for host, port in _REMOTE_ADDRESS.findall(line.quote)}
    # etcd's members do not connect through `server`, so its lines keep their own repair.
    has_failed = line.log is not Log.ETCD and bool(_CONNECTION_ERROR.search(line.quote))
    return has_failed and targets <= ports.keys() and _has_open_ports(line, ports)


def _test_line(line: DecisiveLine, evidence: Evidence) -> Suspicion:
    """Return the meaning and the repair of a line, corrected by what was measured."""
    ports = {} if isinstance(evidence.ports, Unknown) else evidence.ports
    if _is_refuted(line, ports):
        line = replace(line, cause=get_cause("ports-are-open"))
    elif line.cause and line.cause.if_ports_are_open and _has_open_ports(line, ports):
        line = replace(line, cause=get_cause(line.cause.if_ports_are_open))
    if line.cause and line.cause.if_member_runs and evidence.is_member_running:
        name = line.cause.if_member_runs if line.log is Log.JOURNAL else "etcd-member-runs"
        line = replace(line, cause=get_cause(name))
    unit = evidence.state.unit.name.removesuffix(".service")
    suspicion = interpret_line(line, unit)
    if evidence.has_blocked_port:
        return replace(suspicion, fix=(*_BLOCKED_PORTS.fix, *suspicion.fix))
    if _has_open_ports(line, ports):
        return replace(
            suspicion, fix=(*suspicion.fix, *get_cause("ports-are-open").list_steps(unit))
        )
    return suspicion
