"""Measures the obstacles to a command of a plain drill, and refuses the command or warns."""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import chain
from typing import Final

from rke2_acceptance.cluster.queries.findings import Finding, Level, format_findings, get_level
from rke2_acceptance.components.vip.keepalived import Keepalived
from rke2_acceptance.drills.disruptive_commands import CommandEffect
from rke2_acceptance.drills.health import DisruptionKind
from rke2_acceptance.drills.locks import DrillRefusedError
from rke2_acceptance.drills.safety import list_disruption_kinds
from rke2_acceptance.operations.disruption.assessment import Assessment, assess
from rke2_acceptance.operations.disruption.model import Disruption, Question
from rke2_acceptance.operations.disruption.policy import POLICIES, Caller
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
lazy from rke2_acceptance.cluster.queries.findings import Findings
lazy from rke2_acceptance.cluster.transport.remote_client import RemoteClient

_ACTIONS: Final = {
    DisruptionKind.DRAIN: "drains",
    DisruptionKind.STOP_KEEPALIVED: "stops keepalived on",
}


@dataclass
class ObstacleCheck:
    """Checks the commands of one test.

    Attributes:
        accepted: The reasons that `--accept` gives for obstacles.
        list_excused: Returns the questions whose obstacles only warn after all. It measures, so it
            is called only if there is an obstacle.
    """

    cluster: Cluster
    client: RemoteClient
    accepted: Mapping[str, str]
    list_excused: Callable[[Node], Collection[Question]]
    add_note: Callable[[str], object]
    warn: Callable[[Finding], object]
    _before_cordon: dict[Node, Assessment] = field(default_factory=dict)

    def check(
        self,
        node: Node,
        effects: Sequence[CommandEffect],
        binding: Collection[Question],
        *,
        may_be_undo: bool,
    ) -> None:
        """Raise `DrillRefusedError` for an obstacle among the binding questions. Warn of others."""
        if Question.CONFIGURATION in binding:
            # A start takes the binary from the disk, as it does the settings.
            binding = [*binding, Question.SAME_VERSION]
        questions = [Question.KILLALL, Question.MOUNTS, *binding] if may_be_undo else list(Question)
        kinds = list_disruption_kinds(effects)
        for kind in kinds:
            if kind is DisruptionKind.STOP_KEEPALIVED and Question.VIP not in binding:
                continue
            assessment = self._assess(node, kind, questions)
            assessment.refusals.update(self._list_hidden_by_cordon(node))
            action = _ACTIONS.get(kind, "stops")
            self._respond(node, assessment, binding, f"{action} {node.name}")
        if not kinds and CommandEffect.CORDON in effects and Question.LAST_AGENT in binding:
            questions = [Question.OTHER_AGENTS, Question.LAST_AGENT]
            assessment = self._assess(node, DisruptionKind.DRAIN, questions)
            if assessment.refusals:
                self._before_cordon[node] = assessment

    def is_in_fault(self, node: Node) -> bool:
        """Return whether the server's keepalived is in FAULT, and so is no standby."""
        return Keepalived(self.cluster, self.client).is_in_fault.refresh(node)

    def _list_hidden_by_cordon(self, node: Node) -> dict[Question, Findings]:
        """Return the obstacle of a node that was the last agent until the test cordoned it."""
        if (earlier := self._before_cordon.get(node)) is None:
            return {}
        # The test may have put another agent back into service since then.
        others = self._assess(node, DisruptionKind.DRAIN, [Question.OTHER_AGENTS])
        return earlier.refusals if others.warnings == earlier.warnings else {}

    def _assess(
        self, node: Node, kind: DisruptionKind, questions: Iterable[Question]
    ) -> Assessment:
        """Ask those of the questions that apply to this disruption."""
        list_hosts_behind = self.client.bastion.list_hosts_behind
        disruption = Disruption([node], kind, list_hosts_behind=list_hosts_behind)
        policy = {question: POLICIES[Caller.PLAIN_DRILL][question] for question in questions}
        return assess(self.cluster, self.client, disruption, policy, self.accepted)

    def _respond(
        self, node: Node, assessment: Assessment, binding: Collection[Question], action: str
    ) -> None:
        """Refuse the command, or report everything that was found."""
        refusals = assessment.refusals
        # Broken settings make the script's effect unknown, and a repair must still run.
        killall = refusals.get(Question.KILLALL, ())
        if unsafe := [finding for finding in killall if get_level(finding) is Level.FAIL]:
            raise DrillRefusedError(format_findings(unsafe))
        if obstacles := [question for question in refusals if question in binding]:
            excused = self.list_excused(node)
            if found := [refusals[question] for question in obstacles if question not in excused]:
                consequence = f"the command that {action} is refused"
                raise DrillRefusedError(format_findings(chain.from_iterable(found), consequence))
        for note in assessment.notes:
            self.add_note(note)
        for _, warning in assessment.warnings:
            self.warn(warning)
        for finding in chain.from_iterable(refusals.values()):
            self.warn(Finding(finding))
