"""Tests of which gates are selected and in which order they run."""

import re

import pytest

from rke2_acceptance.procedures.gates import GATES
from selftests.session.suite import WETOPI, suite

pytestmark = pytest.mark.thorough


RUNBOOK = [gate.id for gate in GATES]


def planned(*args):
    """Return the ids of the gates that `--plan` lists for these arguments."""
    result = suite("--plan", f"--inventory={WETOPI}", *args)
    assert result.status == 0, result.text
    return re.findall(r"^([A-Z]\d?\.[\w-]+)(?:\[|  )", result.text, re.MULTILINE)


def test_a_run_without_a_target_exits_4_and_names_both_options():
    result = suite()
    assert result.status == 4
    assert "--inventory" in result.text
    assert "--lab" in result.text
    assert "Traceback" not in result.text


@pytest.mark.parametrize(
    "args",
    [
        ["tests/phase_c", "tests/phase_b"],
        ["-m", "gate_c or gate_b"],
        ["--ff", "-p", "cacheprovider"],
        ["tests/phase_c/test_gates.py", "tests/phase_b/test_gates.py", "tests/phase_c"],
        ["-k", "etcd or keepalived or api"],
    ],
    ids=" ".join,
)
def test_gates_always_run_in_the_runbooks_order(args):
    order = planned(*args)
    assert order
    assert order == sorted(order, key=RUNBOOK.index)


def test_a_per_node_gate_is_one_test_per_control_plane_in_inventory_order():
    result = suite("--collect-only", "-q", f"--inventory={WETOPI}", "--gate=C.3")
    assert re.findall(r"::.*\[(.*)\]", result.text) == ["rke-cp01", "rke-cp02", "rke-cp03"]


def test_a_per_node_gate_can_be_listed_without_an_inventory():
    result = suite("--collect-only", "-q", "-m", "gate_c")
    assert result.status == 0
    assert "each-control-plane" in result.text


def test_gates_can_be_named():
    assert planned("--gate=C.4,B.1", "--gate=B.6") == ["B.1", "B.6", "C.4"]


def test_nothing_selected_is_exit_5():
    assert suite("-m", "gate_g and not gate_g", f"--inventory={WETOPI}").status == 5


def test_the_environment_can_name_the_inventory(tmp_path):
    # In a directory without tests, plain pytest selects the built-in gates.
    result = suite("--plan", "--gate=B.1", cwd=tmp_path, RKE2_INVENTORY=WETOPI)
    assert result.status == 0
    assert "B.1" in result.text
    result = suite("--plan", "--gate=B.1", RKE2_INVENTORY=WETOPI)
    assert result.status == 0
    assert "$RKE2_INVENTORY" in result.text


def test_the_plan_contacts_nothing_and_logs_nothing(tmp_path):
    result = suite("--plan", "-m", "gate_c", f"--inventory={WETOPI}", f"--reports={tmp_path}/r")
    assert result.status == 0
    assert "rke-cp02 $ systemctl show" in result.text
    assert "wetopi-ops01" in suite("--plan", "--gate=B.4", f"--inventory={WETOPI}").text
    assert not (tmp_path / "r").exists()


def test_the_rules_for_gates_do_not_apply_to_selftests():
    result = suite("selftests/session/test_prerequisites.py", "-q", "-k", "order")
    assert result.status == 0, result.text


def test_a_gate_can_be_selected_by_its_id_as_a_keyword(tmp_path):
    result = suite("--lab", f"--reports={tmp_path}", "-k", "0.7")
    assert (result.status, "PASS  0.7" in result.text) == (0, True), result.text
    assert list(tmp_path.rglob("*.html"))


def test_a_plan_without_workers_has_no_gate_of_a_worker(tmp_path):
    result = suite("--lab", "--lab-nodes=3", f"--reports={tmp_path}", "--plan", "-m", "gate_d")
    assert result.status == 0, result.text
    assert "\nD.1" not in result.text
