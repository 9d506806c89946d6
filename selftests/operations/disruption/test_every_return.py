"""Crosses every way in which a drill takes a node down with every way not to return.

A drill begins on a healthy lab. Its fault switches its client to a second lab, on which the node
has not returned. The drills' own checks are left out, so that only the shared rule can notice that.
"""

from contextlib import closing
from dataclasses import replace
from functools import partial
from unittest.mock import Mock

import pytest

from rke2_acceptance.common.findings.verdicts import CheckFailedError, InconclusiveError
from rke2_acceptance.components.control_plane.outage import ControlPlaneOutage
from rke2_acceptance.drills.command_drill import CommandDrill
from rke2_acceptance.drills.disruptive_commands import list_effects
from rke2_acceptance.drills.recovery import UndoFailedError
from rke2_acceptance.session.changes.health import DRILL_HEALTH_CHECKS
from rke2_acceptance.session.changes.server_guard import ServerGuard
from selftests.drills.refusals.harness import Hosts, run
from selftests.drills.runbook_drills import build_drain, build_outage, build_reboot
from selftests.operations.disruption import ways
from selftests.operations.disruption.test_every_way import inject
from selftests.operations.restore.harness import AGENT, SECOND, RestoreLab

pytestmark = pytest.mark.thorough

COMMANDS = ("systemctl restart 'rke2-*'", f"{ways.KILLALL}; systemctl start 'rke2-*'", ways.REBOOT)
BUILT_IN_DRILLS = {
    SECOND: [build_outage],
    AGENT: [partial(build_drain, record=Mock()), partial(build_reboot, record=Mock())],
}


def stop_rke2(lab, name):
    lab.on(name, f"systemctl stop rke2-{'agent' if name == AGENT else 'server'}")


def with_fault(fault):
    return lambda lab, name: inject(f"{fault}: {{node: {name}}}", lab)


FAILURES = {
    "unreachable": RestoreLab.disconnect,
    "inactive": stop_rke2,
    "cilium": with_fault("agent-down"),
    "kube-proxy": with_fault("kube-proxy-missing"),
    "taint": with_fault("agent-not-serving"),
}
"""Each way not to return, by a text that the drill's message must contain."""
SERVER_FAILURES = FAILURES | {
    "API server": with_fault("api-not-ready"),
    "did not return": with_fault("etcd-member-down"),
}


def run_with_engine(build_drill, name, before, after):
    client = ways.Client(before)
    checks = replace(DRILL_HEALTH_CHECKS, check_disruption=lambda *_: ())
    context = Hosts(before.cluster).build_context(checks=checks)
    context = replace(context, client=client, clear_cache=client.clear_cache)
    context.change = lambda *_, **__: setattr(client, "_lab", after)
    for method in ("arm", "disarm", "require_still_armed", "remove_step_units"):
        setattr(context, method, Mock())
    node = before.cluster.node(name)
    drill = build_drill(context)
    drill.prepare = lambda: node
    drill.list_candidates = lambda: [node]
    drill.confirm_fault = lambda: "it is down"
    for method in ("check_health", "check_during_fault", "wait_for_recovery"):
        setattr(drill, method, tuple)
    if isinstance(drill, ControlPlaneOutage):
        drill.target = node
    run(drill)


def run_plain_drill(command, name, before, after):
    client = ways.Client(before)
    guard = ServerGuard(before.cluster, client, Mock())
    guard._check_obstacles = Mock()
    guard.measure_before_test()
    guard.admit_commands({before.cluster.node(name): list_effects(command)})
    client._lab = after
    guard.wait_for_servers(Mock())


def list_ways(name, before, after):
    before.set_limits(peer_rejoin=0.0, reboot=0.0, server_stop=0.0, ready_holds=0.0, lease_age=1e6)
    build = partial(CommandDrill, node=before.cluster.node(name), undo_command="true", probe="true")
    for build_drill in BUILT_IN_DRILLS[name]:
        yield partial(run_with_engine, build_drill, name, before, after)
    for command in COMMANDS:
        yield partial(run_with_engine, partial(build, fault_command=command), name, before, after)
        yield partial(run_plain_drill, command, name, before, after)


@pytest.fixture(scope="module")
def healthy_lab(tmp_path_factory):
    with closing(RestoreLab(tmp_path_factory.mktemp("healthy"))) as lab:
        yield lab


@pytest.mark.parametrize(
    ("name", "failure"),
    [(SECOND, failure) for failure in SERVER_FAILURES] + [(AGENT, failure) for failure in FAILURES],
)
def test_no_way_passes_unless_the_node_has_returned(healthy_lab, lab, name, failure):
    SERVER_FAILURES[failure](lab, name)
    for run_way in list_ways(name, healthy_lab, lab):
        with pytest.raises((CheckFailedError, InconclusiveError, UndoFailedError)) as raised:
            run_way()
        assert name in str(raised.value)
        assert failure in str(raised.value)


@pytest.mark.parametrize("name", [SECOND, AGENT])
def test_no_way_waits_for_what_was_absent_or_unhealthy_before(lab, name):
    FAILURES["cilium"](lab, name)
    FAILURES["kube-proxy"](lab, name)
    for run_way in list_ways(name, lab, lab):
        run_way()
