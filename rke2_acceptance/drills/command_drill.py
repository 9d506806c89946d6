"""A drill that consists of shell commands on one node, so that it needs no subclass."""

import shlex
from collections.abc import Sequence
from dataclasses import KW_ONLY, dataclass

from rke2_acceptance.cluster.queries.findings import Finding, Fix
from rke2_acceptance.cluster.queries.requests import HostCommand
from rke2_acceptance.cluster.queries.results import require_executed
from rke2_acceptance.common.messages.quotes import note_keys
from rke2_acceptance.drills.run_drill import Drill
from rke2_acceptance.drills.step import Step
from rke2_acceptance.drills.undo import Undo
lazy from rke2_acceptance.cluster.inventory.cluster import Node
lazy from rke2_acceptance.cluster.queries.findings import Findings
lazy from rke2_acceptance.drills.availability.gaps import AllowedGap
lazy from rke2_acceptance.drills.context import DrillContext


@dataclass
class CommandDrill(Drill):
    """Causes a fault with one shell command and undoes it with another, both as root.

    The drill passes if the fault occurs, the API stays available, and the node recovers. Override
    `check_during_fault` to check more.

    Attributes:
        context: The fixture `drill_context`.
        node: The node on which the commands run.
        fault_command: Causes the fault.
        undo_command: Reverts the fault. It must be idempotent.
        probe: Changes nothing, and exits 0 before the fault and after the undo, but not in between.
            Only its exit status is kept.
        hold: Seconds for which the fault lasts while the API is sampled and the probe is repeated.
        timeout: Seconds that the fault, the undo and each wait for the probe may take.
    """

    context: DrillContext
    node: Node
    _: KW_ONLY
    fault_command: str
    undo_command: str
    probe: str
    hold: float = 0
    timeout: float = 90

    def __post_init__(self) -> None:
        super().__init__(self.context)
        note_keys(self.fault_command, self.undo_command, self.probe)
        self.messages.undone = f"the probe succeeds again on {self.node.name}"

    @property
    def other_nodes(self) -> Sequence[Node]:
        """Return the drill's node, on which an earlier drill's timer may still be waiting."""
        return [self.node]

    def prepare(self) -> Node:
        """Return the node, unless it is not in the state to which the undo would return it."""
        self.context.require(self._check_probe, failure_message="the drill was not started")
        return self.node

    def undo(self) -> Undo:
        """Return a timer that runs the undo after `hold` plus three times `timeout`."""
        context = self.context
        after = self.hold + 3 * self.timeout
        limit = context.cluster.limits.command
        effect = "runs the undo command"
        return Undo(self.node, self.undo_command, effect, after, context.run, context.gate, limit)

    def fault_steps(self) -> Sequence[Step]:
        """Return the step that causes the fault."""
        return [self._build_step(self.fault_command)]

    def confirm_fault(self) -> str:
        """Wait until the probe fails, and require that it keeps failing for `hold` seconds."""
        self.context.wait_until_passes(
            lambda: self._check_probe_fails("still succeeds"),
            f"`{self.probe}` fails",
            within=self.timeout,
        )
        self.context.require_throughout(
            lambda: self._check_probe_fails(f"succeeded again during the hold of {self.hold:g} s"),
            "the fault is active",
            seconds=self.hold,
        )
        return f"`{self.probe}` fails on {self.node.name}"

    def check_during_fault(self) -> Findings:
        """Return no findings, because the engine itself samples the API."""
        return ()

    def recovery_steps(self) -> Sequence[Step]:
        """Return the step that reverts the fault."""
        return [self._build_step(self.undo_command)]

    def wait_for_recovery(self) -> None:
        """Wait until the probe succeeds again."""
        description = f"`{self.probe}` succeeds"
        self.context.wait_until_passes(self._check_probe, description, within=self.timeout)

    def allowances(self, fault: float, recovery: float) -> Sequence[AllowedGap]:  # noqa: ARG002
        """Return no allowances, so that any outage of the API fails the drill."""
        return ()

    def _build_step(self, command: str) -> Step:
        """Return a step that runs the command in a shell."""
        argv = shlex.join(["/bin/sh", "-c", command])
        return Step(f"run `{command}`", self.node, argv, self.timeout)

    def _check_probe_fails(self, problem: str) -> Findings:
        """Return a finding that describes the problem if the probe exits 0."""
        if self._check_probe():
            return ()
        return (Finding(f"`{self.probe}` {problem}", where=self.node.name),)

    def _check_probe(self) -> Findings:
        """Return a finding unless the probe exits 0."""
        command = f"sudo -n /bin/sh -c {shlex.quote(self.probe)}"
        limit = self.context.cluster.limits.command
        request = HostCommand(self.node.name, command, limit, is_status_only=True)
        result = require_executed(self.context.client.refresh([request])[request])
        if result.rc == 0:
            return ()
        observed = f"`{self.probe}` exited with status {result.rc}"
        hint = Fix(f"repair {self.node.name} until that command succeeds")
        return (Finding(observed, where=self.node.name, expected="expected 0", hint=hint),)
