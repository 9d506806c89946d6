"""The catalogue of known causes: what an error or a measured fact means, and how to repair it.

Each YAML file has the entries of one subject, with the fields of `KnownCause`. A pattern is a
regular expression, and is searched for in a line's text in lower case, without its time, its level
and its backslashes. The first entry that matches wins, so specific ones come before general ones.
Symptoms and then wrappers are tried last.
`line_patterns.yaml` lists the lines that name no cause.

The meanings and repairs are model-written, go beyond their sources in places, and were not tried
on RKE2.

An unknown error with which a program exits ranks above a known one that it survived, because a busy
node logs many errors that do not stop it. General causes, such as TLS and DNS errors, explain only
a line that was already chosen, so that they cannot displace a better line. Each cause names the
logs to which it applies, because the same error can need another repair in a pod.
"""

import re
from enum import StrEnum
from functools import cache
from pathlib import Path
from typing import Any, Final, Literal

import msgspec
import yaml

from rke2_acceptance.cluster.queries.findings import Fix
from rke2_acceptance.common.findings.repairs import Edit, Effect, Precondition, Premise
from rke2_acceptance.common.messages.text import elide_middle
from rke2_acceptance.common.workstation.yaml_loader import FastSafeLoader

_MAX_MATCHED_LENGTH: Final = 2000
_SUBJECTS: Final = (
    "ceph",
    "keepalived",
    "host",
    "host_rules",
    "registries",
    "admission",
    "helm",
    "network",
    "cloud",
    "storage",
    "runtime",
    "joining",
    "etcd",
    "settings",
    "symptoms",
    "general",
)
"""The files of the catalogue, in the order in which their entries are tried."""
_LOG_GROUPS: Final = {
    "node": ("journal", "containerd", "kubelet", "etcd", "kube-apiserver"),
    "cluster": ("pod", "message"),
}
"""The names that stand for several logs in an entry's `logs`."""


class Log(StrEnum):
    """Where a line comes from. Each program of a node depends on those before it."""

    JOURNAL = "journal"
    CONTAINERD = "containerd"
    KUBELET = "kubelet"
    ETCD = "etcd"
    API_SERVER = "kube-apiserver"
    POD = "pod"
    MESSAGE = "message"
    """The message of an event or of an object's status."""


class Topic(StrEnum):
    """What has failed on a node on which RKE2 runs."""

    MANIFESTS = "manifests"
    RESTARTS = "restarts"
    SNAPSHOTS = "snapshots"
    STATIC_PODS = "static-pods"


class DisruptiveRepair(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A repair that moves data, removes a Node or an etcd member, or kills pods.

    Attributes:
        steps: What to do, one action to a line, with the placeholders of `KnownCause.repair`.
        effects: What the steps do.
        requires: What must have been measured for the steps to be printed.
        otherwise: What to do instead.
        edits: How the steps change RKE2's settings, if they do.
    """

    steps: str
    effects: frozenset[Effect]
    requires: tuple[Precondition, ...]
    otherwise: str = ""
    edits: Edit | None = None


class Patterns:
    """One regular expression, or several of which any may match."""

    def __init__(self, patterns: str | list[str]) -> None:
        alternatives = [patterns] if isinstance(patterns, str) else patterns
        self._compiled = [re.compile(pattern) for pattern in alternatives]

    def matches(self, text: str) -> bool:
        """Return whether one of the patterns occurs in the text."""
        return any(pattern.search(text) for pattern in self._compiled)


class KnownCause(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """One reason for which a node or a part of a running cluster fails.

    Attributes:
        name: The entry's key in its file.
        meaning: What is wrong. `{program}` stands for the program that wrote the line.
        repair: What to do. It must move no data and kill no pod, even if the cause is another one.
            `{unit}` stands for RKE2's unit, and `{settings}` for the place of the program's flags.
        source: The public report, manual or source file in which it is described.
        effects: What `repair` does. Without any, it is withheld while a restore is open.
        edits: How `repair` changes RKE2's settings, if it does.
        by_premise: Further steps of `repair` that suit only some clusters. Each is a clause that
            can follow its premise's condition. `meaning` and `repair` must suit every cluster.
        workload_repair: What to do instead of all other steps if the line is from a pod whose
            manifest RKE2 does not generate, so that its settings cannot be at fault.
        removal: A branch of `repair` that deletes or disables something. It is left out if that
            thing is measured to be in use.
        restart: The restart of RKE2 that follows `repair`. It can be withheld by itself.
        match: The lines that show it. A cause that only a measurement shows has none.
        diagnose: A command that shows more on the node.
        logs: The logs in which the lines have this meaning, if not the file's `default_logs`.
        other_line: A further line that the same log must have.
        ended_by: A later line which shows that the problem is over.
        when: `fatal` if the program must have exited with the line, or `started` if the line is
            normal until RKE2 has started.
        cni_fault: The short cause in `H17.sandbox`, if it keeps the network from all new pods.
        is_symptom: Whether it often follows from another cause, which is then preferred.
        is_wrapper: Whether it only says which step has failed. A known reason in the same line, or
            in the errors before an exit, is then preferred. It is suspected itself only if its line
            also has one of the `connection_errors`, or its `inner_error`.
        inner_error: The further errors within a wrapper that its meaning and repair fit.
        is_general: Whether it also explains a chosen line of any log that has no other cause.
        is_logged_once: Whether the line is not repeated although the problem lasts.
        can_follow_from_closed_port: Whether a port that is measured to be blocked explains it.
        disruptive: The rest of the repair, which is printed only if that is measured to be safe.
        if_member_runs: The cause that applies instead if the server's etcd is measured to run.
        if_ports_are_open: The cause that applies instead if all tested ports are open.
    """

    name: str
    meaning: str
    repair: str
    source: str
    effects: frozenset[Effect] = frozenset()
    edits: Edit | None = None
    by_premise: dict[Premise, str] = {}
    workload_repair: str = ""
    removal: str = ""
    restart: str = ""
    match: Patterns = Patterns([])
    diagnose: str = ""
    logs: frozenset[Log] = frozenset()
    other_line: Patterns | None = None
    ended_by: Patterns | None = None
    when: Literal["always", "fatal", "started"] = "always"
    cni_fault: str = ""
    is_symptom: bool = False
    is_wrapper: bool = False
    inner_error: Patterns = Patterns([])
    is_general: bool = False
    is_logged_once: bool = False
    can_follow_from_closed_port: bool = False
    disruptive: DisruptiveRepair | None = None
    if_member_runs: str = ""
    if_ports_are_open: str = ""

    def __hash__(self) -> int:
        """Return the hash of the name, because `by_premise` has none."""
        return hash(self.name)

    def is_shown_by(self, key: str) -> bool:
        """Return whether a line that matches it says enough to suspect it."""
        if not self.is_wrapper:
            return True
        return load_known_lines().connection_errors.matches(key) or self.inner_error.matches(key)

    def list_steps(
        self, unit: str = "RKE2", settings: str = "RKE2's configuration"
    ) -> tuple[Fix, ...]:
        """Return all steps of the repair with their declarations, before any is withheld."""
        names = {"unit": unit, "settings": settings}
        repair = f"{self.repair} {self.removal}".rstrip()
        steps = [Fix(repair.format_map(names), *self.effects, edits=self.edits)]
        for premise, clause in self.by_premise.items():
            steps.append(Fix(clause.format_map(names), *self.effects, premise=premise))
        if self.restart:
            steps.append(Fix(self.restart.format_map(names), Effect.STOPS_NODE))
        if rest := self.disruptive:
            steps += (
                Fix(
                    line,
                    *rest.effects,
                    requires=rest.requires,
                    otherwise=rest.otherwise,
                    edits=rest.edits,
                )
                for line in rest.steps.format_map(names).splitlines()
            )
        return tuple(steps)


class KnownLines(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The content of the data files, whose comments describe each part."""

    harmless: Patterns
    accompanying: Patterns
    secondary: Patterns
    waiting: Patterns
    lasting: Patterns
    essential_pods: Patterns
    pointers: dict[Log, Patterns]
    progress: dict[Log, Patterns]
    requests: Patterns
    harmless_in_pods: Patterns
    vague: Patterns
    connection_errors: Patterns
    topics: dict[Topic, Patterns]
    causes: dict[str, KnownCause]


@cache
def load_known_lines() -> KnownLines:
    """Return the content of the data files."""
    causes = {}
    for subject in _SUBJECTS:
        entries = _read_file(subject)
        default_logs = entries.pop("default_logs", ())
        for name, entry in entries.items():
            keys = entry.get("logs", default_logs if "match" in entry else ())
            logs = [log for key in keys for log in _LOG_GROUPS.get(key, [key])]
            causes[name] = entry | {"name": name, "logs": logs}
    document = _read_file("line_patterns") | {"causes": causes}
    return msgspec.convert(document, KnownLines, dec_hook=lambda _, value: Patterns(value))


def normalize_line(text: str) -> str:
    """Return a log line's text in the form in which the patterns are searched for in it."""
    return elide_middle(text, _MAX_MATCHED_LENGTH).lower().replace("\\", "").replace("\n", " ")


def get_cause(name: str) -> KnownCause:
    """Return the entry with that name."""
    return load_known_lines().causes[name]


def list_causes() -> list[KnownCause]:
    """Return the entries in the order in which they are tried."""
    causes = load_known_lines().causes.values()
    return sorted(causes, key=lambda cause: (cause.is_wrapper, cause.is_symptom))


def _read_file(name: str) -> dict[str, Any]:
    """Return the content of one of this package's YAML files."""
    text = Path(__file__).with_name(f"{name}.yaml").read_bytes()
    return dict(yaml.load(text, FastSafeLoader))  # noqa: S506
