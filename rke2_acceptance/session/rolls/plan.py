"""`--plan` for a command of a roll: its requests and changes, without contacting any host."""

from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime

lazy import pytest

from rke2_acceptance.cluster.queries.context import collect_findings
from rke2_acceptance.cluster.queries.kube.nodes import Nodes
from rke2_acceptance.cluster.queries.kube.pods import Pods
from rke2_acceptance.cluster.queries.ownership import NETWORK_CHECK
from rke2_acceptance.cluster.queries.prefetch import list_first_requests, sample_once
from rke2_acceptance.cluster.queries.query import run_query
from rke2_acceptance.components.etcd.members import EtcdMembers
from rke2_acceptance.components.nodes.path_lookup import list_path_lookups
from rke2_acceptance.drills.dry_run import RUN_PLACEHOLDER, DryRunLocks
from rke2_acceptance.drills.placeholders import make_placeholder
from rke2_acceptance.drills.plan import PlanningClient, PlanNote
from rke2_acceptance.drills.sandbox.dry_run import DryRunSandbox
from rke2_acceptance.operations.health.registry import list_speculative_checks
from rke2_acceptance.operations.network.plan import plan_network_test
from rke2_acceptance.operations.roll_checks.context import RollContext
from rke2_acceptance.operations.roll_checks.encryption_key import find_rotated_server
from rke2_acceptance.operations.roll_checks.maintenance import adapt_cluster
from rke2_acceptance.operations.roll_checks.target import describe_versions
from rke2_acceptance.operations.roll_checks.withdrawal import plan_withdrawal
from rke2_acceptance.procedures.rolls.events import EventType, RollEvent, RollKind, RollSetting
from rke2_acceptance.procedures.rolls.store import RollStore
from rke2_acceptance.session.commands import plan
from rke2_acceptance.session.commands.dry_run import PlanSection, plan_log_anchor
from rke2_acceptance.session.rolls import optional_gates, procedure, readiness, steps
from rke2_acceptance.session.rolls.opening import draft_roll
from rke2_acceptance.session.state import CLUSTER, ROLL_REQUEST
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
lazy from rke2_acceptance.cluster.queries.context import Check
lazy from rke2_acceptance.cluster.queries.findings import Finding, Findings
lazy from rke2_acceptance.drills.plan import PlanEntry
lazy from rke2_acceptance.procedures.model.repeatable import DeclaredGate, RepeatableStep
lazy from rke2_acceptance.procedures.rolls.state import Roll
lazy from rke2_acceptance.session.rolls.request import RollRequest
lazy from rke2_acceptance.session.rolls.watch import plan_watch


def format_plan(config: pytest.Config) -> Iterator[str]:
    """Yield the lines of the plan of the selected command."""
    cluster, request = config.stash[CLUSTER], config.stash[ROLL_REQUEST]
    planner = _Planner(cluster, request, is_authorized=bool(config.option.authorize))
    sections = list(planner.build_sections())
    yield f"cluster: {cluster.name}, plan of `{request.command} {request.action}`"
    yield from plan.LEGEND
    for section in sections:
        yield ""
        yield from plan.format_section(cluster, section)
    yield ""
    yield plan.format_total(sections)


@dataclass(frozen=True, slots=True, kw_only=True)
class _PlanningContext(RollContext):
    """A context that records the requests of a gate's checks, and lets every check pass.

    Attributes:
        errors: What kept checks from starting, such as the lack of the real roll's baseline.
    """

    errors: list[Exception] = field(default_factory=list)

    def evaluate(self, *parts: Check | Iterable[str], refresh: bool = False) -> Findings:  # noqa: ARG002
        """Record the requests of each check."""
        for part in parts:
            try:
                run_query(self.client, collect_findings(self.start(part)))
            except Exception as error:
                self.errors.append(error)
        return ()

    def check_health(
        self,
        *check_ids: str,
        node: Node | None = None,
        hosts: Collection[str] | None = None,
        excuse_roll: bool = False,  # noqa: ARG002
        after_change: bool = False,  # noqa: ARG002
    ) -> list[Finding]:
        """Record the first requests of the health checks."""
        hosts = [node.name] if node else hosts
        self.client.send(
            list_first_requests(list_speculative_checks(self.cluster, check_ids, hosts))
        )
        return []


def _add_lookups(cluster: Cluster, entry: PlanEntry) -> PlanEntry:
    """Return a gate's entry with the requests that find the paths in its commands."""
    if isinstance(entry, PlanNote):
        return entry
    requests = tuple(dict.fromkeys([*list_path_lookups(cluster, entry.requests), *entry.requests]))
    return replace(entry, requests=requests)


def _plan_session_work(client: PlanningClient, roll: RollContext) -> None:
    """Add to the plan what these gates leave to the session, which a dry run does not have."""
    step, _, name = roll.check.partition(".")
    sandbox = DryRunSandbox(roll.cluster, client, NETWORK_CHECK)
    if name in optional_gates.OPTIONAL_SETTINGS and step != "before":
        client.add_note(f"only if `before` has turned on --{name}")
    if name == RollSetting.CHECKS:
        client.add_note("a plan does not run custom checks, so their requests are not listed")
    elif name == RollSetting.NETWORK:
        client.add_note("the test is repeated with new pods until it passes or times out")
        plan_network_test(sandbox, [roll.node.name] if roll.current_node else [])
    elif name == "test-pods":
        with client.only_if("a network test has left its namespace"):
            roll.query(Pods).bound_to.refresh(roll.node)
            sandbox.remove_placeholder_namespace("leftover")


class _Planner:
    """Dry-runs the checks of a command's gates, and the reads and writes around them."""

    def __init__(self, cluster: Cluster, request: RollRequest, *, is_authorized: bool) -> None:
        self.cluster, self.request, self.is_authorized = cluster, request, is_authorized
        self.client = PlanningClient(cluster)
        self.store = RollStore(cluster, self.client)
        # Only the open roll knows its kind, so without one the plan has the gates of every kind.
        kinds = [kind for kind in RollKind if kind.command == request.command]
        self.rolls = [
            self._imagine_roll(kind) for kind in ([request.kind] if request.kind else kinds)
        ]

    def build_sections(self) -> Iterator[PlanSection]:
        """Yield the sections of the command in running order."""
        action = self.request.action
        self.store.read()
        yield self._flush("read the state of the roll")
        if action == "status":
            Nodes(self.cluster, self.client).via_api()
            yield self._flush("list the versions that the nodes run")
            return
        if action == "abandon":
            yield self._plan_event("close the roll")
            self.client.announce_change("set the files aside", self.store.directory)
            self.store.set_aside(self.store.host)
            yield self._flush("instead, if the state of the roll is damaged")
            plan_withdrawal(self.cluster, self.client, ["<node>"])
            Nodes(self.cluster, self.client).via_api.refresh()
            yield self._flush("remove the roll's labels, and list cordoned nodes and versions")
        elif action != "node" or self.request.skips:
            yield from self._plan_node_changes()
        if action == "watch":
            plan_watch(self.cluster, self.client, self.rolls[0], authorized=self.is_authorized)
            yield self._flush("follow the roll")
        names = list(self.rolls[0].nodes) if action == "watch" else list(self.rolls[0].nodes)[:1]
        step_name = "before" if action == "check" else action
        for step, node in procedure.ROLL.list_runs(list(map(self.cluster.node, names))):
            if step.name == step_name or (action == "watch" and step is not procedure.before):
                yield from self._plan_step(step, node)
        if plan_log_anchor(self.cluster, self.client):
            yield self._flush("at the end")

    def _plan_node_changes(self) -> Iterator[PlanSection]:
        """Yield the sections that find and record the nodes which are skipped or added."""
        Nodes(self.cluster, self.client).via_api.refresh()
        yield self._flush("look for nodes that run Windows, have joined or have left")
        if self.request.skips:
            for server in self.cluster.etcd_nodes[:1]:
                EtcdMembers(self.cluster, self.client).seen_by.refresh(server)
            if self.request.action == "check":
                yield self._flush("check that the skipped nodes can be spared")
                return
            plan_withdrawal(self.cluster, self.client, list(self.request.skips))
            yield self._flush("check that the skipped nodes can be spared, and withdraw them")
            yield self._plan_event("record the skipped nodes", opens=False)

    def _imagine_roll(self, kind: RollKind) -> Roll:
        """Return a roll as this command would find it, with placeholders for what it keeps."""
        roll = replace(draft_roll(self.request, self.cluster, kind), id=make_placeholder("roll"))
        if self.request.action in {"check", "before"}:
            if self.request.action == "before":
                roll.settings |= optional_gates.choose_settings(self.request, self.cluster, roll)
            return roll
        roll.settings |= dict.fromkeys(optional_gates.OPTIONAL_SETTINGS, True)
        opened = RollEvent(EventType.OPENED, roll.id, datetime.now(UTC), "", RUN_PLACEHOLDER)
        target = make_placeholder("target") if kind is RollKind.UPGRADE else None
        return replace(roll, target=target, drains=True, events=[opened])

    def _plan_step(self, step: RepeatableStep, node: Node | None) -> Iterator[PlanSection]:
        """Yield the sections of one step: its preparation, its gates, and its record."""
        client, first, name = self.client, self.rolls[0], node.name if node else None
        client.clear_cache()
        if step is procedure.next_node and not self.request.node and self.request.action == "next":
            client.add_note(f"the roll decides which node is next; this is the plan for {name}")
            for roll in self.rolls:
                find_rotated_server(self.cluster, client, roll)
        if step is not procedure.node:
            DryRunLocks(self.cluster, client, {}).list_flags()
        if step in {procedure.next_node, procedure.after}:
            baseline = replace(first, baseline_sha256=make_placeholder("digest"))
            run_query(client, self.store.read_baseline_query(baseline))
        run_query(client, steps.build_first_query(self.cluster, client, first, name))
        is_check = self.request.action == "check"
        prefix = "check" if is_check else step.name
        yield self._flush(f"{prefix}.state  check the roll's state and identify the cluster")
        if is_check:
            context = RollContext(self.cluster, client, "check.versions", state=first)
            run_query(client, describe_versions(context))
            entries = [_add_lookups(self.cluster, entry) for entry in client.pop_entries()]
            yield PlanSection(None, "check.versions  read the running versions", entries=entries)
        planned: set[str] = set()
        for roll in self.rolls:
            cluster = adapt_cluster(
                self.cluster, roll.kind, [name] if name else list(roll.nodes)[:1]
            )
            if is_check:
                expanded = readiness.list_tasks(roll, cluster)
            else:
                expanded = step.expand(roll, cluster, node)
            for task, declared in expanded.tasks:
                if task.key not in planned:
                    planned.add(task.key)
                    is_complete = self._dry_run(declared, cluster, roll, node)
                    entries = [_add_lookups(cluster, entry) for entry in client.pop_entries()]
                    yield PlanSection(task.gate, task.key, entries=entries, is_complete=is_complete)
            for gate_id in sorted(expanded.left_out.keys() - planned):
                planned.add(gate_id)
                yield PlanSection(None, f"left out: {gate_id}: {expanded.left_out[gate_id]}")
        if not is_check:
            yield self._plan_event(f"record the decision of `{step.name}`")

    def _dry_run(
        self, declared: DeclaredGate, cluster: Cluster, roll: Roll, node: Node | None
    ) -> bool:
        """Record the requests of a gate's checks, and return whether all of them could start."""
        client = self.client
        context = _PlanningContext(
            cluster,
            client,
            declared.gate.id,
            wait=sample_once,
            state=roll,
            current_node=node,
            options=self.request.options,
        )
        # Besides running its checks, a test may use results, which a plan does not have.
        with suppress(Exception):
            declared.test(context)
        _plan_session_work(client, context)
        is_complete = not context.errors
        if not client.entries and is_complete:
            client.add_note("it needs no request besides those above")
        if len(self.rolls) > 1 and declared.kinds:
            kinds = [other.kind for other in self.rolls if declared.is_part_of(other.kind)]
            client.add_note(f"only for {', '.join(kinds)}")
        return is_complete

    def _plan_event(self, title: str, *, opens: bool = True) -> PlanSection:
        """Return the section that stores an event of the roll beside the lock."""
        writes = self.store.list_planned_writes(opens=opens and self.request.action == "before")
        for description, request in writes.items():
            self.client.announce_change(description, request.command)
            self.client.refresh([request])
        return self._flush(title)

    def _flush(self, title: str) -> PlanSection:
        """Return a section with the requests that were recorded since the last one."""
        return PlanSection(None, title, entries=self.client.pop_entries())
