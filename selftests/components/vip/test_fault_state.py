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
        (write_journal([START, f"{BACKUP} (init)", "VRRP_Script(check_rke2_api) timed out"]), True),
        (write_journal([START, FAILED, "(INGRESS) Entering BACKUP STATE"]), True),
        (write_journal([START, FAILED, SUCCEEDED, BACKUP]), False),
        (write_journal([START, FAILED], [START, SUCCEEDED]), False),
        (write_journal([BACKUP, FAILED, SUCCEEDED]), False),
        (write_journal([BACKUP, FAILED, "(VI_1) Changing effective priority from 9 to 7"]), False),
        # keepalived starts like this while its check script has not yet succeeded.
        (write_journal([START, FAULT, SUCCEEDED, BACKUP]), False),
        (write_journal([FAULT, "(VI_1) Entering MASTER STATE"]), False),
        (write_journal([BACKUP, "(INGRESS) Entering FAULT STATE"]), False),
        (write_journal([FAULT], [SUCCEEDED]), False),
        (write_journal([FAULT, START]), False),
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
    ("script", "config"),
    [
        ("ingress", conf(CP) + 'vrrp_script ingress {\n script "/bin/false"\n}\n'),
        ("check_rke2_api", conf(CP).replace("rise 2", "rise 2\n weight -20")),
    ],
)
def test_a_script_that_the_vips_instance_can_do_without_is_no_fault(script, config):
    journal = write_journal([START, BACKUP, f"VRRP_Script({script}) failed"])
    assert is_in_fault(build_world(journal))
    world = build_world(journal)
    world.say(CP, CAT_CONF, Reply(config))
    assert not is_in_fault(world)


def test_the_gate_reads_the_journal_again_before_it_warns():
    world = build_world(write_journal([FAILED]))
    recovered = write_journal([FAILED, SUCCEEDED, BACKUP])
    world.say(CP, JOURNAL_COMMAND, write_journal([FAILED]), recovered)
    assert not run_gate(world, "C.3", CP).expect("PASS").facts.get("remarks")


@pytest.mark.parametrize(("line", "count"), [(FAULT, 1), (FAILED, 1), (BACKUP, 0)])
def test_the_gate_only_warns(line, count):
    outcome = run_gate(build_world(write_journal([line])), "C.3", CP).expect("PASS")
    warnings = outcome.facts.get("remarks", [])
    assert ["FAULT state" in warning for warning in warnings] == [True] * count
