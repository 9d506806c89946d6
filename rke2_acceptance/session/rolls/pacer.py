"""Releases the nodes of a roll to system-upgrade-controller, for `watch --authorize`.

A node gets the release label only while it is reserved, and keeps it for as long as the controller
can still change it. The roll's state, the label and the controller's Job show how far a node has
come, so a new run continues a killed one.
"""

from collections.abc import Callable, Collection, Container
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Final

from rke2_acceptance.cluster.queries.findings import (
    Finding,
    Findings,
    Hint,
    PermanentFinding,
    require_no_findings,
    split_into_findings,
)
from rke2_acceptance.cluster.queries.kube.nodes import Nodes
from rke2_acceptance.cluster.queries.prefetch import RefreshingClient
from rke2_acceptance.cluster.queries.query import run_query
from rke2_acceptance.common.findings.verdicts import CheckFailedError, InconclusiveError, Verdict
from rke2_acceptance.drills.locks import DrillLocks
from rke2_acceptance.operations.roll_checks import plans, upgrade_jobs
from rke2_acceptance.operations.roll_checks.job_follower import JobFollower
from rke2_acceptance.operations.roll_checks.pacing import lock_for_roll
from rke2_acceptance.operations.roll_checks.watch import list_remaining
from rke2_acceptance.operations.roll_checks.withdrawal import Withdrawal, plan_withdrawal
from rke2_acceptance.procedures.rolls import rules
from rke2_acceptance.procedures.rolls.events import EventType
from rke2_acceptance.procedures.rolls.state import RELEASE_LABEL, NodeStatus
from rke2_acceptance.session.rolls import steps
from rke2_acceptance.session.rolls.batches import find_fitting_agent
from rke2_acceptance.session.rolls.procedure import STATE_TITLE
from rke2_acceptance.session.rolls.release_authority import PausedError, ReleaseAuthority
from rke2_acceptance.session.state import SIGNAL_HANDLER
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.cluster.queries.query import Query
lazy from rke2_acceptance.drills.plan import PlanningClient
lazy from rke2_acceptance.operations.roll_checks.context import RollCheck, RollContext
lazy from rke2_acceptance.operations.roll_checks.upgrade_jobs import ControllerState
lazy from rke2_acceptance.procedures.rolls.state import Roll
lazy from rke2_acceptance.session.rolls.runner import RollRunner

_RELEASE_CHECKS: Final[tuple[RollCheck, ...]] = (
    plans.check_one_plan_upgrades_node,
    plans.check_no_other_node_can_start,
    upgrade_jobs.check_no_other_release,
    upgrade_jobs.check_controller_can_start_job,
)


def plan_pacing(cluster: Cluster, client: PlanningClient, roll: Roll) -> None:
    """Add the lock and the changes of each node to the plan."""
    locks = DrillLocks(cluster, client, {"run": "<run>"})
    client.announce_change("take the lock", cluster.admin_host)
    locks.lock()
    for name in roll.nodes:
        client.announce_change(f"set the release label on {name}", f"PATCH /api/v1/nodes/{name}")
        plans.Plans(cluster, client).set_label.refresh(name, roll.id)
    plan_withdrawal(cluster, client, roll.nodes)
    client.add_note("system-upgrade-controller restarts RKE2 on each labelled node", outage=True)
    client.announce_change("release the lock", cluster.admin_host)
    locks.force_unlock()


@dataclass
class _Release:
    """A node that has the label.

    Attributes:
        final: The finding that has ended the wait for its Job.
        hold: Why the node was withdrawn before its Job began, if nothing is wrong with that Job.
    """

    follower: JobFollower = field(default_factory=JobFollower)
    final: Finding | None = None
    hold: CheckFailedError | None = None


class Pacer:
    """Takes nodes through `next`, the controller's Job and `node`.

    `record_violations` looks at the nodes, and adds an event to the roll if a rule was broken.
    """

    def __init__(self, runner: RollRunner, record_violations: Callable[[Roll], None]) -> None:
        run = runner.run
        self._runner = runner
        self._run = run
        self._limits = run.cluster.limits
        self._record_violations = record_violations
        self._roll_id = runner.roll.id
        self._releases: dict[str, _Release] = {}
        self._awaited: str | None = None
        self._authority = ReleaseAuthority(runner)

    def start(self) -> bool:
        """Announce the changes, take the lock, and finish what a killed run left undone."""

        def prepare() -> None:
            run = self._run
            roll = self._runner.roll
            if roll.target is None:
                hint = Hint(self._runner.request.format_command("watch"))
                raise CheckFailedError(Finding("only an upgrade can be paced", hint=hint))
            self._authority.announce()
            run.add_note(lock_for_roll(run.drills.locks, roll.id, run.ledger.folder))
            state = self._read_state()
            finished = self._list_released(state) - set(list_remaining(roll))
            unlabelled = (state.jobs.keys() - state.released.keys()) & roll.nodes.keys()
            withdraw = partial(self._withdraw, finished | unlabelled)
            self._retry(withdraw, "what an earlier run left behind is removed")

        return self._runner.run_check("watch.lock", "No other run paces this cluster", "", prepare)

    def upgrade_batch(self, at_target: Container[str]) -> bool:
        """Upgrade the next server or the next agents, and return whether all of them have passed.

        A batch ends before the next one starts. The controller ignores a Plan's window for as long
        as one of its Jobs runs, so overlapping batches would never stop at the window's end.

        Args:
            at_target: The nodes that already run the target version.
        """
        try:
            state = self._read_state()
            batch = [
                name
                for name in rules.list_nodes_in_transition(self._runner.roll)
                if self._is_under_way(state, name)
            ]
            self._releases = {name: _Release() for name in batch}
            has_started = True
            if not batch:
                has_started = self._reserve_batch(batch, state, at_target) and all(
                    self._release(name) for name in batch if name not in at_target
                )
            # After a failure, the nodes that have been released are still followed to their end.
            results = [
                self._finish(name) for name in batch if has_started or name in self._releases
            ]
            return has_started and all(results)
        finally:
            self._withdraw_unfinished()

    def observe_batch(self) -> None:
        """Look at the Jobs of the other released nodes, while a gate waits for one node."""
        context = self._runner.create_context(self._runner.roll, None)
        client = RefreshingClient(context.client)
        for name in sorted(self._releases.keys() - {self._awaited, *context.state.skipped}):
            node_context = replace(context, client=client, current_node=context.cluster.node(name))
            with suppress(InconclusiveError):
                run_query(client, self._check_job(node_context))

    def _is_under_way(self, state: ControllerState, name: str) -> bool:
        """Return whether an earlier run has released the node, and the controller has acted."""
        if name not in self._list_released(state):
            return False
        node = state.released[name]
        return any(
            plan.is_done_with(node) or state.get_jobs(name).find_current_job(plan)
            for plan in state.plans
            if plan.selects(node)
        )

    def _reserve_batch(
        self, batch: list[str], state: ControllerState, at_target: Container[str]
    ) -> bool:
        """Add as many nodes to the batch as may go together, and return False after a failure."""
        runner = self._runner
        size = rules.get_batch_size(runner.roll, self._run.cluster)
        candidates = [
            *runner.roll.reserved_nodes,
            *runner.roll.list_nodes(NodeStatus.FAILED),
            *runner.roll.list_nodes(NodeStatus.PENDING),
        ]
        name: str | None = candidates[0]
        # An agent that is deferred has cost a whole step, so the attempts are limited.
        for _ in range(2 * size):
            if name is None:
                break
            candidates.remove(name)
            outcome = self._reserve(name, is_at_target=name in at_target)
            if outcome is steps.Outcome.PASSED:
                batch.append(name)
            elif outcome is not steps.Outcome.DEFERRED:
                return False
            elif not batch:
                # Nothing is running that could make room, so `next` has to say what is wrong.
                finding = Finding(f"{name} cannot go beside the other reserved nodes")
                runner.report_error("watch.state", STATE_TITLE, CheckFailedError(finding), name)
                return False
            name = self._choose_mate(batch, candidates, state) if len(batch) < size else None
        return True

    def _reserve(self, name: str, *, is_at_target: bool) -> steps.Outcome:
        """Run `next` for the node. One that runs the target does not need the controller."""
        if is_at_target and self._runner.roll.nodes[name].status is not NodeStatus.PENDING:
            return steps.Outcome.PASSED
        if not is_at_target and not self._prepare_release(name):
            return steps.Outcome.REFUSED
        return steps.run_next(self._runner, name, resume=True).outcome

    def _choose_mate(
        self, batch: list[str], candidates: list[str], state: ControllerState
    ) -> str | None:
        """Return an agent that may go together with those of the batch, or None."""
        roll = self._runner.roll
        cluster = self._run.cluster
        allowed = [
            name for name in candidates if not rules.list_blocking_nodes(roll, name, cluster)
        ]
        if not allowed:
            return None
        nodes = self._retry(Nodes(cluster, self._run.client).via_api, "the API lists the nodes")
        # A node beyond its Plan's concurrency would start later, when no gate has checked it.
        for plan in state.plans:
            selected = {node.name for node in nodes.nodes if plan.selects(node, self._roll_id)}
            is_full = len(selected.intersection(batch)) >= plan.spec.concurrency
            if is_full and selected.intersection(allowed):
                self._run.add_note(
                    f"Plan {plan} has concurrency {plan.spec.concurrency}, so fewer agents go "
                    f"together than --parallel={roll.parallel} allows"
                )
                allowed = [name for name in allowed if name not in selected]
        if not allowed or roll.nodes[allowed[0]].status is not NodeStatus.PENDING:
            return next(iter(allowed), None)
        name, obstacle = find_fitting_agent(self._runner, allowed)
        if obstacle:
            self._run.add_note(f"no further agent goes with {batch[0]}: {obstacle.headline}")
        return name

    def _prepare_release(self, name: str) -> bool:
        """Return whether this run may release the node, and the controller would upgrade it."""

        def check_plans() -> None:
            # An earlier attempt may have left a label without a Job, or a Plan's status outdated.
            self._retry(partial(self._withdraw, [name]), f"no earlier release of {name} is left")
            self._create_context(name).require_eventually(
                *_RELEASE_CHECKS,
                description="the controller has picked up the Plans",
                within=self._limits.roll_recovery,
            )

        return self._check(
            "authorized", "This run may release a node", self._authority.require_may_release, name
        ) and self._check("plans", "One Plan upgrades it to the target", check_plans, name)

    def _release(self, name: str) -> bool:
        """Label a node that this run has reserved, and return whether that worked."""

        def release() -> None:
            # The gates of `next` can take minutes, in which any of this may have changed.
            require_no_findings(self._create_context(name).evaluate(*_RELEASE_CHECKS))
            self._authority.require_may_release()
            self._record_violations(self._runner.roll)
            self._authority.require_reserved(name)
            self._authority.log_release(name)
            self._runner.require_running()
            # The label may be set even if the response is lost. The request is never repeated,
            # because the checks before it would be outdated.
            self._releases[name] = _Release()
            self._create_withdrawal().set_label(name, self._roll_id)
            # `abandon` may have looked for labels just before this one was set.
            self._authority.require_reserved(name)

        if self._check("release", "The node is released to the controller", release, name):
            return True
        if name in self._releases:
            self._end_release(name, has_passed=False)
        return False

    def _finish(self, name: str) -> bool:
        """Wait for the node's Job, run its gates, withdraw it, and return whether it has passed."""
        self._awaited = name
        if name in self._runner.roll.skipped:
            # The run that has skipped it has also withdrawn it.
            self._releases.pop(name, None)
            return True
        if name not in self._releases:
            return bool(steps.run_node(self._runner, name))
        has_passed = self._wait_for_job(name) and bool(steps.run_node(self._runner, name))
        # After a failure too, so that repairing the cause does not start the node without `next`.
        return self._end_release(name, has_passed=has_passed) and has_passed

    def _wait_for_job(self, name: str) -> bool:
        """Wait for the controller, and record the node as failed if its Job does not finish."""
        release = self._releases[name]

        def wait() -> None:
            try:
                self._create_context(name).require_eventually(
                    self._check_job,
                    description=f"system-upgrade-controller has finished {name}",
                    within=self._limits.roll_node,
                )
            except (CheckFailedError, InconclusiveError) as error:
                if release.hold:
                    raise release.hold from None
                # Without a Job, nothing has touched the node, and it only stays reserved.
                if release.follower.has_seen_job or isinstance(error, InconclusiveError):
                    self._record_failure(name, split_into_findings(str(error))[0])
                raise

        return self._check("job", "The controller's job has succeeded", wait, name)

    def _record_failure(self, name: str, finding: Finding) -> None:
        """Record the node as failed, with the cause, which the cluster may soon have forgotten."""
        reason = "; ".join([finding.observed, *finding.details])
        with suppress(CheckFailedError, InconclusiveError):
            self._runner.record(EventType.NODE_FAILED, name, reason=reason)

    def _check_job(self, roll: RollContext) -> Query[Findings]:
        """Return a finding until the node's Job is done. One that must not start is withdrawn."""
        name = roll.node.name
        release = self._releases[name]
        follower = release.follower
        if release.final:
            return (release.final,)
        findings = yield from follower.check_job_finished(roll)
        if not findings:
            return ()
        final = findings[0] if isinstance(findings[0], PermanentFinding) else None
        if not follower.has_begun:
            hold = self._find_hold(follower)
            if not final and not hold:
                return findings
            if not self._authority.is_lock_taken() and self._withdraw([name]).running:
                follower.has_begun = True
                return (Finding(f"the job that upgrades {name} has just begun"),)
            release.hold = hold
            final = PermanentFinding(str(hold)) if hold else final
        release.final = final
        return (final,) if final else findings

    def _find_hold(self, follower: JobFollower) -> CheckFailedError | None:
        """Return why a released node whose Job has not begun may no longer start, or None."""
        if plan := follower.closed_window:
            observed = f"the window of Plan {plan} is closed, so releases are paused"
            hint = Hint(f"once the window is open: {self._authority.format_watch_command()}")
            return PausedError(Finding(observed, hint=hint))
        try:
            self._authority.require_may_release()
        except CheckFailedError as error:
            return error
        return None

    def _end_release(self, name: str, *, has_passed: bool) -> bool:
        """Withdraw the node as a gate of its own, and return whether that left no problem."""

        def withdraw() -> None:
            if not has_passed and self._authority.is_lock_taken():
                self._run.add_note(f"{name} is left to the run that holds the lock now")
            elif self._retry(partial(self._withdraw, [name]), f"{name} is withdrawn").running:
                self._run.add_note(self._describe_running(name))

        is_withdrawn = self._check("label", "No further job can start on it", withdraw, name)
        del self._releases[name]
        return is_withdrawn

    def _withdraw_unfinished(self) -> None:
        """Withdraw the released nodes that have not begun, because the run is ending early."""
        names = list(self._releases)
        self._releases.clear()
        if not names:
            return
        notify = self._run.live.print_notice
        signals = self._runner.config.stash[SIGNAL_HANDLER]
        with signals.defer_signals("withdrawing the nodes that have not begun, stopping after it"):
            try:
                if self._authority.is_lock_taken():
                    return
                running = self._withdraw(names).running
            except InconclusiveError:
                running = set(names)
        for name in names:
            notify(self._describe_running(name) if name in running else f"{name} is withdrawn")

    def _describe_running(self, name: str) -> str:
        """Return the note for a node that keeps its label."""
        return (
            f"{name} keeps its label, and the controller may still upgrade it. "
            f"To follow it: {self._authority.format_watch_command()}"
        )

    def _withdraw(self, names: Collection[str]) -> Withdrawal:
        """Withdraw those of the nodes whose Job has not begun, and return what was done."""
        withdrawal = self._create_withdrawal()
        withdrawal.withdraw(names)
        for name in sorted(withdrawal.deleted_jobs):
            self._run.add_note(f"deleted the job for {name}, which had not started")
        return withdrawal

    def _create_withdrawal(self) -> Withdrawal:
        """Return the object that changes labels and Jobs, and logs each change."""
        return Withdrawal(self._run.cluster, self._run.client, self._run.log_step)

    def _read_state(self) -> ControllerState:
        """Return the Plans, the labelled nodes and the Jobs as they are now."""

        def read() -> ControllerState:
            client = RefreshingClient(self._run.client)
            return upgrade_jobs.UpgradeJobs(self._run.cluster, client).state()

        return self._retry(read, "the API lists the nodes and the controller's jobs")

    def _list_released(self, state: ControllerState) -> set[str]:
        """Return the nodes that have this roll's label."""
        nodes = state.released.values()
        return {node.name for node in nodes if node.get_label(RELEASE_LABEL) == self._roll_id}

    def _retry[T](self, action: Callable[[], T], description: str) -> T:
        """Return the action's result, and repeat it for a while if it is inconclusive."""
        wait = self._runner.create_context(self._runner.roll, None).wait
        return wait(
            action,
            lambda _: True,
            within=self._limits.roll_recovery,
            every=self._limits.roll_poll,
            description=description,
        )

    def _create_context(self, name: str) -> RollContext:
        """Return the context for a gate of `watch`, with fresh results and timeouts."""
        self._run.client.clear_cache()
        self._run.timeouts.reset()
        return self._runner.create_context(self._runner.roll, name)

    def _check(self, gate: str, title: str, check: Callable[[], None], name: str) -> bool:
        """Run a function as a gate of `watch` for the node, and return whether it passed."""

        def check_or_pause() -> None:
            try:
                check()
            except PausedError as error:
                assert self._run.current is not None
                self._run.current.skip(Verdict.UNAUTHORIZED, error.args[0])

        return self._runner.run_check(f"watch.{gate}", title, "", check_or_pause, name)
