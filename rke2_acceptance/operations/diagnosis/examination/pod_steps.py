"""Examines a pod: why it has no node, why its containers do not start, or why they fail."""

import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from datetime import timedelta
from typing import Final

from rke2_acceptance.cluster.queries.findings import Fix
from rke2_acceptance.cluster.queries.known_causes import Log
from rke2_acceptance.cluster.queries.kube.services import Service
from rke2_acceptance.cluster.queries.secrets import without_traceback
from rke2_acceptance.common.findings.repairs import Edit, Effect
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.nodes.journal import LogEntry
from rke2_acceptance.operations.diagnosis.causes import workload_cause
from rke2_acceptance.operations.diagnosis.examination.attached_elsewhere import examine_other_node
from rke2_acceptance.operations.diagnosis.examination.ceph_steps import (
    quote_kernel,
    quote_rbd_driver,
    quote_rbd_events,
)
from rke2_acceptance.operations.diagnosis.examination.context_steps import (
    compare_kernels,
    suspect_network_policy,
)
from rke2_acceptance.operations.diagnosis.examination.explain import summarize_reason
from rke2_acceptance.operations.diagnosis.examination.last_line import quote_last_line
from rke2_acceptance.operations.diagnosis.examination.node_steps import (
    KUBE_PROXY,
    explain_placement,
    is_network_pod,
)
from rke2_acceptance.operations.diagnosis.examination.pod_preconditions import measure_preconditions
from rke2_acceptance.operations.diagnosis.examination.pod_reduction import (
    drop_lines_long_before_exit,
    reduce_pod_log,
)
from rke2_acceptance.operations.diagnosis.examination.reduction import Strength, find_decisive_lines
from rke2_acceptance.operations.diagnosis.examination.shared_reduction import (
    Focus,
    find_recurring_pod_line,
)
from rke2_acceptance.operations.diagnosis.examination.steps import (
    Step,
    follow_error,
    is_chart_in_use,
    is_node_silent,
    lead_to_pods,
    lead_to_ready_pods,
    lead_to_replicas,
    list_warnings,
    match_pods,
)
from rke2_acceptance.operations.diagnosis.examination.storage_steps import (
    SIDECAR,
    follow_volumes,
    list_rbd_handles,
    quote_registrar,
)
from rke2_acceptance.operations.diagnosis.examination.subjects import Kind, Subject
from rke2_acceptance.operations.diagnosis.sandboxes import CNI_AGENT, CREATING_REASONS
from rke2_acceptance.operations.diagnosis.state_rules import list_nodes_without_proxy
lazy from rke2_acceptance.cluster.queries.kube.events import Event
lazy from rke2_acceptance.cluster.queries.kube.pod_model import ContainerStatus, StateDetails
lazy from rke2_acceptance.cluster.queries.kube.pods import PodSummary
lazy from rke2_acceptance.operations.diagnosis.examination.object_reader import ObjectReader
lazy from rke2_acceptance.operations.diagnosis.examination.reduction import DecisiveLine

_MAX_CONTAINERS: Final = 3
_MAX_QUOTES: Final = 3
_BACK_OFF_RESET: Final = timedelta(minutes=10)
_RESTART_WINDOW: Final = timedelta(days=1)
_ETCD: Final = re.compile(r"kube-system/etcd-.*")
_GENERATED: Final = re.compile(r"kube-(proxy|scheduler)-|(kube|cloud)-controller-manager-")
_FLAG_ERROR: Final = re.compile(r"^(?!.*tables-restore).*(flag|argument|feature.gate|--\w)")
_SETUP_REASONS: Final = frozenset(
    {"FailedAttachVolume", "FailedMount", "FailedCreatePodSandBox", "NetworkNotReady"}
)
_IRRELEVANT_REASONS: Final = frozenset({"FailedScheduling", "NodeNotReady", "DNSConfigForming"})
_STOPPED_EXIT_CODES: Final = frozenset({0, 137, 143})
_KILLED_BY_PROBE: Final = re.compile(r"(?:init )?container (\S+) failed (liveness|startup) probe")
_FAILED_PROBE: Final = re.compile(r"(liveness|startup) probe failed")
_MIN_CUT_MESSAGE_BYTES: Final = 1024
_CNI_CONTROLLER: Final = re.compile(r".*/(cilium-operator|calico-typha)")
_SANDBOX_ERROR: Final = re.compile(r"sandbox|networknotready|failedkillpod|network is not ready")
_CONNECTION_ERROR: Final = re.compile(
    r"i/o timeout|no route to host|network is unreachable|:443\b.*(refused|deadline exceeded)"
    r"|waiting for kubernetes api|still waiting on|plugins not ready"
)
_EFFECT_OF_STATE: Final = re.compile(r"have not yet been read|already using the ip|bgp not establ")
_API_SERVICE: Final = re.compile(r"dial tcp (10|172)\.\d+\.0\.1:443: ")
_BACKEND_ERROR: Final = re.compile(r"connection refused|server misbehaving|deadline exceeded")
_ADDRESS: Final = re.compile(r"([\da-f][\da-f.:]{2,44})\]?:\d+\b")
_VOLUME_ERROR: Final = re.compile(r"failed(mount|attachvolume|mapvolume)")


def _is_generated_component(pod: PodSummary) -> bool:
    """Return whether it is one of RKE2's static pods, other than etcd and the API server."""
    return pod.owner == "Node" and bool(_GENERATED.match(pod.name))


def examine_pod(reader: ObjectReader, name: str) -> Step | None:
    """Return what a pod's status, events and logs show, or None if it has not failed."""
    pod = reader.pods.get(name)
    if pod is None or pod.phase == "Succeeded" or is_node_silent(reader, pod.node):
        return None
    containers = [] if pod.deletion_due else _select_failed_containers(reader, pod)
    if pod.ready and not (containers or pod.deletion_due):
        return None
    step = Step(f"pod {pod}", (workload_cause(pod.workload),), host=pod.node)
    step.is_server_pod = pod.owner == "Node" and pod.name.startswith(("etcd-", "kube-apiserver-"))
    step.is_generated = step.is_server_pod or _is_generated_component(pod)
    if not pod.node:
        _examine_scheduling(reader, pod, step)
        return step
    for container in containers:
        _examine_container(reader, pod, container, step)
    if not (step.is_conclusive or step.suspect):
        _examine_events(reader, pod, step)
    if not (step.quotes or step.recurring or step.suspect or step.notes):
        sources = "log and the events" if containers else "events"
        step.notes.append(f"the {sources} of {step.label} show no error")
    if _is_generated_component(pod) and _FLAG_ERROR.search(step.error_text):
        step.repair_note = "RKE2's static pods take their flags from the node's config.yaml."
    step.measured = measure_preconditions(reader, pod, step)
    step.is_in_use = is_chart_in_use(reader, step, pod.workload)
    if not step.suspect:
        step.leads += _list_leads(reader, pod, step)
        if _is_waiting_for_setup(pod):
            examine_other_node(reader, pod, step)
    if is_network_pod(pod) and _API_SERVICE.search(step.error_text):
        _suspect_missing_proxy(reader, pod, step)
    if not step.suspect:
        quote_registrar(reader, pod, step)
        quote_kernel(reader, pod, step, list_rbd_handles(reader, pod))
    compare_kernels(reader, pod, step)
    suspect_network_policy(reader, step)
    _defer_to_crashing_pod(reader, pod, step)
    return step


def examine_ready_pod(reader: ObjectReader, name: str) -> Step | None:
    """Return the recent errors of a pod whose work is not being done, if it logs any."""
    pod = reader.pods[name]
    if reader.find_log_refusal(pod) or is_node_silent(reader, pod.node):
        return None
    step = Step(f"pod {pod}", host=pod.node, has_failed=False)
    step.is_generated = _is_generated_component(pod)
    for container in reader.read_containers(pod)[:_MAX_CONTAINERS]:
        _quote_log(reader, pod, container, step, None)
    step.quotes = [quote for quote in step.quotes if quote.line.strength <= Strength.ERROR]
    return step if step.quotes or step.recurring else None


def _defer_to_crashing_pod(reader: ObjectReader, pod: PodSummary, step: Step) -> None:
    """Mark a pod that only waits while another one crashes, which may create what it waits for."""
    cause = step.quotes[0].line.cause if step.quotes else None
    missing = cause.meaning if cause and cause.name == "reference-missing" else ""
    is_initializing = not step.is_conclusive and any(
        container.name == pod.blocking_init_container and container.state.running
        for container in pod.containers
    )
    if step.suspect or not (missing or is_initializing) or _is_crashing(reader, pod):
        return
    neighbors = (other for other in reader.pods.values() if other.namespace == pod.namespace)
    crashing = next((other for other in neighbors if _is_crashing(reader, other)), None)
    if crashing is None:
        return
    step.is_waiting = True
    if missing:
        step.suspect = f"{missing}, and the failing pod {crashing} may be what creates it"
        repair = (
            f"Repair pod {crashing} first. If the object is still missing then, repair whatever "
            "should create it, or correct the reference."
        )
        step.fix = (Fix(repair, Effect.CHANGES_ETCD),)


def _is_crashing(reader: ObjectReader, pod: PodSummary) -> bool:
    """Return whether the pod is down, and one of its containers has exited with an error."""
    if pod.ready or pod.deletion_due or (pod.finished and not pod.runs_to_completion):
        return False
    ends = (_find_exit(reader, container) for container in pod.containers)
    return any(map(_is_error_exit, ends)) and not is_node_silent(reader, pod.node)


def _is_error_exit(end: StateDetails | None) -> bool:
    """Return whether a container has failed by itself, and not by a probe or its node's reboot."""
    if end is None or end.exit_code is None:
        return False
    return end.reason == "OOMKilled" or (
        end.exit_code not in _STOPPED_EXIT_CODES and end.reason != "Unknown"
    )


def _suspect_missing_proxy(reader: ObjectReader, pod: PodSummary, step: Step) -> None:
    """Name the cause if the CNI waits for the API's Service, which only the CNI could provide."""
    if pod.node in list_nodes_without_proxy(reader.ctx):
        step.suspect = "kube-proxy is disabled, so the CNI cannot reach the API through its Service"
        give_address = (
            "Turn on the CNI's replacement for kube-proxy in its chart values, with the API at "
            "localhost:6443 (for Cilium, `kubeProxyReplacement`, `k8sServiceHost` and "
            "`k8sServicePort`), or else remove `disable-kube-proxy`."
        )
        step.fix = (Fix(give_address, Effect.CHANGES_ETCD, Effect.STOPS, edits=Edit.IN_PART),)


def _examine_scheduling(reader: ObjectReader, pod: PodSummary, step: Step) -> None:
    """Add why the scheduler has not given the pod a node."""
    command = pod.kubectl("describe", "pod")
    step.add_messages("status", [pod.reason], command)
    message = pod.reason
    if ": " not in message:
        warnings = list_warnings(step.read_events(reader, "Pod", pod, pod.uid))
        step.add_messages("event", warnings[:1], command)
        message = "".join(warnings[:1]) or message
    if not message or "volume" in message.lower():
        step.leads += [Subject(Kind.CLAIM, f"{pod.namespace}/{claim}") for claim in pod.claims]
    if not message:
        step.leads.append(Subject(Kind.COMPONENT, "kube-scheduler", str(pod)))
    if "taint" in message:
        explain_placement(reader, pod.rules, step)


def _find_exit(reader: ObjectReader, container: ContainerStatus) -> StateDetails | None:
    """Return how the container last ended, unless its present attempt says more."""
    state = container.state
    if state.waiting:
        is_backing_off = state.waiting.reason in {"CrashLoopBackOff", "RunContainerError"}
        return (container.last_state.terminated or state.waiting) if is_backing_off else None
    if state.terminated:
        is_done = not state.terminated.exit_code and (
            container.ready or not container.restart_count
        )
        return None if is_done else state.terminated
    end = container.last_state.terminated
    # A node's reboot ends its containers with the reason Unknown.
    if end is None or end.reason == "Unknown":
        return None
    age = reader.ctx.now - (end.finished_at or reader.ctx.now)
    return end if age < (_RESTART_WINDOW if container.ready else _BACK_OFF_RESET) else None


def _select_failed_containers(reader: ObjectReader, pod: PodSummary) -> list[ContainerStatus]:
    """Return the containers whose logs may show the cause. Init containers come first."""
    failed = [
        container
        for container in pod.containers
        # The earlier restart of a container that works does not explain why a pod is not Ready.
        if pod.ready or not container.ready
        # After a reboot, the containers that wait for an init container still show their old exits.
        if pod.blocking_init_container in {"", container.name}
        if _find_exit(reader, container) or (container.state.running and not container.ready)
    ]
    # A storage driver's sidecars exit whenever the driver does.
    main = [container for container in failed if not SIDECAR.fullmatch(container.name)]
    exited = [container for container in main if _find_exit(reader, container)]
    return (exited or main or failed)[:_MAX_CONTAINERS]


def _examine_container(
    reader: ObjectReader, pod: PodSummary, container: ContainerStatus, step: Step
) -> None:
    """Add what the container's last exit, its log and its termination message show."""
    end = _find_exit(reader, container)
    if end and end.reason == "OOMKilled":
        step.suspect = f"container {container.name} of {pod.workload} was OOM-killed"
        step.fix = (Fix("Raise the container's memory limit, or find out why it needs more."),)
        if pod.owner == "Node":
            step.repair_note = "RKE2's `control-plane-resource-limits` sets a static pod's limit."
        return
    _quote_log(reader, pod, container, step, end)
    if end and end.exit_code and not reader.find_log_refusal(pod):
        lines = end.message.splitlines()
        # The kubelet may have taken it from the end of the log, and cut its first line in two.
        complete = lines[1:] if len(end.message.encode()) >= _MIN_CUT_MESSAGE_BYTES else lines
        texts = drop_lines_long_before_exit(complete, end)
        source = f"termination message of {step.label}"
        command = pod.kubectl("describe", "pod")
        step.add_quotes(source, reduce_pod_log(texts, has_exited=True), command)
        if not step.quotes and _is_error_exit(end) and (last := quote_last_line(texts)):
            step.add_quotes(source, [last], command)


@without_traceback
def _quote_log(
    reader: ObjectReader,
    pod: PodSummary,
    container: ContainerStatus,
    step: Step,
    end: StateDetails | None,
) -> None:
    """Add the decisive lines of the attempt that ended with `end`, or else of the running one."""
    previous = end is not None and container.state.terminated is None
    try:
        log = reader.read_log(pod, container, previous=previous)
    except InconclusiveError as error:
        step.notes.append(f"the log of {step.label} was not read: {summarize_reason(error)}")
        return
    # A container that a probe has killed did not exit because of its last line.
    has_exited = end is not None and end.exit_code not in _STOPPED_EXIT_CODES
    texts = drop_lines_long_before_exit(log.text.splitlines(), end)
    if pod.owner == "Node" and container.name in {Log.ETCD, Log.API_SERVER}:
        entries = [LogEntry(0.0, text) for text in texts]
        lines = find_decisive_lines({Log(container.name): entries}, 0.0, has_started=True)
    else:
        lines = reduce_pod_log(texts, has_exited=has_exited)
    # A platform's pod also logs errors about the tenants' objects on which it works.
    focus = Focus([str(pod)], tenant_namespaces=reader.tenant_namespaces)
    further = [line for line in lines[1:] if not focus.names_other_tenant(line.quote.lower())]
    lines = [*lines[:1], *further]
    if end and _is_error_exit(end) and (last := _find_unquoted_last_line(texts, lines, focus)):
        # It follows the current errors, but precedes those that may be over.
        lines.insert(min(sum(line.strength < last.strength for line in lines), 2), last)
        step.fallback_suspect = step.fallback_suspect or (
            f"container {container.name} exits with status {end.exit_code}; its last line is "
            "quoted, but may not be the reason"
        )
    step.max_quotes = min(max(step.max_quotes, len(lines)), _MAX_QUOTES)
    source = f"{step.label} ({container.name})"
    step.add_quotes(source, lines[:_MAX_QUOTES], log.command)
    if all(line.strength >= Strength.HINT for line in lines):
        recurring = find_recurring_pod_line(texts, focus)
        quoted = {line.lines_from_end for line in lines}
        new = [line for line in recurring if line.lines_from_end not in quoted]
        step.add_recurring(source, new, log.command)


@without_traceback
def _find_unquoted_last_line(
    texts: Sequence[str], quoted: Sequence[DecisiveLine], focus: Focus
) -> DecisiveLine | None:
    """Return the log's last line, unless the quoted lines have it or show why the program exits."""
    if any(line.strength <= Strength.EXIT for line in quoted):
        return None
    last = quote_last_line(texts)
    if last is None or any(line.lines_from_end == last.lines_from_end for line in quoted):
        return None
    # Masking can hide the name of a namespace, so the original line is searched.
    return None if focus.names_other_tenant(texts[-last.lines_from_end].lower()) else last


def _examine_events(reader: ObjectReader, pod: PodSummary, step: Step) -> None:
    """Add the most specific of the pod's warnings, and of the reasons why its containers wait."""
    command = pod.kubectl("describe", "pod")
    events = step.read_events(reader, "Pod", pod, pod.uid)
    if probe := _find_fatal_probe(reader, pod, events):
        step.fallback_suspect = (
            f"the kubelet restarts a container of {pod.workload} because its {probe} probe fails"
        )
    current = [event for event in _drop_solved_volume_errors(events) if _is_current(event, pod)]
    states = [container.state.waiting for container in pod.containers if container.state.waiting]
    if reader.find_log_refusal(pod):
        current = [event.without_output() for event in current]
        states = [state.without_output() for state in states]
    reasons = [state.message for state in states if state.reason != "CrashLoopBackOff"]
    waits_for_volume = any(_VOLUME_ERROR.fullmatch(event.reason.lower()) for event in current)
    if waits_for_volume and (handles := list_rbd_handles(reader, pod)):
        quote_rbd_events(step, current, command)
        quote_rbd_driver(reader, step, handles, pod.node)
        if step.quotes:
            step.notes.append(f"the pod's node is {pod.node}")
            return
    step.add_messages("event", list_warnings(current), command)
    step.add_messages("status", [*reasons, pod.reason], command)


def _find_fatal_probe(reader: ObjectReader, pod: PodSummary, events: list[Event]) -> str:
    """Return the kind of probe for which the kubelet has killed a container, or an empty string."""
    exits = {container.name: _find_exit(reader, container) for container in pod.containers}
    # A probe also fails while a container crashes by itself, which its exit code then shows.
    was_stopped = any(
        end and end.finished_at and end.exit_code in _STOPPED_EXIT_CODES for end in exits.values()
    )
    for event in events:
        message = event.message.lower()
        if (killing := _KILLED_BY_PROBE.match(message)) and exits.get(killing[1]):
            return killing[2]
        if was_stopped and (failure := _FAILED_PROBE.match(message)):
            return failure[1]
    return ""


def _drop_solved_volume_errors(events: list[Event]) -> Iterator[Event]:
    """Omit the volumes' errors from before a sandbox's, which is created only after the mounts."""
    has_volumes = False
    for event in events:
        has_volumes = has_volumes or event.reason == "FailedCreatePodSandBox"
        if not (has_volumes and _VOLUME_ERROR.fullmatch(event.reason.lower())):
            yield event


def _is_creating(pod: PodSummary) -> bool:
    """Return whether the kubelet is still setting up the pod's volumes and sandbox."""
    states = (container.state.waiting for container in pod.containers)
    return all(state and state.reason in CREATING_REASONS for state in states)


def _is_waiting_for_setup(pod: PodSummary) -> bool:
    """Return whether the pod is meant to run, and still lacks its volumes or its sandbox."""
    return _is_creating(pod) and not (pod.ready or pod.finished or pod.deletion_due)


def _is_current(event: Event, pod: PodSummary) -> bool:
    """Return whether the event is about a stage that the pod has not got past."""
    if pod.deletion_due:
        return event.reason in {"FailedKillPod", "FailedPreStopHook", "ExceededGracePeriod"}
    if event.reason in _SETUP_REASONS:
        # After a reboot, the containers stay terminated until there is a new sandbox.
        ends = (container.state.terminated for container in pod.containers)
        return _is_creating(pod) or any(end and end.reason == "Unknown" for end in ends)
    if event.reason == "Failed" and "pull" in event.message.lower():
        states = (container.state.waiting for container in pod.containers)
        return _is_creating(pod) or any(state and "Image" in state.reason for state in states)
    return event.reason not in _IRRELEVANT_REASONS


def _list_leads(reader: ObjectReader, pod: PodSummary, step: Step) -> Iterator[Subject]:
    """Yield what the pod depends on, as far as its errors point there."""
    text = step.error_text
    is_creating = _is_waiting_for_setup(pod)
    if is_creating and (not text or _VOLUME_ERROR.search(text)):
        yield from follow_volumes(reader, pod, text)
    cannot_connect = _CONNECTION_ERROR.search(text)
    lacks_sandbox = _SANDBOX_ERROR.search(text) or (is_creating and not text)
    # A static pod needs no pod network, and neither does the kubelet to reach a registry.
    needs_network = pod.owner != "Node" and not ("pull" in text and "image" in text)
    has_own_cause = step.is_conclusive or _VOLUME_ERROR.search(text)
    is_effect = cannot_connect or lacks_sandbox or not has_own_cause
    if (needs_network and is_effect) or _EFFECT_OF_STATE.search(text):
        yield Subject(Kind.STATE, pod.node)
    yield from follow_error(reader, step, pod.workload)
    if pod.owner == "Node" and pod.name.startswith("kube-apiserver-") and not step.is_conclusive:
        yield from lead_to_pods(reader, match_pods(reader, _ETCD, pod.node))
    if not needs_network:
        return
    proxies = match_pods(reader, KUBE_PROXY, pod.node)
    if cannot_connect:
        yield from lead_to_pods(reader, proxies)
    if (cannot_connect or lacks_sandbox) and not is_network_pod(pod):
        yield Subject(Kind.NETWORK, pod.node)
    if CNI_AGENT.fullmatch(pod.workload) and re.search("operator|typha|crd|cidr", text):
        yield from lead_to_replicas(reader, match_pods(reader, _CNI_CONTROLLER))
        yield Subject(Kind.COMPONENT, "cilium-operator", pod.node)
    if cannot_connect and ":443" in text:
        yield from lead_to_ready_pods(proxies)
    if cannot_connect or _BACKEND_ERROR.search(text):
        yield from _follow_addresses(reader, text)
    if lacks_sandbox and "cilium" in text and not step.is_conclusive:
        yield Subject(Kind.COMPONENT, "cilium-agent", str(pod))


def _follow_addresses(reader: ObjectReader, text: str) -> Iterator[Subject]:
    """Yield the Services at the other end of a failed connection, found by their cluster IPs."""
    addresses = set(_ADDRESS.findall(text))
    with suppress(InconclusiveError):
        for service in reader.list_objects(Service) if addresses else ():
            if service.spec.selector and not addresses.isdisjoint(service.addresses):
                yield Subject(Kind.SERVICE, str(service))
