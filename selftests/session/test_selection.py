"""What is selected, and in which order."""

import re

import pytest

from rke2_acceptance.gates import GATES
from selftests.session.suite import WETOPI, suite

RUNBOOK = [gate.id for gate in GATES]


def planned(*args):
    ended = suite("--plan", f"--inventory={WETOPI}", *args)
    assert ended.status == 0, ended.text
    return re.findall(r"^([A-Z]\d?\.[\w-]+)(?:\[|  )", ended.text, re.MULTILINE)


def test_no_target_is_exit_4_and_names_both_ways():
    ended = suite()
    assert ended.status == 4
    assert "--inventory" in ended.text
    assert "--lab" in ended.text
    assert "Traceback" not in ended.text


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
def test_the_runbooks_order_holds_whatever_is_given(args):
    order = planned(*args)
    assert order
    assert order == sorted(order, key=RUNBOOK.index)


def test_a_per_node_gate_is_one_test_per_control_plane_in_inventory_order():
    ended = suite("--collect-only", "-q", f"--inventory={WETOPI}", "--gate=C.3")
    assert re.findall(r"::.*\[(.*)\]", ended.text) == ["rke-cp01", "rke-cp02", "rke-cp03"]


def test_a_per_node_gate_can_be_listed_without_an_inventory():
    ended = suite("--collect-only", "-q", "-m", "gate_c")
    assert ended.status == 0
    assert "each-control-plane" in ended.text


def test_gates_can_be_named():
    assert planned("--gate=C.4,B.1", "--gate=B.6") == ["B.1", "B.6", "C.4"]


def test_nothing_selected_is_exit_5():
    assert suite("-m", "gate_g and not gate_g", f"--inventory={WETOPI}").status == 5


def test_the_environment_can_name_the_inventory(tmp_path):
    ended = suite("--plan", "--gate=B.1", cwd=tmp_path, RKE2_INVENTORY=WETOPI)
    assert ended.status in {4, 5}
    ended = suite("--plan", "--gate=B.1", RKE2_INVENTORY=WETOPI)
    assert ended.status == 0
    assert "$RKE2_INVENTORY" in ended.text


def test_the_plan_contacts_nothing_and_logs_nothing(tmp_path):
    ended = suite("--plan", "-m", "gate_c", f"--inventory={WETOPI}", f"--reports={tmp_path}/r")
    assert ended.status == 0
    assert "rke-cp02 $ systemctl show" in ended.text
    assert "wetopi-ops01" in suite("--plan", "--gate=B.4", f"--inventory={WETOPI}").text
    assert not (tmp_path / "r").exists()


def test_the_embedded_suite_is_untouched_by_the_gates_rules():
    ended = suite("selftests/session/test_prerequisites.py", "-q", "-k", "order")
    assert ended.status == 0, ended.text


def test_a_gate_is_found_as_people_type_it(tmp_path):
    ended = suite("--lab", f"--reports={tmp_path}", "-k", "0.7")
    assert (ended.status, "PASS  0.7" in ended.text) == (0, True), ended.text
    assert list(tmp_path.rglob("*.html"))


def test_a_plan_without_workers_has_no_gate_of_a_worker(tmp_path):
    ended = suite("--lab", "--lab-nodes=3", f"--reports={tmp_path}", "--plan", "-m", "gate_d")
    assert ended.status == 0, ended.text
    assert "\nD.1" not in ended.text
