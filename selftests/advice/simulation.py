"""Runs the suite's commands in this process, against a cluster that is only a few variables.

The selection of gates, their admission, the verdicts and the log's state are the product's own.
Only the bodies of the tests, the hosts and pytest's collection are simulated.
"""

import json
import logging
import shlex
from contextlib import suppress
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime, timedelta
from functools import cache, partial
from pathlib import Path
from types import SimpleNamespace

import pytest
from pytest_dependency import DependencyManager

from rke2_acceptance.cluster.inventory.loader import load_inventory
from rke2_acceptance.cluster.queries import milestones
from rke2_acceptance.cluster.queries.finding_codes import FindingCode
from rke2_acceptance.cluster.queries.findings import Finding
from rke2_acceptance.common.findings.verdicts import CheckFailedError, InconclusiveError, Verdict
from rke2_acceptance.components.nodes.identity import Identity, _parse_node_summary
from rke2_acceptance.drills.locks import DrillLocks, DrillRefusedError
from rke2_acceptance.drills.recovery import UndoFailedError
from rke2_acceptance.procedures.gates import Phase, build_graph
from rke2_acceptance.procedures.model.procedure import Procedure, TaskGraph
from rke2_acceptance.records.applylog.canonical_json import format_timestamp
from rke2_acceptance.records.applylog.record import LineKind, LogLine
from rke2_acceptance.records.applylog.state.log_state import LoggedCluster, LogState
from rke2_acceptance.session import marks, plugin, startup, state
from rke2_acceptance.session.commands import accept
from rke2_acceptance.session.leftovers import unfinished_drills
from rke2_acceptance.session.order import (
    accepted_gates,
    admission,
    adopting,
    dependencies,
    selection,
)
from rke2_acceptance.session.outcomes import GateAttempt, NotRunError, RunInterruptedError
from rke2_acceptance.session.output import terminal
from rke2_acceptance.session.run import Run
from selftests.project.tree import ROOT
from selftests.records.applylog.log_builder import IDENTITY

START = datetime(2026, 1, 1, tzinfo=UTC)
ALL_WORKERS = 3
OUTAGE_DRILLS = {"C.6", "F6-2", "F6-2R"}
UNREACHABLE = Finding("the bastion is unreachable", code=FindingCode.SSH_UNREACHABLE)


class Killed(BaseException):
    """The run ends at once, and writes nothing more to the log."""


def ignore(*_arguments, **_options):
    """Stand in for a function that only talks to hosts or to the terminal."""
    return []


@cache
def load_cluster(inventory, worker_count):
    """Return the cluster with only its first workers, and its tasks. No host is ever contacted."""
    cluster = load_inventory(ROOT / "inventories" / inventory)
    nodes = (*cluster.control_planes, *cluster.workers[:worker_count])
    cluster = replace(cluster, nodes=nodes)
    return cluster, build_graph(cluster)


@dataclass
class MemoryLedger:
    """A log without a file or hashes. Each line is a second later than the one before it."""

    lines: list = field(default_factory=list)
    log: LogState = field(default_factory=LogState)
    run: str = ""
    folder = Path("unused")
    notes = ()

    @property
    def now(self):
        return START + timedelta(seconds=len(self.lines))

    def begin_run(self):
        self.run = f"run-{len(self.lines)}"
        self.log.excerpt.current_run = self.run

    def read(self):
        return self.log

    def append(self, kind, **fields):
        stored = json.loads(json.dumps(fields))
        at = format_timestamp(self.now)
        self.lines.append(LogLine(len(self.lines) + 1, at, self.run, kind, "", "", stored))
        self.log.add_line(self.lines[-1])


@dataclass
class World:
    """What is really so on the cluster, whatever the suite concludes from its log.

    Attributes:
        identity: None while the servers are wiped.
        proven_drills: The drills that have passed, and that nothing has called into doubt since.
        last_adoption: The arguments of the last command that had `--adopt`.
        adopted_outages: The outage drills that have been adopted since the last restore.
        has_outage_since_restore: Whether C.6 has passed since the last restore.
        restore: The gated restore that is open, as its steps log it.
        has_restored_snapshot: Whether a gated restore has brought a snapshot of this cluster back.
        members: For each server that was replaced or restored, the suffix of its etcd member.
        created: For each server that was replaced, when its Node was created.
        replaced: For each node that a roll has replaced, the line at which the roll ended.
        upgraded: The line at which the last upgrade ended.
        approved: The marks of the rows at the last approval of this cluster, or None.
    """

    inventory: str = "wetopi.yaml"
    worker_count: int = 1
    has_workers: bool = False
    identity: str | None = IDENTITY
    is_reachable: bool = True
    is_frozen: bool = False
    has_latch: bool = False
    lock_holder: str = ""
    has_failed_restore_test: bool = False
    proven_drills: set = field(default_factory=set)
    last_adoption: str = ""
    adopted_outages: set = field(default_factory=set)
    has_outage_since_restore: bool = False
    restore: dict | None = None
    has_restored_snapshot: bool = False
    members: dict = field(default_factory=dict)
    created: dict = field(default_factory=dict)
    replaced: dict = field(default_factory=dict)
    upgraded: int = 0
    approved: dict | None = None
    ledger: MemoryLedger = field(default_factory=MemoryLedger)

    @property
    def cluster(self):
        return load_cluster(self.inventory, self.worker_count)[0]

    @property
    def graph(self):
        return load_cluster(self.inventory, self.worker_count)[1]

    def rename_members(self, servers):
        for server in servers:
            self.members[server.name] = self.members.get(server.name, 0) + 1

    def reset_etcd(self):
        self.rename_members(self.cluster.control_planes)
        self.adopted_outages.clear()
        self.has_outage_since_restore = False

    def restore_etcd(self):
        """Reset etcd outside the runbook's restore test, which puts every drill in doubt."""
        self.reset_etcd()
        self.proven_drills.clear()

    def get_node_summary(self):
        nodes = self.cluster.nodes if self.has_workers else self.cluster.control_planes
        items = [{"kind": "Node", "metadata": self._build_metadata(node.name)} for node in nodes]
        text = json.dumps({"kind": "List", "apiVersion": "v1", "items": items})
        return _parse_node_summary(text, self.cluster)

    def _build_metadata(self, name):
        member = f"{name}-{self.members.get(name, 0)}"
        return {
            "name": name,
            "resourceVersion": str(len(self.ledger.lines)),
            "creationTimestamp": f"{self.created.get(name, START):%Y-%m-%dT%H:%M:%SZ}",
            "annotations": {"etcd.rke2.cattle.io/node-name": member},
        }

    # The methods below stand in for the client, and for the observer of the cluster's identity.

    def cluster_id(self, _node):
        if not self.is_reachable:
            raise InconclusiveError(UNREACHABLE)
        if self.is_frozen:
            raise InconclusiveError("the API does not answer")
        return self.identity

    identify = Identity.identify

    def describe_cluster(self):
        return "several nodes, Cilium", True

    clear_cache = staticmethod(ignore)
    pop_evidence = staticmethod(ignore)
    start_login = staticmethod(ignore)


def _list_flags(locks):
    flags = {"latch": locks.client.has_latch, "lock": locks.client.lock_holder}
    return frozenset(name for name, is_set in flags.items() if is_set)


def _inspect_cluster(cluster, world, _workers, dead_run_ids):
    if not world.is_reachable:
        return [], [UNREACHABLE]
    locks = DrillLocks(cluster, world, {})
    findings = list(unfinished_drills._check_no_lock_or_latch(locks, dead_run_ids))
    is_down = world.is_frozen or not world.identity
    return findings + ["the servers are stopped"] * is_down, []


def disconnect_hosts(monkeypatch):
    """Replace whatever would reach a host, a file or pytest's collection."""
    replacements = {
        "run.Identity": lambda _, world: world,
        "run.prepare_fixtures": ignore,
        "run.prefetch_phase": ignore,
        "run.RunLock.acquire": ignore,
        "run.LogHolder.compare": ignore,
        "run.LogHolder.record": ignore,
        "startup._refuse_outdated_copy": ignore,
        "run.Run.send_log_anchor": ignore,
        "run_state.build_graph": _get_graph,
        "plugin.build_graph": _get_graph,
        "startup.get_suite_version": lambda: "simulated",
        "target.has_log": lambda config: True,
        "target.load_cluster": lambda config: config.world.cluster,
        "target.read_log": lambda config: config.world.ledger.log,
        "target.open_ledger": lambda config: config.world.ledger,
        "target.disable_html_report": ignore,
        "changes.drills.DrillManager._announce": ignore,
        "changes.drills.DrillManager._require_no_open_roll": ignore,
        "checks.collection.register_custom_checks": ignore,
        "own_gates.loading.finish_loading": ignore,
        "leftovers.objects.remove_leftover_secrets": ignore,
        "leftovers.objects.list_namespace_requests": ignore,
        "leftovers.other_runs.describe_local_runs": ignore,
        "leftovers.other_runs.has_guard_of_other_drill": lambda *_, **__: False,
        "leftovers.unfinished_drills.may_be_running": ignore,
        "leftovers.unfinished_drills.inspect_cluster_after_drill": _inspect_cluster,
        "order.adopting.Identity": lambda _, world: world,
        "order.adopting.warn_about_requirements": ignore,
        "order.adopting._has_root_application": ignore,
        "order.admission.find_open_restore": lambda run: run.ledger.read().open_restore,
        "order.admission.explain_unplannable": ignore,
        "order.admission._repeat_gate": lambda gate, item, *_: item.session.repeat(gate, item),
        "order.dependencies.mark_gate": ignore,
        "order.dependencies.note_ignored_marker": ignore,
        "order.selection.build_graph": _get_graph,
        "order.selection._is_requested": lambda *_: True,
    }
    for name, replacement in replacements.items():
        monkeypatch.setattr(f"rke2_acceptance.session.{name}", replacement)
    monkeypatch.setattr(Run, "client", property(lambda run: run.world))
    monkeypatch.setattr(DrillLocks, "list_flags", _list_flags)
    monkeypatch.setattr(DrillLocks, "read_flag", lambda *_: "")
    monkeypatch.setattr(
        DrillLocks, "read_lock_owner", lambda locks: {"run": locks.client.lock_holder}
    )
    monkeypatch.setattr(logging.getLogger("pytest_dependency"), "disabled", True)
    monkeypatch.setattr("sys.argv", ["pytest"])
    _cache_pure_functions(monkeypatch)


def _cache_pure_functions(monkeypatch):
    """Compute only once what depends on nothing but the inventory and the tables of gates."""
    expand = Procedure.expand
    graphs = {}

    def expand_once(procedure, *arguments):
        key = (id(procedure), repr(arguments[::2]), *arguments[1:2])
        if key not in graphs:
            graphs[key] = expand(procedure, *arguments)
        return graphs[key]

    monkeypatch.setattr(Procedure, "expand", expand_once)
    for name in ("list_bypassed_gates", "list_step_gates"):
        monkeypatch.setattr(TaskGraph, name, cache(getattr(TaskGraph, name)))
    monkeypatch.setattr(Phase, "position", property(cache(Phase.position.fget)))
    get_parts = LoggedCluster.parts.fget
    parse_parts = cache(lambda names: get_parts(LoggedCluster(names)))
    parts = property(lambda cluster: parse_parts(cluster.part_names))
    monkeypatch.setattr(LoggedCluster, "parts", parts)


def _get_graph(cluster):
    if cluster is None:
        return build_graph(None)
    inventory = str(cluster.source.relative_to(ROOT / "inventories"))
    return load_cluster(inventory, len(cluster.workers))[1]


class Item:
    """The part of a pytest item that the selection and the admission use."""

    path = None

    def __init__(self, session, gate, node=None):
        self.session = session
        self.config = session.config
        self.name = gate.id
        self.nodeid = gate.id
        self.user_properties = []
        self.stash = {marks.GATE: gate, marks.NODE: node}

    def get_closest_marker(self, name):
        return (name == "destructive" and self.stash[marks.GATE].phase is Phase.F6) or None

    def getparent(self, _kind):
        return self.session


class Session:
    """One command. `outcomes` says what happens to the gates that do not simply pass."""

    isinitpath = staticmethod(ignore)

    def __init__(self, world, command, outcomes=None):
        self.world = world
        self.command = command
        self.outcomes = outcomes or {}
        self.run = None
        self.is_interrupted = False
        self.repeated_drills = []
        option = command.options
        vars(option).update(markexpr=option.marker, keyword="", collectonly=False, htmlpath=None)
        self.config = SimpleNamespace(
            world=world,
            option=option,
            getoption=lambda name, *_: vars(option).get(name.lstrip("-").replace("-", "_")),
            invocation_params=SimpleNamespace(args=command.arguments),
            hook=SimpleNamespace(rke2_phase_starting=ignore, pytest_deselected=ignore),
            stash={
                state.CLUSTER: world.cluster,
                state.SUITE_ACTIVE: True,
                terminal.SCREEN: SimpleNamespace(print_new_notes=ignore),
            },
        )

    def __str__(self):
        return shlex.join(self.command.arguments)

    def execute(self):
        """Run the command, or raise `pytest.UsageError` if the suite refuses it."""
        option = self.config.option
        self.world.ledger.begin_run()
        if option.clear_latch or option.release_lock:
            self._unlock()
            return
        failures = accept._find_failures(self.config) if option.rke2_accept else []
        self._collect()
        self.run = startup.start_run(self.config, self.items, None)
        self.run.world = self.world
        for record, reason in failures:
            accept._accept(self.run, record, reason)
        with suppress(Killed):
            for item, following in zip(self.items, [*self.items[1:], None], strict=False):
                admission.repeat_before_drill(item, self.run)
                self._run_test(item)
                if self.is_interrupted:
                    break
                admission.repeat_after_phase(item, following, self.run)
            if self.world.lock_holder == self.world.ledger.run:
                self.world.lock_holder = ""
            verdicts = self.run.verdicts.values()
            self.run.close_log(int(not all(verdict.satisfies_dependents for verdict in verdicts)))

    def repeat(self, gate, current):
        item = Item(self, gate)
        item.stash[admission.REPEAT_PHASE] = marks.get_gate(current).phase
        self._run_test(item)

    def _unlock(self):
        world = self.world
        if self.config.option.release_lock:
            world.lock_holder = ""
            world.ledger.append(LineKind.LATCH, state="lock released")
        if self.config.option.clear_latch:
            world.has_latch &= world.is_frozen
            outcome = "kept" if world.is_frozen else "cleared"
            world.ledger.append(LineKind.LATCH, state=outcome, whole=not world.is_frozen)

    def _collect(self):
        config = self.config
        cluster = self.world.cluster
        selected = {gate.id for gate in self.command.gates}
        if config.option.adopt:
            self.world.last_adoption = str(self)
            adopting.select_adopted_gates(config)
            selected = set(config.option.gate)
        if config.option.with_prerequisites:
            config.stash[selection.REQUESTED_PATHS] = []
        collected = [
            Item(self, task.gate, task.node and cluster.node(task.node))
            for task in self.world.graph.tasks
        ]
        config.stash[state.COLLECTED_ITEMS] = collected
        self.items = [item for item in collected if item.name in selected]
        plugin.pytest_collection_finish(self)

    def _run_test(self, item):
        run = self.run
        key = marks.get_gate_key(item)
        attempt = GateAttempt(marks.get_gate(item), marks.get_node(item), key, run.ledger.now)
        run.current = attempt
        try:
            admission.admit_gate(item, run, attempt)
            if not attempt.attested:
                self._run_body(attempt)
            attempt.call_completed = True
        except pytest.skip.Exception:
            return  # The drill is not due.
        except NotRunError as error:
            attempt.not_run = error
        except DrillRefusedError as error:
            attempt.not_run = NotRunError(Verdict.BLOCKED, str(error))
        except RunInterruptedError as error:
            self.is_interrupted = attempt.interrupted = True
            attempt.record_error("call", error)
        except (CheckFailedError, InconclusiveError, UndoFailedError) as error:
            attempt.record_error("call", error)
            attempt.acceptance = accepted_gates.find_lasting_acceptance(run, attempt)
        record = run.finish_gate(attempt)
        if record.adopted and record.gate in OUTAGE_DRILLS - self.world.adopted_outages:
            # Only a later C.6 proves an outage that was adopted. Correcting that changes nothing.
            self.world.adopted_outages.add(record.gate)
            self.world.proven_drills.discard("C.6")
        results = DependencyManager.getManager(item, "session").results
        results[key] = dependencies._build_result(passed=attempt.call_completed)
        if isinstance(attempt.errors.get("call"), UndoFailedError):
            run.record_failed_undo(record, attempt.errors["call"])

    def _run_body(self, attempt):
        gate = attempt.gate
        world = self.world
        outcome = self.outcomes.get(gate.id)
        if gate.needs_authorization:
            self._assert_is_allowed(gate)
        world.has_failed_restore_test |= bool(outcome) and gate.phase is Phase.F6
        if gate.drill:
            self._run_drill(gate, outcome)
        elif not world.is_reachable:
            raise InconclusiveError(UNREACHABLE)
        elif outcome == "is interrupted":
            raise RunInterruptedError("interrupted by SIGINT")
        elif outcome == "is inconclusive" or (world.is_frozen and gate.about_cluster):
            raise InconclusiveError("a host does not answer")
        elif gate.deferrable and not (outcome or world.identity):
            raise NotRunError(Verdict.DEFERRED, "there is no cluster yet")
        elif outcome or (gate.about_cluster and not world.identity):
            raise CheckFailedError("a fault was found")
        elif gate.attested and not gate.needs_authorization:
            self.run.require_statement()
        # The runbook joins the workers just before their gates.
        world.has_workers |= gate.phase is Phase.D

    def _assert_is_allowed(self, gate):
        """Assert the runbook's conditions for a drill, from what is really so on the cluster."""
        world = self.world
        assert not world.is_frozen, f"{gate.id} was admitted during a FREEZE"
        assert world.is_reachable, f"{gate.id} was admitted on an unreachable cluster"
        assert world.identity, f"{gate.id} was admitted on a wiped cluster"
        assert not world.restore, f"{gate.id} was admitted during a restore"
        assert not world.has_latch, f"{gate.id} was admitted despite the latch"
        assert self.config.option.authorize, f"{gate.id} was admitted without authorization"
        if gate.phase is Phase.F6:
            assert not world.has_workers, f"{gate.id} was admitted on a cluster with workers"
        if gate.id == "F6-3":
            verdicts = [self.run.verdicts.get(key) for key in ("P1", "P2", "P3", "P4")]
            assert set(verdicts) <= {Verdict.PASS, Verdict.ATTESTED}, "F6-3 was not prepared"

    def _run_drill(self, gate, outcome):
        """Log the milestones that the drill engine logs, as far as the outcome lets it get."""
        world = self.world
        log_step = partial(self.run.log_step, gate=gate.id)
        log_step(milestones.LOCKING, state="sending")
        if world.lock_holder not in {"", world.ledger.run}:
            raise DrillRefusedError("another run holds the lock")
        world.lock_holder = world.ledger.run
        log_step(milestones.LOCKING, state="done")
        if outcome == "meets an obstacle":
            raise DrillRefusedError("the node would not return")
        if outcome in {"is cancelled", "is refused"} and gate.phase is Phase.F6:
            world.proven_drills.discard(gate.id)
        if outcome == "is refused" and gate.id == "G.9":
            # No read-only gate checks what has kept this drill from starting.
            world.proven_drills.discard(gate.id)
        if outcome == "is cancelled":
            raise RunInterruptedError("interrupted by SIGINT before the fault")
        if outcome == "is refused":
            log_step(milestones.HEALTH_BEFORE, state="failed")
            raise CheckFailedError("the cluster is unhealthy before the drill")
        self._cause_fault(gate, outcome)

    def _cause_fault(self, gate, outcome):
        world = self.world
        log_step = partial(self.run.log_step, gate=gate.id)
        if gate.id in world.proven_drills:
            self.repeated_drills.append(gate.id)
        world.proven_drills.discard(gate.id)
        if gate.id == "F6-3":
            log_step(milestones.RESET, state="sending", stales=True)
            world.reset_etcd()
            world.proven_drills.discard("F6-2R")
            world.is_frozen = bool(outcome)
        else:
            log_step("cause the fault", state="sending")
        if outcome == "is killed":
            raise Killed
        world.has_latch = world.is_frozen or outcome == "is not undone"
        if world.is_frozen:
            raise CheckFailedError("the servers did not return after the reset")
        if world.has_latch:
            raise UndoFailedError("the node did not return", confirmed=True, original_error=None)
        log_step(milestones.RESTORED if gate.id == "F6-3" else milestones.RECOVERED, state="done")
        if outcome == "is interrupted":
            raise RunInterruptedError("interrupted by SIGINT during the fault")
        if outcome:
            raise CheckFailedError("the API was unavailable")
        self.run.record_fact("etcd member stopped", gate.id == "C.6")
        world.proven_drills.add(gate.id)
        world.has_outage_since_restore |= gate.id == "C.6"
