"""Tests that a keepalived in the FAULT state is found by its journal."""

import json

import pytest

from rke2_acceptance.components.vip.fault_state import JOURNAL_COMMAND
from rke2_acceptance.components.vip.keepalived import Keepalived
from selftests.components.gate_runner import run_gate
from selftests.components.texts import CAT_CONF, conf
from selftests.components.world import Reply, healthy

CP = "rke-cp02"
START = "Starting Keepalived v2.2.8 (04/04,2023)"
RELOAD = "Reloading ..."
FAULT = "(VI_1) Entering FAULT STATE"
BACKUP = "(VI_1) Entering BACKUP STATE"
SUCCEEDED = "VRRP_Script(check_rke2_api) succeeded"
FAILED = "VRRP_Script(check_rke2_api) failed (exited with status 1)"


def write_journal(*invocations):
    rows = (
        {"__REALTIME_TIMESTAMP": "1", "_SYSTEMD_INVOCATION_ID": f"{number:032}", "MESSAGE": text}
        for number, lines in enumerate(invocations)
        for text in lines
    )
    return Reply("".join(f"{json.dumps(row)}\n" for row in rows))


def build_world(journal):
    world = healthy()
    (request,) = Keepalived.is_in_fault.first_requests(world.cluster, world.cluster.node(CP))
    world.say(CP, request.command, journal)
    return world


def is_in_fault(world):
    return Keepalived(world.cluster, world).is_in_fault(world.cluster.node(CP))


@pytest.mark.parametrize(
    ("journal", "expected"),
    [
        (write_journal([START, f"{BACKUP} (init)", FAULT, SUCCEEDED]), True),
        (write_journal(["VRRP_Instance(VI_1) Entering FAULT STATE"]), True),
        (write_journal([BACKUP], [START, FAULT, "Reloading ..."]), True),
        (write_journal([FAULT, "(INGRESS) Entering BACKUP STATE"]), True),
        (write_journal([START, "(VI_1): entering FAULT state (interface eth0 down)"]), True),
        # It logs no state if its script has never succeeded.
        (write_journal([START, "Startup complete", FAILED]), True),
        (write_journal([START, "VRRP_Script(check_rke2_api) timed_out"]), True),
        (write_journal([START]), True),
        (write_journal([START, FAILED, RELOAD]), True),
        (write_journal([START, BACKUP, RELOAD, "(VI_1) entering FAULT state"]), True),
        (write_journal([START, FAILED, "(INGRESS) Entering BACKUP STATE"]), True),
        (write_journal([START, FAILED, SUCCEEDED, BACKUP]), False),
        (write_journal([START, FAILED], [START, SUCCEEDED, BACKUP]), False),
        # A script with a weight, or one of another instance, fails without a change of state.
        (write_journal([START, f"{BACKUP} (init)", FAILED]), False),
        # A reload logs no state for an instance that works, even under a new name.
        (write_journal([START, BACKUP, RELOAD]), False),
        (write_journal([START, FAILED, "(OLD) Entering BACKUP STATE", RELOAD]), False),
        # The journal no longer has the start, or keepalived logs to a file.
        (write_journal([FAILED, SUCCEEDED]), False),
        (write_journal(["Starting keepalived.service - Keepalive Daemon..."]), False),
        (write_journal([BACKUP, FAILED, SUCCEEDED]), False),
        (write_journal([BACKUP, FAILED, "(VI_1) Changing effective priority from 9 to 7"]), False),
        # keepalived starts like this while its check script has not yet succeeded.
        (write_journal([START, FAULT, SUCCEEDED, BACKUP]), False),
        (write_journal([FAULT, "(VI_1) Entering MASTER STATE"]), False),
        (write_journal([BACKUP, "(INGRESS) Entering FAULT STATE"]), False),
        (write_journal([FAULT], [SUCCEEDED]), False),
        (write_journal([FAULT, START, BACKUP]), False),
        (write_journal(), False),
        (Reply("not JSON\n"), False),
        (Reply(stderr="sudo: a password is required\n", rc=1), False),
        (Reply(silent="no response"), False),
    ],
)
def test_only_the_last_state_of_the_vips_instance_in_this_invocation_counts(journal, expected):
    assert is_in_fault(build_world(journal)) is expected


@pytest.mark.parametrize(
    "config", [Reply(silent="no response"), Reply(conf(CP).replace("20/", "9/"))]
)
@pytest.mark.parametrize(("last", "expected"), [("FAULT", True), ("BACKUP", False)])
def test_the_last_line_decides_if_the_vips_instance_is_unknown(config, last, expected):
    world = build_world(write_journal([FAULT, f"(OTHER) Entering {last} STATE"]))
    world.say(CP, CAT_CONF, config)
    assert is_in_fault(world) is expected


@pytest.mark.parametrize(
    ("lines", "expected"),
    [
        # These are the lines of keepalived 2.2.7, whose other instance tracks a failing script.
        (["VRRP_Group(both) Syncing instances to FAULT state"], True),
        ([BACKUP], False),
        (["(VI_2) Entering BACKUP STATE", RELOAD], True),
    ],
)
def test_another_instance_counts_only_if_it_keeps_the_vips_instance_silent(lines, expected):
    world = build_world(write_journal([START, "VRRP_Script(ingress) failed", *lines]))
    other = "vrrp_instance VI_2 {\n virtual_ipaddress {\n 10.72.0.19/24\n }\n}\n"
    world.say(CP, CAT_CONF, Reply(conf(CP) + other))
    assert is_in_fault(world) is expected


def test_the_gate_reads_the_journal_again_before_it_warns():
    world = build_world(write_journal([START, FAILED]))
    recovered = write_journal([START, FAILED, SUCCEEDED, BACKUP])
    world.say(CP, JOURNAL_COMMAND, write_journal([START, FAILED]), recovered)
    assert not run_gate(world, "C.3", CP).expect("PASS").facts.get("remarks")


@pytest.mark.parametrize(("line", "count"), [(FAULT, 1), (FAILED, 1), (BACKUP, 0)])
def test_the_gate_only_warns(line, count):
    outcome = run_gate(build_world(write_journal([START, line])), "C.3", CP).expect("PASS")
    warnings = outcome.facts.get("remarks", [])
    assert ["FAULT state" in warning for warning in warnings] == [True] * count
