"""A plain drill is refused only for its first stop of a working server."""

from contextlib import nullcontext

import pytest

from rke2_acceptance.drills.locks import DrillRefusedError
from rke2_acceptance.session.changes.drill_obstacles import ObstacleCheck
from selftests.operations.disruption import ways
from selftests.operations.disruption.test_every_way import inject, install_next_release
from selftests.operations.restore.harness import FIRST, SECOND, THIRD
from selftests.operations.restore.test_startup import add_settings


def test_a_restart_that_may_repair_the_api_only_warns(lab):
    activity = ways.start_plain_drill(lab, outcome := ways.Outcome())
    inject(f"api-not-ready: {FIRST}, api-not-ready: {THIRD}", lab)
    ways.announce_command(activity, SECOND, ways.RESTART)
    assert "its API server is not ready" in str(outcome.warnings)


def test_a_server_that_cannot_start_is_refused_after_another_one_but_not_in_teardown(lab):
    add_settings(lab, THIRD, "resolv-conf: /etc/missing")
    activity = ways.start_plain_drill(lab, ways.Outcome())
    ways.announce_command(activity, SECOND, ways.RESTART)
    with pytest.raises(DrillRefusedError, match=f"--accept='next.prerequisites={THIRD}"):
        ways.announce_command(activity, THIRD, ways.RESTART)
    activity = ways.start_plain_drill(lab, ways.Outcome())
    activity.guard.is_in_teardown = True
    ways.announce_command(activity, THIRD, ways.RESTART)


@pytest.mark.parametrize(
    ("fault", "message"), [("keepalived-stopped", "next.vip"), ("api-refused", "is not ready")]
)
def test_an_earlier_obstacle_refuses_a_later_server_but_no_total_outage(lab, fault, message):
    inject(f"{fault}: {FIRST}, {fault}: {THIRD}", lab)
    activity = ways.start_plain_drill(lab, ways.Outcome())
    ways.announce_command(activity, THIRD, ways.RESTART)
    with pytest.raises(DrillRefusedError, match=message):
        ways.announce_command(activity, SECOND, ways.STOP)
    activity = ways.start_plain_drill(lab, ways.Outcome())
    for name in (THIRD, FIRST, SECOND):
        ways.announce_command(activity, name, ways.STOP)


@pytest.mark.parametrize("command", [ways.RESTART, ways.STOP_KEEPALIVED])
@pytest.mark.parametrize("was_in_fault", [False, True])
def test_only_a_standby_that_the_drill_has_taken_excuses_the_vip(
    lab, monkeypatch, command, was_in_fault
):
    monkeypatch.setattr(ObstacleCheck, "is_in_fault", lambda *_: was_in_fault)
    inject(f"keepalived-stopped: {FIRST}", lab)
    activity = ways.start_plain_drill(lab, ways.Outcome())
    ways.announce_command(activity, THIRD, command)
    inject(f"keepalived-stopped: {THIRD}", lab)
    with pytest.raises(DrillRefusedError, match=r"next\.vip") if was_in_fault else nullcontext():
        ways.announce_command(activity, SECOND, command)


def test_a_blocked_etcd_port_refuses_the_stop_unless_it_is_accepted_or_in_teardown(lab):
    inject(f"port-closed: {{node: {THIRD}, port: 2380}}", lab)
    activity = ways.start_plain_drill(lab, ways.Outcome())
    with pytest.raises(DrillRefusedError, match=f"--accept='next.rejoin={SECOND}"):
        ways.announce_command(activity, SECOND, ways.RESTART)
    activity = ways.start_plain_drill(lab, ways.Outcome())
    activity.guard.accepted = {f"next.rejoin={SECOND}": "the drill opens it"}
    ways.announce_command(activity, SECOND, ways.RESTART)
    activity = ways.start_plain_drill(lab, ways.Outcome())
    activity.guard.is_in_teardown = True
    ways.announce_command(activity, SECOND, ways.RESTART)


def test_a_staged_version_refuses_the_restart_but_no_undo(lab):
    install_next_release(lab)
    activity = ways.start_plain_drill(lab, ways.Outcome())
    with pytest.raises(DrillRefusedError, match="activate the new version with an upgrade"):
        ways.announce_command(activity, SECOND, ways.RESTART)
    activity = ways.start_plain_drill(lab, ways.Outcome())
    activity.guard.is_in_teardown = True
    ways.announce_command(activity, SECOND, ways.RESTART)


def test_a_drill_may_install_a_version_after_it_has_stopped_the_node(lab):
    activity = ways.start_plain_drill(lab, ways.Outcome())
    ways.announce_command(activity, SECOND, ways.STOP)
    install_next_release(lab)
    ways.announce_command(activity, SECOND, ways.RESTART)
