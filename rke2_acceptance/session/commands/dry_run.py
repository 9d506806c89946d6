"""Plans: every gate's own test, run on paper, so that what is planned is what is run."""

from __future__ import annotations

import inspect
from contextlib import nullcontext
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, NoReturn, cast

from rke2_acceptance.applylog import anchors
from rke2_acceptance.compat.renames import RENAMED_FIXTURES
from rke2_acceptance.components.argocd.drift_edit import ConfigMap, ConfigMapEdit
from rke2_acceptance.components.ceph.csi.volume_lifecycle import VolumeLifecycle
from rke2_acceptance.components.ceph.csi.volumes import Volumes
from rke2_acceptance.components.nodes.identity import build_identity_requests
from rke2_acceptance.components.restore.snapshot.shared_state import RestoreBaseline, RestoreState
from rke2_acceptance.components.restore.snapshot.take import (
    DEFAULT_SNAPSHOT_DIR,
    Snapshot,
    get_bastion_snapshot_dir,
)
from rke2_acceptance.components.secrets.dry_run import DryRunCredentialCleanup
from rke2_acceptance.components.secrets.probe_secret import ProbeSecret
from rke2_acceptance.drills.dry_run import (
    RUN_PLACEHOLDER,
    DryRunContext,
    DryRunLocks,
    DryRunMonitor,
)
from rke2_acceptance.drills.placeholders import EPOCH_PLACEHOLDER, make_placeholder
from rke2_acceptance.drills.plan import PlannedRequests, PlanningClient
from rke2_acceptance.gates import list_phase_prerequisites
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.not_queried import NotQueried
from rke2_acceptance.queries.requests import HostCommand
from rke2_acceptance.sandbox.dry_run import DryRunSandbox
from rke2_acceptance.session.batch import list_gate_queries, list_gate_requests
from rke2_acceptance.session.changes.health import DRILL_HEALTH_CHECKS
from rke2_acceptance.session.leftovers import unfinished_drills
from rke2_acceptance.session.leftovers.changed_objects import undo_worker_drill
from rke2_acceptance.session.leftovers.objects import list_namespace_requests
from rke2_acceptance.session.marks import get_gate, get_gate_key, get_node
from rke2_acceptance.session.observers import OBSERVERS, get_observer_class
from rke2_acceptance.transport.copy_plan import FileCopy

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence

    import pytest

    from rke2_acceptance.drills.plan import PlanEntry
    from rke2_acceptance.gates import Gate, Phase
    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.queries.requests import Request


@dataclass
class PlanSection:
    """What one gate asks and changes, or what comes before or after the gates.

    Attributes:
        gate: None for what belongs to no gate.
        key: `C.3[rke-cp01]`, or in words what it is.
        batch: what is asked for it at once, together with all that its phase's gates ask first.
        reused: what it needs of what was asked for another gate.
        entries: what comes when its turn comes.
        is_complete: False if what a drill does next depends on the answers.
    """

    gate: Gate | None
    key: str
    batch: list[Request] = field(default_factory=list)
    reused: list[Request] = field(default_factory=list)
    entries: list[PlanEntry] = field(default_factory=list)
    is_complete: bool = True

    @property
    def changes(self) -> list[PlannedRequests]:
        """The entries that certainly change something."""
        asked = (entry for entry in self.entries if isinstance(entry, PlannedRequests))
        return [entry for entry in asked if entry.change and not entry.only_if]


def build_plan_sections(cluster: Cluster, items: Sequence[pytest.Item]) -> Iterator[PlanSection]:
    """The plan of these gates, in the order in which they run. Nothing is contacted."""
    return _PlanBuilder(cluster).build_sections(items)


class _PlanBuilder:
    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._client = PlanningClient(cluster)
        self._locks = DryRunLocks(cluster, self._client, {"run": RUN_PLACEHOLDER})
        self._memory = RestoreState()
        self._volume = VolumeLifecycle(DryRunSandbox(cluster, self._client, "F2.volume"))
        self._namespaces_swept = False

    def build_sections(self, items: Sequence[pytest.Item]) -> Iterator[PlanSection]:
        gates = [(gate, item) for item in items if (gate := get_gate(item))]
        batches: dict[str, list[Request]] = {}
        phase: Phase | None = None
        yield from self._plan_log_anchor()
        for gate, item in gates:
            if gate.phase is not phase:
                phase = gate.phase
                yield self._plan_phase_start(phase)
                batches |= self._plan_batches([each for each in gates if each[0].phase is phase])
            yield self._plan_gate(gate, item, batches[get_gate_key(item)])
        if self._volume.needs_cleanup:
            self._volume.close()
            yield self._flush_section("what was made for a volume is removed")
        if any(gate.needs_authorization for gate, _ in gates):
            self._locks.unlock()
            yield self._flush_section("at the end: the lock is released")
        if gates:
            yield self._plan_leftover_cleanup()

    def _plan_log_anchor(self) -> Iterator[PlanSection]:
        """What the bastion of a real cluster is told of the log."""
        if self._cluster.rehearsal:
            return
        bastion, limit = self._cluster.bastion.name, self._cluster.limits.command
        keeping = anchors.build_append_command(make_placeholder("anchor"), self._cluster.name)
        self._client.announce_change("keep the log's head", keeping)
        self._client.send([HostCommand(bastion, keeping, limit)])
        yield self._flush_section("at the start, after an authorization, and at the end")

    def _flush_section(self, title: str) -> PlanSection:
        return PlanSection(None, title, entries=self._client.pop_entries())

    def _plan_leftover_cleanup(self) -> PlanSection:
        """What a run asks first of all when an earlier one was killed in a drill."""
        client = PlanningClient(self._cluster)
        with client.only_if("a drill of an earlier run was not finished"):
            for node in self._cluster.workers[:1]:
                undo_worker_drill(DryRunContext(self._cluster, client, "W-1"), node, drained=True)
            ConfigMapEdit.from_config_map(ConfigMap.placeholder()).revert(
                DryRunContext(self._cluster, client, "G.9")
            )
            client.clear_cache()
            unfinished_drills.inspect_cluster_after_drill(
                self._cluster, client, self._cluster.workers[:2]
            )
        with client.only_if("a dead run of this log left its Secret (0.8)"):
            client.clear_cache()
            ProbeSecret(self._cluster, client, RUN_PLACEHOLDER, client.log).remove_for_run(
                make_placeholder("leftover"), RUN_PLACEHOLDER
            )
        return PlanSection(None, "before all of it: what is true now", entries=client.pop_entries())

    def _plan_phase_start(self, phase: Phase) -> PlanSection:
        """Every phase begins with one batch: the cluster's identity, and what its gates declare.

        The first one from E on also tells what dead runs left.
        """
        self._client.clear_cache()
        sweeps = [] if self._namespaces_swept else list_namespace_requests(phase, self._cluster)
        self._client.send([*build_identity_requests(self._cluster), *sweeps])
        begun = PlanSection(
            None, f"phase {phase.value} begins: which cluster it is", self._flush_requests()
        )
        if needed := list_phase_prerequisites(phase):
            self._client.add_note(f"BLOCKED without {', '.join(each.id for each in needed)}")
        if sweeps:
            self._namespaces_swept = True
            with self._client.only_if("a dead run of this log left its namespace"):
                DryRunSandbox(self._cluster, self._client, "").remove_placeholder_namespace(
                    "leftover"
                )
            with self._client.only_if("a dead run of this log claimed a volume"):
                self._client.send(Volumes.all_volumes.first_requests(self._cluster))
        begun.entries = self._client.pop_entries()
        return begun

    def _plan_batches(self, gates: Sequence[tuple[Gate, pytest.Item]]) -> dict[str, list[Request]]:
        batches = {}
        for gate, item in gates:
            self._client.send(list_gate_requests(gate, get_node(item), self._cluster))
            batches[get_gate_key(item)] = self._flush_requests()
        return batches

    def _plan_gate(self, gate: Gate, item: pytest.Item, batch: list[Request]) -> PlanSection:
        asks = list_gate_requests(gate, get_node(item), self._cluster)
        known = [
            each for each in asks if each in self._client.cached_requests and each not in batch
        ]
        if gate.needs_authorization:
            self._locks.require_no_latch_or_stop()
        whole = (
            self._dry_run_test(gate, cast("pytest.Function", item)) or not gate.needs_authorization
        )
        # Blanks may have ended the test before it came to each of its questions.
        for question, args in list_gate_queries(gate, get_node(item), self._cluster):
            getattr(question.owner(self._cluster, self._client), question.name)(*args)
        return PlanSection(
            gate, get_gate_key(item), batch, known, self._client.pop_entries(), whole
        )

    def _flush_requests(self) -> list[Request]:
        asked = (
            entry for entry in self._client.pop_entries() if isinstance(entry, PlannedRequests)
        )
        return [request for entry in asked for request in entry.requests]

    def _dry_run_test(self, gate: Gate, item: pytest.Function) -> bool:
        """Run the gate's test on paper; whether it came to its end."""
        test: Callable[..., None] = inspect.unwrap(item.function)
        stage = self._build_fake_fixtures(gate)
        wanted = inspect.signature(test).parameters
        if "node" in wanted:
            stage["node"] = get_node(item)
        try:
            test(**{name: stage[RENAMED_FIXTURES.get(name, name)] for name in wanted})
        except Exception:
            # What a test makes of blanks says nothing, neither of the cluster nor of the test.
            return False
        finally:
            stage["trial"].clean_up()
            stage["own_secret"].remove()
        return True

    def _build_fake_fixtures(self, gate: Gate) -> dict[str, Any]:
        """What stands for the fixtures."""
        cluster, client = self._cluster, self._client
        began = RestoreBaseline(EPOCH_PLACEHOLDER, 0)
        return {
            **{name: get_observer_class(name)(cluster, client) for name in OBSERVERS},
            "cluster": cluster,
            "record": lambda _name, _value: None,
            "wait": self._plan_wait,
            "applied_before": frozenset(),
            "standing": {},
            "statement": NotQueried,
            "defer": _reject_deferral,
            "held": lambda *_gates: [],
            "trial": DryRunSandbox(cluster, client, gate.id),
            "volume": self._volume,
            "own_secret": ProbeSecret(cluster, client, RUN_PLACEHOLDER, client.log),
            "cleanup": DryRunCredentialCleanup(cluster, client, gate.id),
            "follow": lambda request, _line, **_: client.refresh([request])[request],
            "drill_context": DryRunContext(cluster, client, gate.id, DRILL_HEALTH_CHECKS),
            "watch": DryRunMonitor(cluster, client),
            "memory": self._memory,
            "snapshot": self._memory.snapshot or _build_placeholder_snapshot(self._cluster),
            "copier": self._plan_copy,
            "restore_began": {node.name: began for node in cluster.control_planes},
        }

    def _plan_wait(
        self,
        observe: Callable[[], Any],
        _until: Callable[[Any], bool],
        *,
        within: float,
        every: float,
        description: str,
        shared: str = "",
    ) -> Any:
        del shared
        with (
            self._client.only_if("the first answers say no"),
            self._client.polling(description, within=within, every=every),
        ):
            asked = len(self._client.entries)
            seen = observe()
            # A first look that only took what the batch knows is no repetition.
            return observe() if len(self._client.entries) == asked else seen

    def _plan_copy(self, **copy_fields: Any) -> None:
        limits = self._cluster.limits
        copy = FileCopy(**copy_fields, timeout=limits.snapshot_copy, command_timeout=limits.command)
        for planned in copy.list_planned_commands():
            if planned.change:
                self._client.announce_change("copy the snapshot", planned.request.command)
            only_if = planned.only_if
            with self._client.only_if(only_if) if only_if else nullcontext():
                self._client.refresh([planned.request])


def _reject_deferral(_reason: str) -> NoReturn:
    raise InconclusiveError("on paper nothing is deferred")


def _build_placeholder_snapshot(cluster: Cluster) -> Snapshot:
    """What P2 would have left."""
    name = make_placeholder("snapshot")
    blank = cast("Any", NotQueried())
    copy = f"{get_bastion_snapshot_dir(cluster)}/{name}"
    return Snapshot(name, f"{DEFAULT_SNAPSHOT_DIR}/{name}", copy, blank, blank, "", blank)
