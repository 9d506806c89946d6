"""The possible answers to the question of what to do next in a restore."""

import math
from collections.abc import Iterable
from dataclasses import dataclass, field

from rke2_acceptance.cluster.queries.findings import NO_HINT, Hint
lazy from rke2_acceptance.operations.restore.state import NodeState


@dataclass(frozen=True, slots=True)
class NodeCommand:
    """One step of `node.sh` on one node.

    Attributes:
        input_file: The workstation's file that the step reads, unless the attempt names it.
        attempt_id: The restore whose script runs the step, if that is not the present one.
    """

    node: str
    step: str
    arguments: tuple[str, ...] = ()
    input_file: str = ""
    attempt_id: str = ""


@dataclass(frozen=True, slots=True)
class Action:
    """What the operator may do now, or at any later time.

    The commands run in order. If one fails, the remaining ones for that node are left out.

    Attributes:
        stops_at_failure: Whether a failure also leaves out the commands for all other nodes.
    """

    title: str
    commands: tuple[NodeCommand, ...]
    note: str = ""
    stops_at_failure: bool = False


@dataclass(frozen=True, slots=True)
class Wait:
    """Something is in progress.

    Attributes:
        condition: What has to happen. It is worded to follow "waiting until".
        reason: What was observed instead.
        seconds_left: After how many seconds the wait gives way to another decision.
    """

    condition: str
    hint: Hint = NO_HINT
    reason: str = ""
    seconds_left: float = field(default=math.inf, compare=False)


@dataclass(frozen=True, slots=True)
class Stop:
    """Nothing may be done now.

    Attributes:
        has_failed: Whether a reset or a rejoin has failed, so that only the lead may go on.
        allows_normal_start: Whether the lead may choose to start the restored server.
    """

    findings: tuple[str, ...]
    has_failed: bool = False
    allows_normal_start: bool = False


@dataclass(frozen=True, slots=True)
class Done:
    """No action is left."""


type Decision = Action | Wait | Stop | Done


def build_action(
    title: str, nodes: Iterable[NodeState], step: str, *arguments: str, note: str = ""
) -> Action | None:
    """Return the action that runs a step on each of these nodes, or None if there are none."""
    commands = tuple(NodeCommand(state.name, step, arguments) for state in nodes)
    return Action(title, commands, note) if commands else None


def build_stop(findings: Iterable[str]) -> Stop | None:
    """Return a stop with these findings, or None if there are none."""
    collected = tuple(findings)
    return Stop(collected) if collected else None
