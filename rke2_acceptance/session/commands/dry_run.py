"""Plans: every gate's own test, run on paper, so that what is planned is what is run."""

from __future__ import annotations

import inspect
from contextlib import nullcontext
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, NoReturn, cast

from rke2_acceptance.applylog import anchors
from rke2_acceptance.asking.not_asked import NotAsked
from rke2_acceptance.asking.requests import HostCommand
from rke2_acceptance.compat.renames import RENAMED_FIXTURES
from rke2_acceptance.drills.dry_run import RUN, Paper, PaperLocks, PaperWatch
from rke2_acceptance.drills.placeholders import EPOCH, word
from rke2_acceptance.drills.plan import Asked, PaperAsker
from rke2_acceptance.gates import barrier
from rke2_acceptance.inventory.verdicts import Undecided
from rke2_acceptance.reach.copying import Copy
from rke2_acceptance.session.batch import questions_of, requests_of
from rke2_acceptance.session.changes.health import HEALTH
from rke2_acceptance.session.leftovers import unfinished_drills
from rke2_acceptance.session.leftovers.changed_objects import undo_on_worker
from rke2_acceptance.session.leftovers.objects import namespace_requests
from rke2_acceptance.session.marks import gate_of, key_of, node_of
from rke2_acceptance.session.observers import OBSERVERS, observer
from rke2_acceptance.short_lived.dry_run import PaperTrial
from rke2_acceptance.subjects.argocd.drift_edit import ConfigMap, Edit
from rke2_acceptance.subjects.ceph.csi.volume_life import VolumeLife
from rke2_acceptance.subjects.ceph.csi.volumes import Volumes
from rke2_acceptance.subjects.nodes.identity import asked_first
from rke2_acceptance.subjects.restore.snapshot.memory import Began, Memory
from rke2_acceptance.subjects.restore.snapshot.take import SNAPSHOTS, Snapshot, folder_on_bastion
from rke2_acceptance.subjects.secrets.dry_run import PaperCleanup
from rke2_acceptance.subjects.secrets.own_secret import OwnSecret

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence

    import pytest

    from rke2_acceptance.asking.requests import Request
    from rke2_acceptance.drills.plan import Entry
    from rke2_acceptance.gates import Gate, Phase
    from rke2_acceptance.inventory.cluster import Cluster


@dataclass
class Section:
    """What one gate asks and changes, or what comes before or after the gates.

    Attributes:
        gate: None for what belongs to no gate.
        key: `C.3[rke-cp01]`, or in words what it is.
        batch: what is asked for it at once, together with all that its phase's gates ask first.
        known: what it needs of what was asked for another gate.
        entries: what comes when its turn comes.
        whole: False if what a drill does next depends on the answers.
    """

    gate: Gate | None
    key: str
    batch: list[Request] = field(default_factory=list)
    known: list[Request] = field(default_factory=list)
    entries: list[Entry] = field(default_factory=list)
    whole: bool = True

    @property
    def changes(self) -> list[Asked]:
        """The entries that certainly change something."""
        asked = (entry for entry in self.entries if isinstance(entry, Asked))
        return [entry for entry in asked if entry.change and not entry.only_if]


def sections(cluster: Cluster, items: Sequence[pytest.Item]) -> Iterator[Section]:
    """The plan of these gates, in the order in which they run. Nothing is contacted."""
    return _Drafting(cluster).sections(items)


class _Drafting:
    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._asker = PaperAsker(cluster)
        self._flags = PaperLocks(cluster, self._asker, {"run": RUN})
        self._memory = Memory()
        self._volume = VolumeLife(PaperTrial(cluster, self._asker, "F2.volume"))
        self._swept = False

    def sections(self, items: Sequence[pytest.Item]) -> Iterator[Section]:
        gates = [(gate, item) for item in items if (gate := gate_of(item))]
        batches: dict[str, list[Request]] = {}
        phase: Phase | None = None
        yield from self._anchored()
        for gate, item in gates:
            if gate.phase is not phase:
                phase = gate.phase
                yield self._begun(phase)
                batches |= self._batches([each for each in gates if each[0].phase is phase])
            yield self._section(gate, item, batches[key_of(item)])
        if self._volume.open:
            self._volume.close()
            yield self._taken("what was made for a volume is removed")
        if any(gate.authorized for gate, _ in gates):
            self._flags.unlock()
            yield self._taken("at the end: the lock is released")
        if gates:
            yield self._aftermath()

    def _anchored(self) -> Iterator[Section]:
        """What the bastion of a real cluster is told of the log."""
        if self._cluster.rehearsal:
            return
        bastion, limit = self._cluster.bastion.name, self._cluster.limits.command
        keeping = anchors.append_command(word("anchor"), self._cluster.name)
        self._asker.announce("keep the log's head", keeping)
        self._asker.ask([HostCommand(bastion, keeping, limit)])
        yield self._taken("at the start, after an authorization, and at the end")

    def _taken(self, title: str) -> Section:
        return Section(None, title, entries=self._asker.taken())

    def _aftermath(self) -> Section:
        """What a run asks first of all when an earlier one was killed in a drill."""
        asker = PaperAsker(self._cluster)
        with asker.only_if("a drill of an earlier run was not finished"):
            for node in self._cluster.workers[:1]:
                undo_on_worker(Paper(self._cluster, asker, "W-1"), node, drained=True)
            Edit.of(ConfigMap.on_paper()).take_back(Paper(self._cluster, asker, "G.9"))
            asker.forget()
            unfinished_drills.look(self._cluster, asker, self._cluster.workers[:2])
        with asker.only_if("a dead run of this log left its Secret (0.8)"):
            asker.forget()
            OwnSecret(self._cluster, asker, RUN, asker.log).remove_of(word("leftover"), RUN)
        return Section(None, "before all of it: what is true now", entries=asker.taken())

    def _begun(self, phase: Phase) -> Section:
        """Every phase begins with one batch: the cluster's identity, and what its gates declare.

        The first one from E on also tells what dead runs left.
        """
        self._asker.forget()
        sweeps = [] if self._swept else namespace_requests(phase, self._cluster)
        self._asker.ask([*asked_first(self._cluster), *sweeps])
        begun = Section(None, f"phase {phase.value} begins: which cluster it is", self._requests())
        if needed := barrier(phase):
            self._asker.remark(f"BLOCKED without {', '.join(each.id for each in needed)}")
        if sweeps:
            self._swept = True
            with self._asker.only_if("a dead run of this log left its namespace"):
                PaperTrial(self._cluster, self._asker, "").remove_any("leftover")
            with self._asker.only_if("a dead run of this log claimed a volume"):
                self._asker.ask(Volumes.listed.requests(self._cluster))
        begun.entries = self._asker.taken()
        return begun

    def _batches(self, gates: Sequence[tuple[Gate, pytest.Item]]) -> dict[str, list[Request]]:
        batches = {}
        for gate, item in gates:
            self._asker.ask(requests_of(gate, node_of(item), self._cluster))
            batches[key_of(item)] = self._requests()
        return batches

    def _section(self, gate: Gate, item: pytest.Item, batch: list[Request]) -> Section:
        asks = requests_of(gate, node_of(item), self._cluster)
        known = [each for each in asks if each in self._asker.known and each not in batch]
        if gate.authorized:
            self._flags.forbid_unless_clear()
        whole = self._run(gate, cast("pytest.Function", item)) or not gate.authorized
        # Blanks may have ended the test before it came to each of its questions.
        for question, args in questions_of(gate, node_of(item), self._cluster):
            getattr(question.owner(self._cluster, self._asker), question.name)(*args)
        return Section(gate, key_of(item), batch, known, self._asker.taken(), whole)

    def _requests(self) -> list[Request]:
        asked = (entry for entry in self._asker.taken() if isinstance(entry, Asked))
        return [request for entry in asked for request in entry.requests]

    def _run(self, gate: Gate, item: pytest.Function) -> bool:
        """Run the gate's test on paper; whether it came to its end."""
        test: Callable[..., None] = inspect.unwrap(item.function)
        stage = self._stage(gate)
        wanted = inspect.signature(test).parameters
        if "node" in wanted:
            stage["node"] = node_of(item)
        try:
            test(**{name: stage[RENAMED_FIXTURES.get(name, name)] for name in wanted})
        except Exception:
            # What a test makes of blanks says nothing, neither of the cluster nor of the test.
            return False
        finally:
            stage["trial"].remove()
            stage["own_secret"].remove()
        return True

    def _stage(self, gate: Gate) -> dict[str, Any]:
        """What stands for the fixtures."""
        cluster, asker = self._cluster, self._asker
        began = Began(EPOCH, 0)
        return {
            **{name: observer(name)(cluster, asker) for name in OBSERVERS},
            "cluster": cluster,
            "record": lambda _name, _value: None,
            "wait": self._wait,
            "applied_before": frozenset(),
            "standing": {},
            "statement": NotAsked,
            "defer": _deferred,
            "held": lambda *_gates: [],
            "trial": PaperTrial(cluster, asker, gate.id),
            "volume": self._volume,
            "own_secret": OwnSecret(cluster, asker, RUN, asker.log),
            "cleanup": PaperCleanup(cluster, asker, gate.id),
            "follow": lambda request, _line, **_: asker.refresh([request])[request],
            "drill_context": Paper(cluster, asker, gate.id, HEALTH),
            "watch": PaperWatch(cluster, asker),
            "memory": self._memory,
            "snapshot": self._memory.snapshot or _snapshot(self._cluster),
            "copier": self._copy,
            "restore_began": {node.name: began for node in cluster.control_planes},
        }

    def _wait(
        self,
        observe: Callable[[], Any],
        _until: Callable[[Any], bool],
        *,
        within: float,
        every: float,
        what: str,
        shared: str = "",
    ) -> Any:
        del shared
        with (
            self._asker.only_if("the first answers say no"),
            self._asker.repeating(what, within=within, every=every),
        ):
            asked = len(self._asker.entries)
            seen = observe()
            # A first look that only took what the batch knows is no repetition.
            return observe() if len(self._asker.entries) == asked else seen

    def _copy(self, **what: Any) -> None:
        limits = self._cluster.limits
        copy = Copy(**what, limit=limits.snapshot_copy, command_limit=limits.command)
        for planned in copy.plan():
            if planned.change:
                self._asker.announce("copy the snapshot", planned.request.command)
            only_if = planned.only_if
            with self._asker.only_if(only_if) if only_if else nullcontext():
                self._asker.refresh([planned.request])


def _deferred(_reason: str) -> NoReturn:
    raise Undecided("on paper nothing is deferred")


def _snapshot(cluster: Cluster) -> Snapshot:
    """What P2 would have left."""
    name = word("snapshot")
    blank = cast("Any", NotAsked())
    copy = f"{folder_on_bastion(cluster)}/{name}"
    return Snapshot(name, f"{SNAPSHOTS}/{name}", copy, blank, blank, "", blank)
