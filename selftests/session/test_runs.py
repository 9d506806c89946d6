"""Tests of complete runs against the embedded lab, from an operator's point of view."""

import json
import xml.etree.ElementTree as ET

import pytest

from rke2_acceptance.session.order.prerequisites import summarize_unsatisfied
from selftests.gate_ids import PHASE_B, REQUIRED_BEFORE_B
from selftests.session.suite import log_lines, suite, verdicts

pytestmark = pytest.mark.thorough


READ_ONLY_C = ["C.1", "C.2", *(f"C.3[rke-cp0{n}]" for n in (1, 2, 3)), "C.4", "C.7", "C.8"]

PLUGIN_IMPORTS = (
    "import os, resource, signal, pytest\nfrom rke2_acceptance.session.marks import get_gate\n"
)


def lab(reports, *args):
    return suite("--lab", f"--reports={reports}", *args)


@pytest.fixture
def run_with_hook(reports, with_plugin):
    """Return a function that runs phase B with a plugin that executes code at one gate."""

    def run(gate, statement, *args, at="call", order="tryfirst"):
        hook = f"@pytest.hookimpl({order}=True)\ndef pytest_runtest_{at}(item):\n"
        source = f"{PLUGIN_IMPORTS}{hook} if get_gate(item).id == {gate!r}: {statement}"
        return with_plugin(source, "--lab", f"--reports={reports}", "-m", "gate_b", *args)

    return run


def is_in_every_output(text, result, reports):
    """Return whether the console, the JUnit file and the HTML report all contain the text."""
    pages = [reports / "junit.xml", next(reports.glob("lab/2*.html"))]
    return text in result.text and all(text in page.read_text() for page in pages)


def test_phase_by_phase_as_on_a_real_cluster(tmp_path):
    blocked = lab(tmp_path, "-m", "gate_b or gate_c")
    assert blocked.status == 1
    assert set(verdicts(tmp_path).values()) == {"BLOCKED"}
    missing = summarize_unsatisfied([f"{gate_id} (not run yet)" for gate_id in REQUIRED_BEFORE_B])
    assert f"waits for {missing}" in blocked.text
    assert blocked.text.count(f"next    pytest -m gate_0 --lab --reports={tmp_path}") == 1

    phase_0 = lab(tmp_path, "-m", "gate_0")
    assert phase_0.status == 1
    assert [key for key, verdict in verdicts(tmp_path).items() if verdict == "UNKNOWN"] == ["0.3"]

    phase_b = lab(tmp_path, "-m", "gate_b")
    assert phase_b.status == 0, phase_b.text
    assert {f"B.{n}" for n in range(1, 9)} <= verdicts(tmp_path).keys()

    phase_c = lab(tmp_path, "-m", "gate_c")
    assert phase_c.status == 1
    by_gate = verdicts(tmp_path)
    assert {key: by_gate[key] for key in READ_ONLY_C} == dict.fromkeys(READ_ONLY_C, "PASS")
    assert (by_gate["C.5"], by_gate["C.6"]) == ("UNAUTHORIZED", "UNAUTHORIZED")
    assert "2 drills are still due" in phase_c.text

    read_only = lab(tmp_path, "-m", "gate_c and not drill")
    assert read_only.status == 0, read_only.text

    scoped = lab(tmp_path, "-m", "gate_c", "--authorize=ada", "--scope=C.5")
    by_gate = verdicts(tmp_path)
    assert (by_gate["C.5"], by_gate["C.6"]) == ("PASS", "UNAUTHORIZED")
    assert scoped.status == 1
    assert "Traceback" not in scoped.text


def test_a_later_failure_supersedes_an_earlier_pass(tmp_path, reports):
    assert lab(reports, "-m", "gate_b").status == 0
    scenario = tmp_path / "dead.yaml"
    scenario.write_text(
        "name: ping loses\nexpect: {B.4: FAIL}\nreplies:\n"
        "- host: wetopi-ops01\n  command: ping\n  rc: 1\n  stdout: |\n"
        "    PING 10.72.0.20 (10.72.0.20) 56(84) bytes of data.\n\n"
        "    --- 10.72.0.20 ping statistics ---\n"
        "    3 packets transmitted, 0 received, 100% packet loss, time 2003ms\n\n"
    )
    failed = lab(reports, "--gate=B.4", f"--scenario={scenario}")
    assert failed.status == 1, failed.text
    blocked = lab(reports, "--gate=C.1")
    assert blocked.status == 1
    assert "waits for B.4 (FAIL)" in blocked.text


def test_exitfirst_stops_the_run_with_exit_1(reports, run_with_hook):
    result = run_with_hook("B.2", "raise OSError('cut')", "-x")
    assert (result.status, verdicts(reports)) == (1, {"B.1": "PASS", "B.2": "UNKNOWN"})
    assert f"{len(PHASE_B) - 2} gates not reached" in result.text


def test_an_internal_error_exits_1_because_3_is_reserved_for_the_log(reports, with_plugin):
    source = PLUGIN_IMPORTS + (
        "def pytest_runtest_logfinish(nodeid):\n    if 'ping' in nodeid: raise OSError('cut')\n"
    )
    result = with_plugin(source, "--lab", f"--reports={reports}", "--gate=B.4")
    assert result.status == 1
    assert verdicts(reports) == {"B.4": "PASS"}
    last = log_lines(reports)[-1]
    assert (last["kind"], last["status"]) == ("run-end", 1)


@pytest.mark.parametrize("when", ["setup", "call", "teardown"])
def test_an_error_anywhere_is_never_lost(reports, run_with_hook, when):
    options = "--gate=B.6,B.4", f"--junitxml={reports}/junit.xml"
    result = run_with_hook("B.6", "raise KeyError('boom')", *options, at=when, order="trylast")
    assert (result.status, verdicts(reports)) == (1, {"B.4": "PASS", "B.6": "UNKNOWN"})
    assert is_in_every_output("boom", result, reports)


@pytest.mark.parametrize("name", ["SIGINT", "SIGTERM"])
def test_an_interrupt_makes_the_running_gate_unknown(reports, run_with_hook, name):
    result = run_with_hook(
        "B.4", f"signal.raise_signal(signal.{name})", f"--junitxml={reports}/junit.xml"
    )
    assert verdicts(reports) == {"B.1": "PASS", "B.2": "PASS", "B.3": "PASS", "B.4": "UNKNOWN"}
    assert is_in_every_output(f"interrupted by {name}", result, reports)
    assert "Traceback" not in result.text
    last = log_lines(reports)[-1]
    assert (result.status, last["kind"], last["status"]) == (2, "run-end", 2)


def test_a_signal_during_teardown_waits_for_it(reports, run_with_hook):
    statement = f"signal.raise_signal(signal.SIGINT); os.mkdir('{reports}/undone')"
    assert run_with_hook("B.2", statement, at="teardown").status == 2
    assert (reports / "undone").exists()
    assert verdicts(reports) == {"B.1": "PASS", "B.2": "PASS"}


def test_a_killed_run_leaves_a_valid_log_and_the_next_run_reports_it(reports, run_with_hook):
    assert run_with_hook("B.3", "signal.raise_signal(signal.SIGKILL)").status == -9
    assert verdicts(reports) == {"B.1": "PASS", "B.2": "PASS"}
    after = lab(reports, "--gate=B.1")
    assert (after.status, "was killed before it finished" in after.text) == (0, True), after.text
    assert len(list(reports.glob("lab/2*.html"))) == 2


def test_pytests_own_options_work_as_its_users_expect(reports):
    assert lab(reports, "-m", "gate_b", "-q").status == 0
    verbose = lab(reports, "-v", "-m", "gate_b")
    assert "PASS  B.4" in verbose.text
    keyword = lab(reports, "-k", "ping", "-m", "gate_b")
    assert keyword.status == 0
    assert "1 of 1 read-only gate PASS" in keyword.text
    node_id = "tests/phase_b/test_gates.py::test_ping_to_the_vip_loses_nothing"
    assert "1 of 1 read-only gate PASS" in lab(reports, node_id).text


def test_last_failed_reruns_only_the_failed_gates(tmp_path, reports):
    scenario = tmp_path / "silent.yaml"
    scenario.write_text(
        "name: no ping\nexpect: {B.4: UNKNOWN}\nreplies:\n"
        "- {host: wetopi-ops01, command: ping, rc: 127, stderr: 'ping: not found'}\n"
    )
    cache = f"cache_dir={tmp_path}/cache"
    args = ["--lab", f"--reports={reports}", "-o", cache, "-p", "cacheprovider"]
    assert suite(*args, "-m", "gate_b", f"--scenario={scenario}").status == 1
    rerun = suite(*args, "-m", "gate_b", "--lf")
    assert rerun.status == 0, rerun.text
    assert "1 of 1 read-only gate PASS" in rerun.text


def test_junit_carries_verdict_gate_and_node(tmp_path, reports):
    junit = tmp_path / "junit.xml"
    lab(reports, "-m", "gate_b or gate_c", f"--junitxml={junit}")
    cases = ET.parse(junit).getroot().iter("testcase")
    by_gate = {
        (properties["gate"], properties["node"]): properties["verdict"]
        for case in cases
        if (properties := {prop.get("name"): prop.get("value") for prop in case.iter("property")})
    }
    assert by_gate["C.3", "rke-cp02"] == "PASS"
    assert by_gate["C.5", ""] == "UNAUTHORIZED"
    assert len(by_gate) == 18


def test_a_log_that_is_broken_is_exit_4_before_any_contact(reports):
    assert lab(reports, "--gate=B.4").status == 0
    path = reports / "lab" / "apply-log.jsonl"
    lines = path.read_text().splitlines()
    changed = json.loads(lines[1])
    changed["at"] = "2020-01-01T00:00:00.000Z"
    lines[1] = json.dumps(changed, sort_keys=True, separators=(",", ":"))
    path.write_text("\n".join(lines) + "\n")
    result = lab(reports, "--gate=B.4")
    assert result.status == 4
    assert "line 2" in result.text
    assert "Traceback" not in result.text


def test_a_log_that_cannot_be_written_any_more_is_exit_3(run_with_hook):
    limit_file_size = "resource.setrlimit(resource.RLIMIT_FSIZE, (1024, 1024))"
    result = run_with_hook(
        "B.2", f"signal.signal(signal.SIGXFSZ, signal.SIG_IGN); {limit_file_size}"
    )
    assert (result.status, "Traceback" in result.text) == (3, False), result.text
    assert "INCOMPLETE  the apply log cannot be written" in result.text


def test_planted_secrets_appear_nowhere(reports, run_with_hook):
    token = "K10" + "ab" * 32 + "::server:" + "cd" * 16
    statement = f"print('token: {token}'); raise OSError('password={token} is wrong')"
    result = run_with_hook("B.6", statement, "--gate=B.6", f"--junitxml={reports}/junit.xml")
    assert (result.status, "cd" * 16 in result.text) == (1, False)
    assert not [
        path
        for path in reports.rglob("*")
        if path.is_file() and token.encode() in path.read_bytes()
    ]


def test_a_signal_during_startup_still_logs_the_end_of_the_run(tmp_path, with_plugin):
    source = PLUGIN_IMPORTS + (
        "from rke2_acceptance.records.applylog.ledger import Ledger\n"
        "append = Ledger.append\n"
        "def signalled(self, kind, /, **fields):\n"
        "    line = append(self, kind, **fields)\n"
        "    if kind == 'run-start': os.kill(os.getpid(), signal.SIGTERM)\n"
        "    return line\n"
        "Ledger.append = signalled\n"
    )
    result = with_plugin(source, "--lab", f"--reports={tmp_path}/r", "--gate=B.4")
    assert result.status == 2, result.text
    kinds = [line["kind"] for line in log_lines(tmp_path / "r")]
    assert kinds == ["run-start", "run-end"]
