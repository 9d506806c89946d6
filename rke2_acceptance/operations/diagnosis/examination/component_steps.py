"""Examines the component that is responsible for a subject, even if it seems to be healthy."""

import re
from collections.abc import Callable, Sequence
from datetime import timedelta
from typing import Final

from rke2_acceptance.cluster.queries.findings import Fix
from rke2_acceptance.cluster.queries.known_causes import Log
from rke2_acceptance.cluster.queries.secrets import without_traceback
from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.vip.fault_state import find_exit_reason, find_last_states
from rke2_acceptance.components.vip.vip import Vip
from rke2_acceptance.operations.diagnosis.causes import workload_cause
from rke2_acceptance.operations.diagnosis.examination.explain import summarize_reason
from rke2_acceptance.operations.diagnosis.examination.log_reader import parse_log
from rke2_acceptance.operations.diagnosis.examination.reduction import (
    RECENT_SECONDS,
    DecisiveLine,
    Strength,
    format_quote,
)
from rke2_acceptance.operations.diagnosis.examination.shared_reduction import (
    Focus,
    find_recurring_shared_line,
    reduce_keepalived_journal,
    reduce_shared_log,
)
from rke2_acceptance.operations.diagnosis.examination.steps import (
    Quote,
    Step,
    follow_error,
    is_node_silent,
    lead_to_replicas,
    match_pods,
)
from rke2_acceptance.operations.diagnosis.examination.subjects import Kind, Subject
from rke2_acceptance.operations.diagnosis.sandboxes import CNI_AGENT
lazy from rke2_acceptance.cluster.queries.kube.pods import PodSummary
lazy from rke2_acceptance.operations.diagnosis.examination.object_reader import ObjectReader

_MAX_PODS: Final = 3
_MAX_CONTAINERS: Final = 3
_DNS_SERVER: Final = re.compile(r".*[/-](core|kube-)dns")
_JOURNAL_FORMAT: Final = "json --all --output-fields=MESSAGE"
_KEEPALIVED_EXIT: Final = re.compile(
    r"^Stopped|process exited|Failed with result|unmet condition|Condition check|Deactivated"
    r"|exited with permanent error"
)
_KEEPALIVED_EXIT_LINES: Final = 5


def examine_component(reader: ObjectReader, name: str, unserved: str = "") -> Step:
    """Return why a component does not do its work.

    Args:
        reader: The cluster.
        name: A part of the name of its workload, or `cilium-agent` for the CNI's agent.
        unserved: The name of the object that is waiting for it, if there is one.
    """
    if name == "cilium-agent":
        pod = reader.pods.get(unserved)
        pods = match_pods(reader, CNI_AGENT, pod.node if pod else unserved or None)
    else:
        pods = match_pods(reader, re.compile(rf".*/(.*-)?{re.escape(name)}(-.*)?"))
    return _examine_replicas(reader, pods, unserved)


def examine_dns(reader: ObjectReader, name: str) -> Step:
    """Return why the cluster's DNS does not resolve a name, which is empty if it is not known."""
    return _examine_replicas(reader, match_pods(reader, _DNS_SERVER), name.rstrip("."))


def _examine_replicas(reader: ObjectReader, pods: Sequence[PodSummary], unserved: str) -> Step:
    """Lead to the replicas if all are broken, or else quote their errors or a recent crash."""
    replicas = [pod for pod in pods if not pod.runs_to_completion]
    step = Step("", has_failed=False, leads=lead_to_replicas(reader, replicas))
    quote_shared_logs(reader, step, replicas, [unserved])
    if step.quotes:
        step.label = replicas[0].workload
        step.causes = (workload_cause(step.label),)
        step.leads += follow_error(reader, step)
    else:
        crashed = [pod for pod in replicas if pod.ready and _has_just_crashed(reader, pod)]
        step.leads += [Subject(Kind.POD, str(pod)) for pod in crashed]
    return step


def _has_just_crashed(reader: ObjectReader, pod: PodSummary) -> bool:
    """Return whether one of the pod's containers has failed within the last minutes."""
    since = reader.ctx.now - timedelta(seconds=RECENT_SECONDS)
    ends = (container.last_state.terminated for container in pod.containers)
    return any(end and end.exit_code and (end.finished_at or since) > since for end in ends)


@without_traceback
def quote_shared_logs(
    reader: ObjectReader,
    step: Step,
    pods: Sequence[PodSummary],
    names: Sequence[str],
    is_involved: Callable[[str], bool] = lambda _container: True,
) -> None:
    """Add what the Ready pods log about the subject, or else about a failure of their own.

    Args:
        reader: The cluster.
        step: The step that gets the quotes, or a note if a log could not be read.
        pods: The replicas of the component. Usually only their leader logs anything.
        names: The names by which the component refers to the subject.
        is_involved: Returns whether the container with this name takes part in the failed work.
    """
    ready = [pod for pod in pods if pod.ready and not is_node_silent(reader, pod.node)]
    # A node's own agent names the other nodes when it fails to connect to them.
    is_central = not any(pod.owner == "DaemonSet" for pod in ready)
    nodes = frozenset(reader.nodes)
    other_nodes = nodes.difference(names) if is_central and nodes & set(names) else frozenset()
    focus = Focus(names, other_nodes, reader.tenant_namespaces)
    about_subject: list[Quote] = []
    about_program: list[Quote] = []
    for pod in ready[:_MAX_PODS]:
        try:
            containers = [item for item in reader.read_containers(pod) if is_involved(item.name)]
            for container in containers[:_MAX_CONTAINERS]:
                log = reader.read_shared_log(pod, container)
                source = f"pod {pod} ({container.name})"
                texts = log.text.splitlines()
                subject_lines, program_lines = reduce_shared_log(texts, focus)
                if not (subject_lines or program_lines):
                    recurring = find_recurring_shared_line(texts, focus)
                    step.add_recurring(source, recurring, log.command)
                about_subject += [Quote(source, line, log.command) for line in subject_lines]
                about_program += [Quote(source, line, log.command) for line in program_lines]
        except InconclusiveError as error:
            step.unread.append(f"the log of pod {pod} was not read: {summarize_reason(error)}")
        if about_subject:
            break
    for quote in about_subject or about_program:
        step.add_quotes(quote.source, [quote.line], quote.command)


@without_traceback
def examine_keepalived(reader: ObjectReader, node: str) -> Step:
    """Return why keepalived's last start on a node has failed, or else its current errors."""
    step = Step(f"keepalived on {node}", host=node, has_failed=False)
    try:
        log = reader.read_journal(node, "-u keepalived -n 200", _JOURNAL_FORMAT)
    except InconclusiveError as error:
        step.unread.append(f"the journal of {step.label} was not read: {summarize_reason(error)}")
        return step
    entries = parse_log(Log.JOURNAL, log.text.encode())
    texts = [entry.text or "" for entry in entries]
    has_exited = any(map(_KEEPALIVED_EXIT.search, texts[-_KEEPALIVED_EXIT_LINES:]))
    if has_exited and (reason := find_exit_reason(entries)):
        lines = [DecisiveLine(Log.MESSAGE, format_quote(reason), Strength.ERROR, None, 0)]
    else:
        lines = reduce_keepalived_journal(entries, reader.ctx.now.timestamp())
    step.add_quotes(step.label, lines, log.command)
    is_master = set(find_last_states(entries).values()) == {"MASTER"}
    if is_master and not (has_exited or lines) and _lacks_vip(reader, node):
        step.has_failed = True
        step.suspect = (
            f"keepalived on {node} has last logged `Entering MASTER STATE`, but the host does not "
            "have the VIP. Something has removed it, as a restart of systemd-networkd can."
        )
        restart = f"Restart keepalived on {node}, so that the VIP is assigned again."
        step.fix = (Fix(restart, Effect.STOPS),)
    return step


def _lacks_vip(reader: ObjectReader, node: str) -> bool:
    """Return whether neither this server nor another one is measured to have the VIP."""
    status = reader.ctx.query(Vip).status()
    return not status.holders and any(row.node == node and row.vip == () for row in status.nodes)
