"""What is found out about one subject, and which other subjects its errors point to."""

import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import Final

from rke2_acceptance.cluster.queries.known_causes import Log
from rke2_acceptance.cluster.queries.kube.workloads import HELM_JOB_PREFIX, Job
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.operations.diagnosis.add_ons import ADD_ONS
from rke2_acceptance.operations.diagnosis.examination.explain import summarize_reason
from rke2_acceptance.operations.diagnosis.examination.pod_reduction import reduce_messages
from rke2_acceptance.operations.diagnosis.examination.reduction import Strength
from rke2_acceptance.operations.diagnosis.examination.subjects import Kind, Subject, is_broken
lazy from rke2_acceptance.cluster.queries.findings import Fix
lazy from rke2_acceptance.cluster.queries.kube.events import Event
lazy from rke2_acceptance.cluster.queries.kube.model import Reference
lazy from rke2_acceptance.cluster.queries.kube.pods import PodSummary
lazy from rke2_acceptance.common.findings.repairs import Precondition
lazy from rke2_acceptance.operations.diagnosis.examination.object_reader import ObjectReader
lazy from rke2_acceptance.operations.diagnosis.examination.reduction import DecisiveLine

_SERVICE_HOST: Final = re.compile(r"//([a-z0-9-]{1,63})\.([a-z0-9-]{1,63})\.svc\b")
_DNS_ERROR: Final = re.compile(
    r"lookup ([\w.-]+)(?: on \S+:53: (?!no such host)|:? i/o timeout)"
    r"|could not resolve host(?:name)?:? ?([\w.-]*)|temporary failure in name resolution"
)
_HOOK_ERROR: Final = re.compile(r"(pre|post)-(install|upgrade)")
_MISSING_CRD: Final = re.compile(r"no matches for kind|crds are (missing|installed first)")


@dataclass(frozen=True, slots=True)
class Quote:
    """A decisive line, with the name of its source and the command that shows that source."""

    source: str
    line: DecisiveLine
    command: str = ""


@dataclass(slots=True)
class Step:
    """One link of the chain from a failure to its cause.

    Attributes:
        label: The subject's name for a card, such as `pod kube-system/rke2-canal-x7k2p`.
        causes: The causes or ids of the health findings that report this subject.
        host: The node on which it runs, if it is a pod.
        has_failed: Whether its state shows a failure. Otherwise it only leads to other subjects,
            or has only logged an error.
        quotes: Its decisive lines, best first.
        max_quotes: How many of them a card shows.
        recurring: The failure that its logs repeat most. It is shown only if nothing better is,
            and leads to no cause.
        notes: What else was observed, and what could not be read.
        chain_notes: What a card says even if the chain goes on after this step.
        unread: Why shared logs were not read. A card says so even if the step is not in its chain.
        suspect: A cause that follows from its state, which outranks its quotes.
        fix: The repair for that cause.
        node: Its name, if it is a node.
        is_server_pod: Whether it is the static pod of etcd or of an API server.
        is_generated: Whether it is a static pod that RKE2 generates from its settings.
        fallback_suspect: The cause to name if neither its quotes nor its leads show one.
        repair_note: What to know before any repair of it.
        measured: The preconditions of a disruptive repair that were measured to hold.
        is_in_use: Whether it installs a chart that the cluster already runs.
        is_waiting: Whether it is a pod that only waits, while another in its namespace crashes.
        leads: The subjects that would explain its failure if they have failed too, in order.
    """

    label: str
    causes: tuple[str, ...] = ()
    host: str = ""
    has_failed: bool = True
    quotes: list[Quote] = field(default_factory=list)
    max_quotes: int = 2
    recurring: Quote | None = None
    notes: list[str] = field(default_factory=list)
    chain_notes: list[str] = field(default_factory=list)
    unread: list[str] = field(default_factory=list)
    suspect: str = ""
    fix: tuple[Fix, ...] = ()
    node: str = ""
    is_server_pod: bool = False
    is_generated: bool = False
    fallback_suspect: str = ""
    repair_note: str = ""
    measured: set[Precondition] = field(default_factory=set)
    is_in_use: bool = False
    is_waiting: bool = False
    leads: list[Subject] = field(default_factory=list)

    @property
    def is_conclusive(self) -> bool:
        """Return whether its best quote is a known cause or the reason for an exit."""
        return bool(self.quotes) and self.quotes[0].line.strength < Strength.SYMPTOM

    @property
    def has_specific_error(self) -> bool:
        """Return whether a quote says more than that something has timed out."""
        lines = (quote.line for quote in self.quotes)
        return any(line.cause or line.strength <= Strength.ERROR for line in lines)

    @property
    def has_logged_error(self) -> bool:
        """Return whether it quotes a log's current error. An event often only reports a wait."""
        lines = (quote.line for quote in self.quotes if quote.line.log is not Log.MESSAGE)
        return any(line.strength <= Strength.ERROR for line in lines)

    @property
    def error_text(self) -> str:
        """Return its best quotes in lower case."""
        best = self.quotes[:1] if self.is_conclusive else self.quotes[:2]
        return " ".join(quote.line.quote for quote in best).lower()

    def add_quotes(self, source: str, lines: Iterable[DecisiveLine], command: str = "") -> None:
        """Add the lines that it does not have yet. Of equally good ones, the earlier is first."""
        for line in lines:
            if not any(line.quote in quote.line.quote for quote in self.quotes):
                self.quotes.append(Quote(source, line, command))
        self.quotes.sort(key=lambda quote: quote.line.strength)

    def add_recurring(self, source: str, lines: Iterable[DecisiveLine], command: str) -> None:
        """Keep the first recurring line that it gets, unless it has quoted that line already."""
        for line in lines:
            is_quoted = any(line.quote in quote.line.quote for quote in self.quotes)
            if self.recurring is None and not is_quoted:
                self.recurring = Quote(source, line, command)

    def add_reasons(self, reasons: Sequence[Quote]) -> None:
        """Add the lines of a lower layer that explain the best quote, and keep that quote too."""
        if not reasons:
            return
        error = self.quotes[:1]
        # The first quote decides which cause is suspected.
        self.quotes = [*reasons, *error] if reasons[0].line.cause else [*error, *reasons]
        self.max_quotes = len(self.quotes)

    def add_messages(self, source: str, messages: Sequence[str], command: str = "") -> None:
        """Add the most specific of these messages, which are given newest first."""
        oldest_first = [message for message in reversed(messages) if message]
        self.add_quotes(f"{source} of {self.label}", reduce_messages(oldest_first), command)

    def read_events(
        self, reader: ObjectReader, kind: str, name: Reference, uid: str = ""
    ) -> list[Event]:
        """Return an object's events, newest first, or none with a note if they cannot be read."""
        try:
            return reader.read_events(kind, name, uid)
        except InconclusiveError as error:
            self.notes.append(
                f"the events of {self.label} were not read: {summarize_reason(error)}"
            )
            return []


def list_warnings(events: Iterable[Event]) -> list[str]:
    """Return the message of each warning, after its reason if that says more."""
    return [
        event.message if event.reason in {"Failed", "BackOff"} else event.summary
        for event in events
        if event.type == "Warning"
    ]


def match_pods(
    reader: ObjectReader, workload: re.Pattern[str], node: str | None = None
) -> list[PodSummary]:
    """Return the platform's unfinished pods whose workload matches, on one node or on all."""
    return [
        pod
        for pod in reader.platform_pods
        if node in {None, pod.node} and not pod.finished and workload.fullmatch(pod.workload)
    ]


def lead_to_pods(reader: ObjectReader, pods: Iterable[PodSummary]) -> list[Subject]:
    """Return the broken ones of these pods, first those that are most likely to show why."""

    def rank(pod: PodSummary) -> tuple[bool, bool, bool, float]:
        has_crashed = any(container.restart_count for container in pod.containers)
        is_leaving = bool(pod.deletion_due or (pod.finished and not pod.runs_to_completion))
        return is_node_silent(reader, pod.node), is_leaving, not has_crashed, -pod.since.timestamp()

    return [Subject(Kind.POD, str(pod)) for pod in sorted(filter(is_broken, pods), key=rank)]


def lead_to_replicas(reader: ObjectReader, pods: Sequence[PodSummary]) -> list[Subject]:
    """Return the broken pods if none is Ready, because one replica is enough to do the work."""
    return [] if any(pod.ready for pod in pods) else lead_to_pods(reader, pods)


def lead_to_ready_pods(pods: Iterable[PodSummary]) -> list[Subject]:
    """Return the first few Ready pods. Only the leader among replicas logs the error."""
    return [Subject(Kind.READY_POD, str(pod)) for pod in pods if pod.ready][:3]


def is_node_silent(reader: ObjectReader, name: str) -> bool:
    """Return whether the node's kubelet has stopped reporting, so its pods' states are stale."""
    node = reader.nodes.get(name)
    return node is not None and node.status.find("Ready", "True", "False") is None


def is_chart_in_use(reader: ObjectReader, step: Step, workload: str) -> bool:
    """Return whether the workload installs a chart that has a release or pods already."""
    _, is_installer, chart = workload.partition(f"/{HELM_JOB_PREFIX}")
    if not is_installer:
        return False
    main_workload = ADD_ONS.get(chart.removesuffix("-crd"))
    return "upgrade failed" in step.error_text or main_workload in reader.pods_by_workload


def follow_lookup(error: str) -> Iterator[Subject]:
    """Yield the cluster's DNS if an error in lower case says that a lookup got no answer."""
    if match := _DNS_ERROR.search(error):
        yield Subject(Kind.DNS, "".join(match.groups("")))


def follow_error(reader: ObjectReader, step: Step, workload: str = "") -> Iterator[Subject]:
    """Yield what the step's error says it depends on.

    A name in the error only selects among the listed objects. It is never sent anywhere.
    """
    text = step.error_text
    # The kubelet pulls images with the node's own resolver.
    if not ("pull" in text and "image" in text):
        yield from follow_lookup(text)
    if match := _SERVICE_HOST.search(text):
        yield Subject(Kind.SERVICE, f"{match[2]}/{match[1]}")
    if HELM_JOB_PREFIX in workload and _MISSING_CRD.search(text):
        yield Subject(Kind.WORKLOAD, f"{workload}-crd")
    if HELM_JOB_PREFIX in workload and _HOOK_ERROR.search(text):
        release = workload.replace(HELM_JOB_PREFIX, "", 1)
        hooks = [job for job in reader.list_objects(Job) if str(job).startswith(f"{release}-")]
        yield from (Subject(Kind.WORKLOAD, str(hook)) for hook in hooks)
