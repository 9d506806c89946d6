"""The manual's changes to the runbook, each made in one file of a copy and run on the lab."""

import pytest

from rke2_acceptance.procedures.gates import Phase
from selftests.passed import pass_all_before
from selftests.session.own_gates.runbook_edits import move_test, read_example
from selftests.session.suite import log_lines, verdicts

pytestmark = pytest.mark.thorough


def test_another_limit_and_another_order_in_phase_c(checkout):
    pass_all_before(checkout.reports, Phase.C)
    name, old, new = read_example("Give C.5 another limit")
    checkout.edit(name, old, new)
    path = checkout.path / name
    path.write_text(move_test(path.read_text(), "C.8", above="C.7"))
    checkout.run("-m", "gate_c", "--authorize=Ada")
    assert checkout.order.endswith("C.5 C.6 C.8 C.7")
    assert "vip_failover raised from 10 to 15 s" in str(log_lines(checkout.reports))


def test_another_name_and_a_step_before_the_restore(checkout):
    pass_all_before(checkout.reports, Phase.F6)
    checkout.edit(*read_example("Give P2's snapshot another name"))
    name, old, new = read_example("Add a step between P3 and P4")
    checkout.edit(name, old, new)
    checkout.run("-m", "destructive", "--authorize=Ada", status=1)
    assert "P3 P3.offsite P4" in checkout.order
    assert "etcd-snapshot save --name before-cilium" in str(log_lines(checkout.reports))
    assert verdicts(checkout.reports).get("F6-3", "BLOCKED") == "BLOCKED"

    checkout.edit(name, "/srv/offsite", "/tmp")
    checkout.run("-m", "destructive", "--authorize=Ada")
    checkout.run("--gate=E.0")


def test_a_step_before_the_secret(checkout):
    pass_all_before(checkout.reports, Phase.G)
    checkout.edit(*read_example("Add a step before the Secret of G.3"))
    assert "G.token" in checkout.run("--gate=G.3", status=1)
    checkout.run("--gate=G.token,G.3", "--attest=G.token=seen on GitHub", "--operator=Ada")
    assert checkout.order.endswith("G.token G.3")


def test_a_number_in_place_of_a_named_limit_is_a_deviation(checkout):
    pass_all_before(checkout.reports, Phase.D)
    checkout.edit("tests/d/test_gates.py", '@retry(within="nodes_ready"', "@retry(within=900")
    checkout.run("--gate=D.6")
    assert "nodes_ready raised from 600 to 900 s" in str(log_lines(checkout.reports))


@pytest.mark.extended
def test_the_lab_says_that_it_lacks_a_flag(checkout):
    pass_all_before(checkout.reports, Phase.F6)
    checkout.edit("tests/f6/test_gates.py", "save --name {name}", "save --new-flag --name {name}")
    text = checkout.run("--gate=F6-1,P1,P2", "--authorize=Ada", status=1)
    assert "the lab does not simulate" in text
    assert "--scenario" in text


def test_health_runs_although_a_phase_has_a_syntax_error(checkout):
    checkout.edit("tests/phase_c/test_gates.py", "limits.vip_failover,", "(")
    checkout.run("-m", "health")
    assert "the file has a syntax error" in checkout.run("-m", "gate_c", status=4)


@pytest.mark.extended
def test_other_targets_and_an_accepted_filter_in_the_connectivity_test(checkout):
    pass_all_before(checkout.reports, Phase.D2)
    name, old, new = read_example("Run the connectivity test without the Internet")
    checkout.edit(name, old, new)
    checkout.run("--gate=D2.connectivity")
    checkout.edit(name, "--curl-insecure ", "--test '!l7' ")
    assert "a filter left out tests" in checkout.run("--gate=D2.connectivity", status=1)
    checkout.run("--accept=D2.connectivity: no proxy", "--operator=Ada")
    assert "ACCEPTED  D2.connectivity" in checkout.run("--gate=D2.connectivity")
