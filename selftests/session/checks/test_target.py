"""Checks never default to the workstation, and unrelated unit tests are not affected."""

import pytest

from rke2_acceptance.lab.child_process import LabProcess
from rke2_acceptance.procedures.gates import Phase
from selftests.passed import pass_all_before
from selftests.session.suite import WETOPI

CREATE_MARKER_FILE = "open('ran', 'w').close()"


@pytest.mark.thorough
@pytest.mark.parametrize("fixture", ["host", "get_host", "kube"])
@pytest.mark.parametrize("session", [(), ("-p", "rke2_acceptance.session.plugin")])
def test_no_check_runs_without_a_target(folder, fixture, session):
    folder.write(f"def test_a({fixture}): {CREATE_MARKER_FILE}\ndef test_unit(): assert True")
    result = folder.run(*session)
    assert result.status == 4, result.text
    assert "--inventory=PATH" in result.text
    assert folder.run(*session, "-k", "unit").status == 0
    assert folder.run(*session, "--collect-only").status == 0
    assert not (folder.path / "ran").exists()


@pytest.mark.thorough
@pytest.mark.parametrize("exported", [{}, {"RKE2_INVENTORY": WETOPI}], ids=["none", "exported"])
def test_workers_of_xdist_refuse_too(folder, exported):
    folder.write(f"def test_a(host): {CREATE_MARKER_FILE}")
    result = folder.run("-n1", "--basetemp=tmp", **exported)
    assert result.status == 4, result.text
    assert not (folder.path / "ran").exists()


@pytest.mark.thorough
@pytest.mark.parametrize("exported", [{}, {"RKE2_INVENTORY": "no-such.yaml"}])
def test_other_peoples_tests_are_left_alone(folder, exported):
    local = "def test_a(host): assert host.backend.NAME == 'local'"
    folder.write("@pytest.fixture\ndef snapshot(): return 1", "theirs.py")
    for source, *arguments in [
        ("def test_a(snapshot): assert snapshot == 1", "-p", "theirs"),
        (local, "--hosts=local://"),
        (f"testinfra_hosts = ['local://']\n{local}",),
        ("@pytest.mark.parametrize('host, kube', [(1, 2)])\ndef test_a(host, kube): assert True",),
    ]:
        folder.write(source)
        result = folder.run(*arguments, PYTHONPATH=str(folder.path), **exported)
        assert result.status == 0, result.text
    assert not (folder.path / "reports").exists()


@pytest.mark.thorough
def test_an_exported_inventory_is_used_once_a_test_queries_the_cluster(folder):
    folder.write("def test_a(host, cluster): assert cluster.node(host.check_output('hostname'))")
    folder.write("def test_unit(): assert 1 == 2", "test_unit.py")
    folder.write(
        "testinfra_hosts = ['ssh://rke-cp02']\ndef test_b(host): assert True", "test_named.py"
    )
    lab = LabProcess.start([f"--reports={folder.path / 'lab'}"])
    try:
        result = folder.run(RKE2_INVENTORY=str(lab.inventory))
    finally:
        lab.stop()
    assert "PASS  test_mine.py::test_a  a: 6 of 6" in result.text, result.text
    assert folder.verdicts["test_b[rke-cp02]"] == "PASS"
    assert "(from $RKE2_INVENTORY)" in result.text
    assert result.status == 1
    (page,) = folder.path.glob("reports/lab/2*.html")
    assert "test_mine.py::test_a" in page.read_text()


@pytest.mark.thorough
def test_a_user_defined_host_fixture_takes_precedence(folder):
    folder.write("@pytest.fixture\ndef host(): return 'mine'", "conftest.py")
    folder.write("def test_a(host): assert host == 'mine'")
    result = folder.run("--lab")
    assert folder.verdicts == {"test_a": "PASS"}, result.text


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("head", "option", "message"),
    [
        ("@pytest.mark.nodes('typo')", "-q", "control-plane, worker, rke-cp01"),
        ("@pytest.mark.nodes()", "-q", "names no host"),
        ("@pytest.mark.nodes(['worker'])", "-q", "names no host"),
        ("@pytest.mark.dril", "-q", "did you mean 'drill'"),
        ("testinfra_hosts = ['rke-cp01', 'instance']", "-q", "no host 'instance'"),
        ("testinfra_hosts = []", "-q", "--ansible-inventory=PATH"),
        ("", "--hosts=", "is a variable unset"),
        ("", "--connection=local", "only by SSH"),
        ("testinfra_hosts = ['local://']", "-q", "testinfra_hosts"),
        ("", "--hosts=local://", "--hosts"),
        ("", "-n2", "xdist"),
    ],
)
def test_invalid_hosts_markers_and_options_are_usage_errors(folder, head, option, message):
    folder.write(f"{head}\ndef test_a(host): {CREATE_MARKER_FILE}")
    result = folder.run(f"--inventory={WETOPI}", option)
    assert (result.status, message in result.text) == (4, True), result.text
    assert not (folder.path / "ran").exists()


@pytest.mark.thorough
def test_a_plan_does_not_run_a_check(folder):
    folder.write(f"def test_a(host): {CREATE_MARKER_FILE}")
    result = folder.run(f"--inventory={WETOPI}", "--plan")
    assert result.status == 0, result.text
    assert "test_mine.py::test_a[rke-cp01]" in result.text
    assert not (folder.path / "ran").exists()


@pytest.mark.thorough
def test_a_per_node_gate_can_use_the_host_fixture(folder):
    pass_all_before(folder.path / "reports", Phase.C)
    folder.write("""
        from rke2_acceptance.session.marks import gate
        @gate("C.3")
        def test_a(node, host): assert host.check_output("hostname") == node.name
    """)
    result = folder.run("--lab")
    assert "1 of 1 read-only gate PASS" in result.text, result.text
    assert "3 of 3" in result.text
