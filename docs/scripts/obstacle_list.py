"""Generates docs/obstacles.md from the policies of the ways to take a node down."""

from pathlib import Path

from docs.scripts.markdown import format_table
from rke2_acceptance.operations.disruption.model import Question
from rke2_acceptance.operations.disruption.policy import ACCEPTABLE, POLICIES, Caller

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
    Question.LAST_AGENT: "The same, and the target is the last Ready, schedulable agent.",
    Question.MOUNTS: "`rke2-killall.sh` would unmount a pod's volume.",
}
_PAGE = """\
<!-- `make docs` generates this page with docs/scripts/obstacle_list.py. -->

# Before a node goes down

Drills, rolls and restores first measure whether the cluster can spare a node, and whether that \
node would return. A warning is printed before its command is sent.

{table}
- A drain is checked only for Longhorn and the other agents. Its target is the node that its \
command names. W-1 and W-2 have their own rules about the other agents.
- A stop of keepalived is checked only for the VIP, in a `CommandDrill` and in a plain drill. A \
start in the same command or from a timer does not excuse it. `systemctl restart` is not checked.
- A restart in `undo_command` is checked before the fault, and only for etcd's other members and \
the node's next start. The undo itself never waits.
- A plain drill is a test of yours that sends its own commands. It may stop all servers on \
purpose, so it is refused for etcd's quorum only if another member was down before it began. For \
example, it may not stop cp1 while cp3 has failed. Apart from the killall script, the other \
obstacles refuse only its first stop or drain of each working node. \
In its teardown, only the killall script and the datastore refuse, unless the node's \
stop was refused before.
- What a plain drill has caused itself only warns. For example, it may drain every agent in turn, \
or stop keepalived on every server.
- A blocked port 9345 only warns while each node reaches that of another server, which stays up. \
A member of etcd that no longer votes only gets warnings about ports, so that it can be repaired.
- `restore before` fails `startup` only for etcd's ports and the restored server's 9345. That can \
be accepted too.
- An upgrade may change the version, and a replaced host has gates of its own for its first start.
- `restore` compares the version with its snapshot, and corrects the servers' tokens itself.

The gates C.1, C.2 and P1 also test the ports between the servers, and fail for any that is \
blocked.

If a drill cannot measure an obstacle, it goes on with a note. The first two rows are exceptions: \
only a plain drill goes on without their answer.

## Accepting an obstacle

A drill takes the same ids as a roll. The acceptance is logged, and lasts for that run:

```
rke2-acceptance --gate=W-2 --authorize=NAME --accept='next.volumes: only scratch data'
```

The drills of F6 accept nothing. No acceptance lets a built-in drill or a `CommandDrill` stop \
the only server, one of two etcd members, or the admin node.
"""


def render() -> str:
    """Return the page, with a row for each obstacle and a column for each caller."""
    rows = [
        (
            _OBSTACLES[question],
            *(POLICIES[caller][question] for caller in Caller),
            f"`{question.reported_as}`" if question.reported_as in ACCEPTABLE else "no",
        )
        for question in Question
    ]
    return _PAGE.format(table=format_table(("Obstacle", *Caller, "`--accept`"), rows))


if __name__ == "__main__":
    TARGET.write_text(render(), encoding="utf-8")
