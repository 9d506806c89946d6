"""Releases one node at a time to system-upgrade-controller, for `watch --authorize`.

A node gets the label only while it is reserved, and keeps it until the controller is done with it.
The roll's state and the label show how far a node has come, so a new run continues a killed one.
"""

from __future__ import annotations

from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime
from functools import partial
from typing import TYPE_CHECKING, TypeVar

from rke2_acceptance.applylog.record import LineKind
from rke2_acceptance.drills.authorization import Authorization
from rke2_acceptance.drills.locks import DrillLocks
from rke2_acceptance.inventory.verdicts import CheckFailedError, InconclusiveError, Verdict
from rke2_acceptance.queries.findings import Finding, require_no_findings
from rke2_acceptance.queries.requests import KUBERNETES
from rke2_acceptance.roll_checks import plans
from rke2_acceptance.roll_checks.watch.job import JobFollower
from rke2_acceptance.roll_checks.watch.lock import lock_for_roll, require_own_lock
from rke2_acceptance.rolls import rules
from rke2_acceptance.rolls.events import EventType
from rke2_acceptance.rolls.state import RELEASE_LABEL, NodeStatus
from rke2_acceptance.session.arguments.options import Terminal
from rke2_acceptance.session.changes.drills import count_down
from rke2_acceptance.session.rolls import steps

if TYPE_CHECKING:
    from collections.abc import Callable

    from rke2_acceptance.drills.plan import PlanningClient
    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.roll_checks.context import RollCheck, RollContext
    from rke2_acceptance.rolls.state import Roll
    from rke2_acceptance.session.rolls.runner import RollRunner

T = TypeVar("T")


def plan_pacing(cluster: Cluster, client: PlanningClient, roll: Roll) -> None:
    """Add the lock and the two changes of each node to the plan."""
    locks = DrillLocks(cluster, client, {"run": "<run>"})
    client.announce_change("take the lock", cluster.admin_host)
    locks.lock()
    observer = plans.Plans(cluster, client)
    observer.labelled_nodes()
    observer.all_plans()
    for name in roll.nodes:
        for title, value in (
            ("set the release label on", roll.id),
            ("remove the label from", None),
        ):
            client.announce_change(f"{title} {name}", f"PATCH /api/v1/nodes/{name}")
            observer.set_label.refresh(name, value)
    client.add_note("system-upgrade-controller restarts RKE2 on each labelled node", outage=True)
    client.announce_change("release the lock", cluster.admin_host)
    locks.force_unlock()


class Pacer:
    """Takes nodes through `next`, the controller's job and `node`.

    `record_violations` looks at the nodes, and adds an event to the roll if a rule was broken.
    """

    def __init__(self, runner: RollRunner, record_violations: Callable[[Roll], None]) -> None:
        run, self._record_violations = runner.run, record_violations
        self._runner, self._run, self._limits = runner, run, run.cluster.limits
        self._plans = plans.Plans(run.cluster, run.client)
        self._roll_id = runner.roll.id
        self._authorization = Authorization(
            name=run.drills.authorized_by or "",
            scope=frozenset(),
            at=datetime.now(UTC),
            window=run.drills.window,
            cluster=runner.roll.identity or "",
            operator=run.operator,
        )

    def start(self) -> bool:
        """Announce the changes, take the lock, and finish what a killed run left undone."""

        def prepare() -> None:
            run, roll = self._run, self._runner.roll
            if roll.target is None:
                hint = self._runner.request.format_command("watch")
                raise CheckFailedError(Finding("only an upgrade can be paced", hint=hint))
            self._announce()
            run.add_note(lock_for_roll(run.drills.locks, roll.id, run.ledger.folder))
            for name in set(self._list_released()) & set(roll.list_nodes(NodeStatus.PASSED)):
                self._set_label(name, None)

        return self._runner.run_check("watch.lock", "No other run paces this cluster", "", prepare)

    def upgrade(self, name: str, *, is_at_target: bool) -> bool:
        """Upgrade one node from wherever it stands, and return whether it has passed."""
        runner = self._runner
        is_released = name in self._list_released()
        is_pending = runner.roll.nodes[name].status is NodeStatus.PENDING
        if is_at_target and not is_released:
            # The controller would find the same binary and restart nothing.
            is_reserved = not is_pending or bool(steps.run_next(runner, name))
            return is_reserved and bool(steps.run_node(runner, name))
        if (is_pending or not is_released) and not self._reserve_and_release(name):
            return False
        job = JobFollower()
        has_passed = self._wait_for_job(name, job) and bool(steps.run_node(runner, name))
        if job.may_be_running:
            self._run.add_note(f"{name} keeps its label, so that the controller can finish it")
            return False
        # After a failure too, so that correcting a Plan does not start the node without `next`.
        remove = partial(self._set_label, name, None)
        return self._check("label", "The release label is removed", remove, name) and has_passed

    def _reserve_and_release(self, name: str) -> bool:
        """Check the Plans, reserve the node and label it, and return whether all that worked."""

        def check_plans() -> None:
            self._create_context(name).require_eventually(
                *_RELEASE_CHECKS,
                description="the controller has picked up the Plans",
                within=self._limits.roll_recovery,
            )

        def release() -> None:
            # The gates of `next` can take minutes, in which any of this may have changed.
            require_no_findings(self._create_context(name).evaluate(*_RELEASE_CHECKS))
            self._require_may_release()
            self._record_violations(self._runner.roll)
            self._require_reserved(name)
            scope = frozenset({f"watch.release[{name}]"})
            fields = replace(self._authorization, scope=scope).to_log_fields()
            self._run.write_log(LineKind.AUTHORIZATION, node=name, **fields)
            self._run.send_log_anchor()
            self._set_label(name, self._roll_id)
            try:
                self._require_reserved(name)
            except CheckFailedError:
                # `abandon` may have looked for labels just before this one was set.
                self._set_label(name, None)
                raise

        may_release = self._require_may_release
        return (
            self._check("authorized", "This run may release a node", may_release, name)
            and self._check("plans", "One Plan upgrades it to the target", check_plans, name)
            and bool(steps.run_next(self._runner, name, resume=True))
            and self._check("release", "The node is released to the controller", release, name)
        )

    def _wait_for_job(self, name: str, job: JobFollower) -> bool:
        """Wait for the controller, and record the node as failed if it does not finish."""

        def wait() -> None:
            try:
                self._create_context(name).require_eventually(
                    job.check_job_finished,
                    description=f"system-upgrade-controller has finished {name}",
                    within=self._limits.roll_node,
                )
            except (CheckFailedError, InconclusiveError) as error:
                first = Finding(getattr(error.args[0], "findings", error.args)[0])
                with suppress(CheckFailedError, InconclusiveError):
                    self._runner.record(EventType.NODE_FAILED, name, reason=first.observed)
                raise

        return self._check("job", "The controller's job has succeeded", wait, name)

    def _require_may_release(self) -> None:
        """Raise unless the authorization is valid, no flag is set and this run has the lock."""
        authorization = self._authorization
        if datetime.now(UTC) >= authorization.expires_at:
            observed = (
                f"the authorization by {authorization.name} expired at "
                f"{authorization.expires_at:%H:%M:%S}Z, so releases are paused"
            )
            arguments = f"watch --authorize={plans.format_word(authorization.name)} --window=2h"
            hint = self._runner.request.format_command(arguments)
            assert self._run.current is not None
            self._run.current.skip(Verdict.UNAUTHORIZED, Finding(observed, hint=hint))
        roll = self._runner.roll
        # `next --resume` lets a reserved node go on, but one that has no label has not begun.
        if not roll.list_nodes(NodeStatus.FAILED) and roll.before_passed_at is None:
            hint = self._runner.request.format_command(rules.format_before_arguments(roll))
            observed = "the roll is stopped until `before` passes again"
            raise CheckFailedError(Finding(observed, hint=hint))
        steps.require_no_flags(self._runner, roll)
        require_own_lock(self._run.drills.locks)

    def _require_reserved(self, name: str) -> None:
        """Fail unless this run's reservation is the latest thing that has happened to the roll."""
        roll = self._runner.state.read()
        last = roll.events[-1] if roll else None
        expected = (EventType.RESERVED, name, self._run.ledger.run)
        if last is None or (last.type, last.node, last.run) != expected:
            hint = self._runner.request.format_command("status")
            observed = f"the roll was stopped or changed after {name} was reserved"
            raise CheckFailedError(Finding(observed, hint=hint))

    def _list_released(self) -> list[str]:
        """Return the nodes that have this roll's label."""
        labelled = self._retry(self._plans.labelled_nodes.refresh, "the API lists the nodes")
        return [name for name, value in labelled.items() if value == self._roll_id]

    def _set_label(self, name: str, value: str | None) -> None:
        """Log the change, and then set or remove the node's label."""
        title = f"{'set' if value else 'remove'} the label {RELEASE_LABEL}"
        log = partial(self._run.log_step, title, node=name, host=KUBERNETES)
        log(state="sending", command=f"PATCH /api/v1/nodes/{name}")
        self._runner.require_running()
        change = partial(self._plans.set_label.refresh, name, value)
        if value:
            # A release is never repeated later, because the checks before it would be outdated.
            change()
        else:
            self._retry(change, f"the label is removed from {name}")
        log(state="done")

    def _announce(self) -> None:
        """Show what will be changed and a countdown, if a person watches a real cluster."""
        run, roll, authorization = self._run, self._runner.roll, self._authorization
        if run.mode == "real" and Terminal.is_interactive:
            remaining = len(roll.nodes) - len(roll.list_nodes(NodeStatus.PASSED))
            run.live.print_notice(
                f"{run.cluster.name} is a real cluster. {authorization.name} authorizes upgrading "
                f"{remaining} nodes to {roll.target} until {authorization.expires_at:%H:%M:%S}Z.\n"
                f"Each gets the label {RELEASE_LABEL} in turn, and the controller restarts it."
            )
            count_down(run.live, run.cluster.name, self._limits.authorization_countdown)

    def _retry(self, action: Callable[[], T], description: str) -> T:
        """Return the action's result, and repeat it for a while if it is inconclusive."""
        within, every = self._limits.roll_recovery, self._limits.roll_poll
        wait = self._runner.create_context(self._runner.roll, None).wait
        return wait(action, lambda _: True, within=within, every=every, description=description)

    def _create_context(self, name: str) -> RollContext:
        """Return the context for a gate of `watch`, with fresh results and timeouts."""
        self._run.client.clear_cache()
        self._run.timeouts.reset()
        return self._runner.create_context(self._runner.roll, name)

    def _check(self, gate: str, title: str, check: Callable[[], None], name: str) -> bool:
        """Run a function as a gate of `watch` for the node, and return whether it passed."""
        return self._runner.run_check(f"watch.{gate}", title, "", check, name)


_RELEASE_CHECKS: tuple[RollCheck, ...] = (
    plans.check_one_plan_upgrades_node,
    plans.check_no_other_node_can_start,
    plans.check_no_stray_labels,
)
