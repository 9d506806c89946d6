"""The runbook's sizes, nodes and commands, each changed in one file of a copy of the suite."""

import json
import shutil

import pytest

from rke2_acceptance.procedures.gates import Phase
from rke2_acceptance.records.applylog.declarations import DIGEST_FACT
from selftests.drills import killing
from selftests.drills.killed import FAULT_STEPS
from selftests.drills.outliving import UNCUT_COMMAND_LIMIT
from selftests.drills.test_killed_workers import READ_ONLY, workers
from selftests.passed import pass_all_before, pass_also
from selftests.session.own_gates import round_counter
from selftests.session.own_gates.runbook_edits import Checkout
from selftests.session.suite import log_lines, suite

pytestmark = pytest.mark.thorough

NETWORK = "tests/f/test_1_network.py"
PROBES = "--gate=F1.d,F1.e,F1.ping,F1.trace,F1.3300,F1.6789"


@pytest.fixture
def checkout(tmp_path):
    return Checkout(tmp_path)


def get_record(checkout, gate_id):
    lines = (line for line in log_lines(checkout.reports) if line["kind"] == "gate")
    return [line for line in lines if line["gate"] == gate_id][-1]


def test_other_options_for_the_ping(checkout):
    pass_all_before(checkout.reports, Phase.F)
    pass_also(checkout.reports, "F0.plan", "F0.apply")
    shutil.copy(round_counter.__file__, checkout.path)

    def count_rounds():
        checkout.run(PROBES, "-p", "round_counter")
        return json.loads((checkout.path / "rounds.json").read_text())

    rounds = count_rounds()
    # The other gates find their probes in the phase's batch.
    assert list(rounds) == ["F1.d"]
    assert "ping -n -c 3 -W 2 192.168.96.10" in str(get_record(checkout, "F1.ping"))

    checkout.edit(NETWORK, "-c 3 -W 2 {monitor}", "-q -c 5 -i 0.25 {monitor}")
    plan = checkout.run(PROBES, "--plan")
    assert "$ ping -n -q -c 5 -i 0.25 192.168.96.10" in plan
    assert "-c 3 -W 2 192.168.96.10" not in plan
    assert count_rounds() == rounds
    record = get_record(checkout, "F1.ping")
    assert DIGEST_FACT in record["facts"]
    assert "ping …" in str(record)
    assert "packets transmitted" not in str(record)
    assert "-i 0.25" not in str(log_lines(checkout.reports))
    assert DIGEST_FACT not in get_record(checkout, "F1.e")["facts"]


@pytest.mark.extended
def test_an_edited_probe_may_not_disrupt_a_node(checkout):
    pass_all_before(checkout.reports, Phase.F)
    pass_also(checkout.reports, "F0.plan", "F0.apply")
    checkout.edit(NETWORK, 'PING = "', 'PING = "sudo systemctl reboot; ')
    assert "its command was not sent" in checkout.run("--gate=F1.ping", status=1)


def test_a_larger_volume(checkout):
    pass_all_before(checkout.reports, Phase.G)
    checkout.edit("tests/f/test_3_volume.py", '"1Gi"', '"20Gi"')
    checkout.run("--gate=F2.bound")
    facts = get_record(checkout, "F2.bound")["facts"]
    assert DIGEST_FACT in facts
    assert "The claim of 20Gi was Bound" in facts["observed"]
    # The evidence has the claim as the API returned it.
    assert "20Gi" in str(get_record(checkout, "F2.bound")["evidence"])


def test_the_reboot_of_another_agent(checkout):
    pass_all_before(checkout.reports, Phase.W)
    pass_also(checkout.reports, "W-1")
    checkout.edit("tests/w/test_gates.py", 'node="second agent"', 'node="rke-cp02"')
    refusal = "the inventory has no agent named rke-cp02"
    assert f"REFUSED: {refusal}" in checkout.run("--gate=W-2", "--plan")
    assert refusal in checkout.run("--gate=W-2", "--authorize=Ada", status=1)
    assert not [line for line in log_lines(checkout.reports) if line.get("state") == "sending"]

    checkout.edit("tests/w/test_gates.py", "rke-cp02", "rke-platform03")
    checkout.run("--gate=W-2", "--authorize=Ada")
    facts = get_record(checkout, "W-2")["facts"]
    assert DIGEST_FACT in facts
    assert "During the drill on rke-platform03" in str(facts["observed"])


@pytest.mark.extended
def test_the_next_run_uncordons_the_agent_that_the_log_names(checkout):
    checkout.edit("tests/w/test_gates.py", 'node="first agent"', 'node="rke-platform03"')
    shutil.copy(killing.__file__, checkout.path)
    with workers(checkout.path, command=UNCUT_COMMAND_LIMIT) as (lab, runners):
        killed = suite(
            *("-p", "killing", "--gate=W-1", "--authorize=ada", "--operator=ada@desk"),
            *(f"--inventory={lab.inventory}", f"--reports={runners.reports}"),
            cwd=checkout.path,
            fresh=True,
            KILL_GATE="W-1",
            KILL_AT=str(FAULT_STEPS["W-1"]),
            KILL_WITH="SIGKILL",
            KILL_NOTE=str(checkout.path / "note"),
        )
        assert killed.status == -9, killed.text
        # This run has the released test, which would choose rke-platform01.
        assert "rke-platform03 was uncordoned" in runners.run(READ_ONLY).text
        assert lab.inside(lab.unhealthy) == []
        lab.release()
