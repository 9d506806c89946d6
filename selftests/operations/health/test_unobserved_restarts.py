"""H13 reports a unit that was already crash-looping before the first health run."""

from datetime import UTC, datetime, timedelta

import pytest

from selftests.operations.health.harness import fault, reply
from selftests.operations.health.node_changes import SERVER, write

pytestmark = pytest.mark.thorough


def restarted(times, hours_ago, zone="UTC", prefix=""):
    started = datetime.now(UTC) - timedelta(hours=hours_ago)
    output = (
        "Id=rke2-server.service\nLoadState=loaded\nActiveState=active\nSubState=running\n"
        f"UnitFileState=enabled\nNRestarts={times}\n"
        f"ExecMainStartTimestamp={started:%a %F %T} {zone}\n"
    )
    return reply(SERVER, f"^{prefix}systemctl show .*NRestarts.* rke2-server", output)


@pytest.mark.parametrize("unit", ["rke2-server", "keepalived"])
def test_thousands_of_restarts_fail_the_first_run_and_the_next(lab, unit):
    for times in (4000, 4001):
        result = lab.run("H13", fault("unit-restarted", unit=unit, times=times))
        assert (result.verdict, result.codes) == ("FAIL", {"H13.restarts"})
        assert f"{unit}.service {times} times, most recently" in result.text


@pytest.mark.parametrize(("times", "level"), [(2, None), (3, "WARN"), (20, "WARN"), (21, "FAIL")])
def test_restarts_above_the_daily_rate_warn_until_they_exceed_the_total(lab, times, level):
    result = lab.run("H13", restarted(times, hours_ago=1))
    assert result.levels.get(f"H13.restarts {SERVER}") == level
    assert (f"{times} times" in result.text) is bool(level)


def test_a_crash_loop_that_ended_more_than_a_day_ago_passes(lab):
    assert lab.run("H13", restarted(4000, hours_ago=25)).findings == []


def test_the_time_of_the_last_restart_is_read_in_utc(lab):
    changes = [restarted(4000, 28, zone="PST"), restarted(4000, 20, prefix="TZ=UTC ")]
    assert "most recently 20 hours ago" in lab.run("H13", *changes).text


def test_rare_restarts_during_a_long_uptime_pass(lab):
    uptime = write("/proc/uptime", f"{300 * 86400} 0\n")
    assert lab.run("H13", restarted(30, hours_ago=1), uptime).findings == []


def test_after_a_day_of_runs_only_new_restarts_count(lab):
    lab.run("H13", restarted(4000, hours_ago=100), ago=timedelta(hours=25))
    assert lab.run("H13", restarted(4001, hours_ago=1)).findings == []
