"""Crosses every obstacle with every caller that measures a cluster or takes a node down.

A new question or caller needs its place here.
"""

import re
from dataclasses import replace
from functools import partial

import pytest

from rke2_acceptance.cluster.inventory.access import Login
from rke2_acceptance.lab.components.rolls.installer import install_rke2
from rke2_acceptance.lab.scenario import load_scenario
from rke2_acceptance.operations.disruption.model import Question
from rke2_acceptance.operations.disruption.policy import ACCEPTABLE, POLICIES, Caller, Response
from rke2_acceptance.procedures.rolls.events import RollKind
from rke2_acceptance.session.rolls.procedure import ROLL, load_procedure
from selftests.operations.disruption import ways
from selftests.operations.restore.harness import AGENT, FIRST, SECOND, THIRD
from selftests.operations.restore.test_startup import add_settings
from selftests.project.tree import modules

TARGETS = (SECOND, AGENT)
ETCD_PORT, ONE_SUPERVISOR = "a port of etcd", "one supervisor"


def inject(faults, lab):
    path = lab.directory / "scenario.yaml"
    path.write_text(f"name: an obstacle\nfaults: [{faults}]\n")
    lab.call(load_scenario(path).apply, lab.world)
    lab.pass_time()


def configure(text, lab):
    for name in TARGETS:
        add_settings(lab, name, text.format(name))


def use_as_jump_hosts(lab):
    lab.cluster = replace(lab.cluster, jump_hosts=tuple(Login(alias=name) for name in TARGETS))


def leave_two_members(lab):
    nodes = tuple(node for node in lab.cluster.nodes if node.name != THIRD)
    lab.cluster = replace(lab.cluster, nodes=nodes)


def install_next_release(lab):
    for name in TARGETS:
        install_rke2(lab.world, lab.world.hosts[name], "v1.37.0+rke2r1")


def block(port, name):
    return partial(inject, f"port-closed: {{node: {name}, port: {port}}}"), f"listens on TCP {port}"


def cordon_other_agents(lab, limit=None):
    others = [agent.name for agent in lab.cluster.workers if agent.name != AGENT]
    inject(", ".join(f"node-cordoned: {name}" for name in others[:limit]), lab)


OBSTACLES = {
    Question.WAY_IN: (use_as_jump_hosts, "reaches other nodes through"),
    Question.KILLALL: (partial(inject, "old-killall, database-mounted"), "delete RKE2's data"),
    Question.QUORUM: (
        partial(inject, f"etcd-member-down: {THIRD}"),
        "would lose quorum|etcd is already down|etcd on \\S+ is unhealthy",
    ),
    Question.OUTAGE: (leave_two_members, "needs both for quorum|1 of 2 left|etcd has 2 members"),
    Question.API: (
        partial(inject, f"api-refused: {FIRST}, api-refused: {THIRD}"),
        "its API server is not ready",
    ),
    Question.VIP: (
        partial(inject, f"keepalived-stopped: {FIRST}, keepalived-stopped: {THIRD}"),
        "can take over the VIP|keepalived.service is loaded, inactive",
    ),
    Question.DATASTORE: (
        lambda lab: add_settings(lab, SECOND, "cluster-reset: true"),
        "`cluster-reset` is set",
    ),
    Question.CONFIGURATION: (partial(configure, "node-name: other"), "register as another node"),
    Question.PREREQUISITES: (partial(configure, "resolv-conf: /etc/missing"), "/etc/missing"),
    # With only a wrong password, an agent would still log in with its certificate.
    Question.REJOIN: (
        partial(configure, f"token: K10{'0' * 64}::server:only-for-{{}}"),
        "token is not the cluster's",
    ),
    Question.SAME_VERSION: (install_next_release, "v1.37.0"),
    Question.VOLUMES: (partial(inject, "longhorn-degraded"), "is degraded"),
    Question.PORTS: block(6443, FIRST),
    ETCD_PORT: block(2380, THIRD),
    ONE_SUPERVISOR: block(9345, THIRD),
    Question.OTHER_AGENTS: (
        partial(cordon_other_agents, limit=1),
        "already unavailable|(been|is) cordoned",
    ),
    Question.LAST_AGENT: (cordon_other_agents, "is the last agent|(been|is) cordoned"),
    Question.MOUNTS: (
        partial(inject, f"volume-mounted: {SECOND}, volume-mounted: {AGENT}"),
        "would unmount volumes",
    ),
}
"""How each obstacle is caused, and a pattern for the message that names it."""

NOT_APPLICABLE = {
    "a": "only an agent goes down, and it does not depend on this",
    "b": "no host reboots while the suite needs its connections",
    "d": "a drain stops nothing",
    "g": "other gates of the same caller decide this",
    "i": "only keepalived stops, and RKE2 keeps running",
    "k": "the suite sends no killall script",
    "m": "nothing goes down, and what is not measured here is measured before a node does",
    "n": "the host is rebuilt, and the gates `next.join-*` check its successor",
    "o": "all servers are stopped on purpose",
    "r": "it is a recovery, which nothing may delay unless it would make the recovery fail",
    "s": "a server goes down, whose role no agent has",
    "u": "only the undo restarts the node, and an undo never waits",
    "v": "changing the version is the purpose",
}
"""Why a caller neither stops nor warns."""
WARNS = {
    "C": "a cordon may be intended, and nothing goes down",
    "H": "the cluster still works, and nothing goes down",
    "L": "another agent still takes the pods",
    "O": "the author may intend this, and has an authorization",
    "P": "it is a recovery, and no member needs this port to rejoin",
    "S": "every node still reaches another supervisor",
}
"""Why a caller only warns."""

# `R` is a stop, and any other letter is a reason above. The cells are in the order of OBSTACLES,
# in groups: the way in and killall; the remaining servers; the node's return; volumes; ports; the
# other agents and mounts.
WAYS = {
    "health": ("bk RHRR RmmmR H RRS RRk", None, ways.try_health),
    "gates": ("bk RmgR mmmmm m RRR CCk", None, ways.try_gates),
    "replacement": ("bk RRRR RnnnR R RRS RRk", None, ways.try_replacement),
    "ControlPlaneOutage": ("bR RRRR RRRRR R RRS ssR", Caller.DRILL, ways.try_outage),
    "WorkerDrain": ("bk aaaa adddd R ddd ggk", Caller.DRILL, ways.try_drain),
    "WorkerReboot": ("Rk aaaa aRRRR R RaS ggk", Caller.DRILL, ways.try_reboot),
    "RestoreDrill": ("bR oooo RRRRR R RRR ssR", Caller.RESTORE_DRILL, ways.try_restore_drill),
    "restore": ("bk oooo RRRRg r PRP ssk", Caller.RESTORE, ways.try_restore),
    "rollback": (
        "bR oooo RRRRv r PRP ssr",
        Caller.RESTORE,
        partial(ways.try_restore, is_rollback=True),
    ),
    "CommandDrill with a restart in its undo": (
        "bk Ruuu RRRRR u uuu ssk",
        Caller.COMMAND_DRILL,
        partial(ways.try_command_drill, "true", undo=ways.RESTART),
    ),
}
for command, target, with_engine, plain in [
    (ways.STOP, SECOND, "bk RRRR RRRRR R RRS ssk", "bk RORR RRRRR R RRS ssk"),
    (ways.KILLALL, SECOND, "bR RRRR RRRRR R RRS ssO", "bR RORR RRRRR R RRS ssO"),
    (ways.REBOOT, SECOND, "Rk RRRR RRRRR R RRS ssk", "Ok RORR RRRRR R RRS ssk"),
    (ways.DRAIN, SECOND, "bk aaaa adddd R ddd LRk", "bk aaaa adddd R ddd LRk"),
    (ways.STOP_KEEPALIVED, SECOND, "bk iiiR iiiii i iii ssk", "bk iiiR iiiii i iii ssk"),
    (ways.KILLALL, AGENT, "ba aaaa aRRRR R RaS LRO", "ba aaaa aRRRR R RaS LRO"),
]:
    WAYS[f"CommandDrill {command} on {target}"] = (
        with_engine,
        Caller.COMMAND_DRILL,
        partial(ways.try_command_drill, command, target=target),
    )
    WAYS[f"plain {command} on {target}"] = (
        plain,
        Caller.PLAIN_DRILL,
        partial(ways.try_plain_drill, command, target=target),
    )
for kind in RollKind:
    if kind is not RollKind.REPLACE:
        row = f"bk RRRR RRRR{'v' if kind is RollKind.UPGRADE else 'R'} R RRS RRk"
        WAYS[kind] = (row, Caller.ROLL, partial(ways.try_roll, kind))


def read_row(name):
    responses = {
        "R": Response.REFUSED,
        **dict.fromkeys(WARNS, Response.WARNS),
        **dict.fromkeys(NOT_APPLICABLE, Response.NOT_APPLICABLE),
    }
    letters = WAYS[name][0].replace(" ", "")
    return {key: responses[letter] for key, letter in zip(OBSTACLES, letters, strict=True)}


def observe_response(name, lab, pattern):
    outcome = WAYS[name][2](lab)
    if re.search(pattern, "\n".join(outcome.refusals)):
        return Response.REFUSED
    if re.search(pattern, "\n".join(outcome.warnings)):
        return Response.WARNS
    return Response.NOT_APPLICABLE


@pytest.mark.thorough
@pytest.mark.parametrize("question", OBSTACLES)
def test_each_way_responds_to_the_obstacle_as_the_table_says(request, question):
    needs_agents = question in {Question.OTHER_AGENTS, Question.LAST_AGENT}
    lab = request.getfixturevalue("lab_with_agents" if needs_agents else "lab")
    cause_obstacle, pattern = OBSTACLES[question]
    cause_obstacle(lab)
    observed = {name: observe_response(name, lab, pattern) for name in WAYS}
    assert observed == {name: read_row(name)[question] for name in WAYS}


@pytest.mark.thorough
def test_no_way_objects_to_a_healthy_cluster(lab):
    for name, (_, _, attempt) in WAYS.items():
        assert attempt(lab) == ways.Outcome(), name


@pytest.mark.parametrize("caller", Caller)
def test_the_rows_of_each_caller_add_up_to_its_policy(caller):
    rows = [read_row(name) for name in WAYS if WAYS[name][1] is caller]
    for question in Question:
        keys = [question, ETCD_PORT] if question is Question.PORTS else [question]
        strictest = min((row[key] for row in rows for key in keys), key=list(Response).index)
        assert strictest is POLICIES[caller][question], question


def test_every_built_in_drill_has_a_row():
    pattern = re.compile(r"(?m)^class (\w+)\(\w*Drill\):")
    drills = {name for path in modules().values() for name in pattern.findall(path.read_text())}
    # One is abstract, and the other stops only keepalived.
    assert drills - {name.split()[0] for name in WAYS} == {"WorkerDrill", "VipFailover"}


def test_a_drill_can_accept_what_a_roll_can():
    load_procedure()
    acceptable = {declared.gate.id for declared in ROLL.list_gates() if declared.acceptable}
    assert acceptable & set(Question) == set(ACCEPTABLE)
