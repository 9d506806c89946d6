"""The network test inside a roll, and the removal of its pods before a node is released."""

from collections.abc import Callable, Collection
from contextlib import ExitStack, suppress
from dataclasses import dataclass, replace
from operator import not_
from typing import Any

from rke2_acceptance.cluster.queries.findings import (
    Finding,
    Findings,
    Level,
)
from rke2_acceptance.cluster.queries.kube.namespaces import Namespaces
from rke2_acceptance.cluster.queries.kube.pods import Pods
from rke2_acceptance.cluster.queries.notices import add_alternative
from rke2_acceptance.cluster.queries.polling import poll_until
from rke2_acceptance.common.findings.verdicts import CheckFailedError
from rke2_acceptance.drills.sandbox.removal import NamespaceRemover, NamespaceToRemove
from rke2_acceptance.operations.roll_checks.network_pods import select_test_namespaces
from rke2_acceptance.procedures.rolls import rules
from rke2_acceptance.procedures.rolls.state import NodeStatus
from rke2_acceptance.session.changes.temporary_objects import open_network_sandbox
from rke2_acceptance.session.leftovers.objects import may_be_running
from rke2_acceptance.session.rolls.optional_gates import list_absent_nodes
lazy from rke2_acceptance.operations.network.check import check_network
lazy from rke2_acceptance.operations.roll_checks.context import RollContext
lazy from rke2_acceptance.session.rolls.request import RollRequest
lazy from rke2_acceptance.session.run import Run


@dataclass
class RollNetworkTest:
    """Runs the network test for the gates of one command."""

    run: Run
    request: RollRequest

    def require_passing(self, roll: RollContext) -> None:
        """Repeat the test of the step's node, or of all nodes, until it passes or time is up."""
        focus = [roll.node.name] if roll.current_node else []
        exclude = list_absent_nodes(roll)
        if focus and roll.state.parallel > 1:
            # Another run may release one of them at any moment, and a test pod blocks a drain.
            exclude.update(roll.state.list_nodes(NodeStatus.PENDING))
        exclude.difference_update(focus)
        has_leftovers = False

        def check(_roll: RollContext) -> Findings:
            nonlocal has_leftovers
            if has_leftovers:
                self.remove_test_pods(roll)
            has_leftovers = True
            findings = self._run_once(roll, focus, exclude)
            has_leftovers = False
            return tuple(self._offer_way_out(roll, finding) for finding in findings)

        description = f"the pod network works on {focus[0] if focus else 'every node'}"
        roll.require_eventually(check, description=description, within=roll.limits.roll_recovery)

    def _run_once(
        self, roll: RollContext, focus: Collection[str], exclude: Collection[str]
    ) -> list[Finding]:
        """Run the test with new pods, remove them, and return its findings."""
        run = self.run
        signals = run.drills.signal_handler
        assert run.current is not None
        # The gate's record shows only the last attempt.
        run.current.results = []
        roll.facts.clear()
        run.client.clear_cache()
        stack = ExitStack()
        try:
            sandbox = stack.enter_context(open_network_sandbox(run, self._wait))
            return check_network(replace(roll, wait=self._wait), sandbox, focus, exclude)
        finally:
            with signals.defer_signals("removing the test pods, stopping after it"):
                stack.close()
            run.client.clear_cache()
            if signals.received_signal:
                raise KeyboardInterrupt(signals.received_signal)

    def _offer_way_out(self, roll: RollContext, finding: Finding) -> Finding:
        """Return the finding, with a way to go on if the test could not run."""
        if finding.level is not Level.UNKNOWN:
            return finding
        before = f"{rules.format_before_arguments(roll.state)} --no-network"
        step = f"to go on without the network test: {self.request.format_command(before)}"
        return add_alternative(finding, step)

    def remove_test_pods(self, roll: RollContext) -> None:
        """Remove the namespaces of tests that have ended, and any with a pod on the step's node.

        A test that may still be running gets some time to finish first.
        """
        run = self.run
        observer = Namespaces(run.cluster, run.client)
        namespaces = select_test_namespaces(observer.all_namespaces.refresh())
        logged_runs = {line.run for line in run.ledger.read().lines}
        ended = {
            namespace.name
            for namespace in namespaces
            if namespace.run_id == run.ledger.run
            or (namespace.run_id in logged_runs and not may_be_running(run, namespace.run_id or ""))
        }
        others = {namespace.name for namespace in namespaces} - ended
        due = ended | (self._await_other_tests(roll, others) if roll.current_node else set())
        targets = [
            NamespaceToRemove(namespace.name, namespace.run_id or "", namespace.uid)
            for namespace in namespaces
            if namespace.name in due
        ]
        remover = NamespaceRemover(
            observer, run.client.clear_cache, run.log_step, self._wait, accepts_empty=True
        )
        remover.remove(targets)
        for namespace in namespaces:
            if namespace.name in due and not namespace.terminating:
                roll.note(f"removed the test pods that had been left in {namespace.name}")
        run.client.clear_cache()

    def _await_other_tests(self, roll: RollContext, namespaces: set[str]) -> set[str]:
        """Wait for a while, and return those namespaces that still have a pod on the node."""
        remaining = set(namespaces)

        def list_remaining() -> set[str]:
            pods = roll.query(Pods).bound_to.refresh(roll.node)
            remaining.intersection_update(pod.namespace for pod in pods)
            return remaining

        if remaining:
            with suppress(CheckFailedError):
                roll.wait(
                    list_remaining,
                    not_,
                    within=roll.limits.network_pod_ready,
                    every=roll.limits.roll_poll,
                    description=f"another run's network test has left {roll.node.name}",
                )
        return remaining

    def _wait[T](self, observe: Callable[[], T], until: Callable[[T], bool], **options: Any) -> T:
        """Poll for the full time even after a failed gate, because pods must start and go."""
        options.pop("shared", None)
        live = self.run.live
        try:
            return poll_until(observe, until, on_wait=live.show_wait, **options)
        finally:
            live.clear()
