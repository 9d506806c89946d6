"""Generates docs/obstacles.md from the policies of the ways to take a node down."""

from collections.abc import Iterable
from pathlib import Path

from docs.scripts.markdown import format_table
from rke2_acceptance.operations.disruption.model import Question
from rke2_acceptance.operations.disruption.policy import ACCEPTABLE, POLICIES, Caller, Response

TARGET = Path(__file__).parents[1] / "obstacles.md"
_OBSTACLES = {
    Question.WAY_IN: "A reboot would cut the suite's own connections.",
    Question.KILLALL: "`rke2-killall.sh` would run, and could delete RKE2's data.",
    Question.QUORUM: "etcd cannot spare the server now.",
    Question.OUTAGE: "The cluster has too few servers to keep its API.",
    Question.API: "No other API server is ready.",
    Question.VIP: "No other server runs a keepalived that is outside the FAULT state.",
    Question.DATASTORE: "A server's next start would reset etcd or change its datastore.",
    Question.CONFIGURATION: "RKE2 would not start with the settings on disk.",
    Question.PREREQUISITES: "The host lacks something that RKE2 needs to start.",
    Question.REJOIN: "The node's token or password would be rejected.",
    Question.SAME_VERSION: "A start would change RKE2's version.",
    Question.VOLUMES: "A Longhorn volume is degraded.",
    Question.PORTS: "New connections to a server's port 2379, 2380, 6443 or 9345 fail.",
    Question.OTHER_AGENTS: "Another agent is already down or cordoned.",
    Question.LAST_AGENT: "Another agent is out, and this is the last Ready, schedulable one.",
    Question.MOUNTS: "`rke2-killall.sh` would unmount a pod's volume.",
}
_OF_STOP = (Question.WAY_IN, Question.KILLALL, Question.MOUNTS)
_OF_RETURN = (
    Question.DATASTORE,
    Question.CONFIGURATION,
    Question.PREREQUISITES,
    Question.REJOIN,
    Question.PORTS,
    Question.SAME_VERSION,
)
_CALLERS = {
    Caller.DRILL: "built-in drills",
    Caller.COMMAND_DRILL: "`CommandDrill`",
    Caller.RESTORE_DRILL: "the restore drill",
    Caller.PLAIN_DRILL: "plain drills",
    Caller.ROLL: "rolls",
    Caller.RESTORE: "`restore`",
}
_PAGE = """\
<!-- `make docs` generates this page with docs/scripts/obstacle_list.py. -->

# Before a node goes down

Drills, rolls and restores first ask the three questions below. An *obstacle* is a bad answer. It \
refuses the step, or causes a warning before the command is sent. A *plain drill* is a test of \
yours that sends its own commands instead of using a `CommandDrill`.

## Can the cluster spare the node?

{spare}
A drain is checked only for Longhorn and the other agents. Its target is the node that its \
command names. W-1 and W-2 have their own rules about the other agents.

A stop of keepalived is checked only for the VIP, in a `CommandDrill` and in a plain drill. A \
start in the same command or from a timer does not excuse it. `systemctl restart` is not checked.

## Would the node return?

{returns}
An upgrade may change the version, and a replaced host has gates of its own for its first start. \
`restore` compares the version with its snapshot, and corrects the servers' tokens itself.

A blocked port 9345 only warns while each node reaches that of another server, which stays up. \
A member of etcd that no longer votes only gets warnings about ports, so that it can be repaired. \
`restore before` fails its gate `startup` only for etcd's ports and the restored server's 9345, \
and that can be accepted too. The gates C.1, C.2 and P1 fail for any blocked port between servers.

## Is the stop itself safe?

{stop}
If a drill cannot measure an obstacle, it goes on with a note. The first two rows of this table \
are exceptions: only a plain drill goes on without their answer.

## Your own drills

A restart in `undo_command` is checked before the fault, and only for etcd's other members and \
the node's next start. The undo itself never waits.

What a plain drill has caused itself only warns, so it may stop all servers or drain every agent \
in turn. It is refused for etcd's quorum only if another member was down before it began. For \
example, it may not stop cp1 while cp3 has failed.

Apart from the killall script, the other obstacles refuse only a plain drill's first stop or \
drain of each working node. In its teardown, only the killall script and the datastore refuse, \
unless the node's stop was refused before.

## Accepting an obstacle

A drill takes the same ids as a roll. The acceptance is logged, and lasts for that run:

```
rke2-acceptance --gate=W-2 --authorize=NAME --accept='next.volumes: only scratch data'
```

The drills of F6 accept nothing. No acceptance lets a built-in drill or a `CommandDrill` stop \
the only server, one of two etcd members, or the admin node.
"""


def _list_callers(question: Question, response: Response) -> str:
    """Return the callers with this response, or the exceptions if those are fewer."""
    names = [_CALLERS[caller] for caller in Caller if POLICIES[caller][question] is response]
    others = [name for name in _CALLERS.values() if name not in names]
    if not others:
        return "all"
    return f"all except {', '.join(others)}" if len(others) < len(names) else ", ".join(names)


def _format_obstacles(questions: Iterable[Question]) -> str:
    """Return a table with a row for each of these obstacles."""
    rows = [
        (
            _OBSTACLES[question],
            _list_callers(question, Response.REFUSED),
            _list_callers(question, Response.WARNS),
            f"`{question.reported_as}`" if question.reported_as in ACCEPTABLE else "",
        )
        for question in questions
    ]
    return format_table(("Obstacle", "It refuses", "It only warns in", "`--accept`"), rows)


def render() -> str:
    """Return the page, with a table for each kind of obstacle."""
    others = [question for question in Question if question not in _OF_STOP + _OF_RETURN]
    return _PAGE.format(
        spare=_format_obstacles(others),
        returns=_format_obstacles(_OF_RETURN),
        stop=_format_obstacles(_OF_STOP),
    )


if __name__ == "__main__":
    TARGET.write_text(render(), encoding="utf-8")
