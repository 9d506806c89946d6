"""Whole runs against the embedded lab, as an operator sees them."""

import json
import xml.etree.ElementTree as ET

import pytest

from selftests.session.suite import log_lines, suite, verdicts

READ_ONLY_C = ["C.1", "C.2", *(f"C.3[rke-cp0{n}]" for n in (1, 2, 3)), "C.4", "C.7", "C.8"]

MEDDLE = "import os, resource, signal, pytest\nfrom rke2_acceptance.session.marks import gate_of\n"


def lab(reports, *args):
    return suite("--lab", f"--reports={reports}", *args)


@pytest.fixture
def meddled(reports, with_plugin):
    """A run in which a plugin does something at one gate."""

    def run(gate, deed, *args, at="call", order="tryfirst"):
        hook = f"@pytest.hookimpl({order}=True)\ndef pytest_runtest_{at}(item):\n"
        source = f"{MEDDLE}{hook} if gate_of(item).id == {gate!r}: {deed}"
        return with_plugin(source, "--lab", f"--reports={reports}", "-m", "gate_b", *args)

    return run


def told_everywhere(text, ended, reports):
    pages = [reports / "junit.xml", next(reports.glob("lab/2*.html"))]
    return text in ended.text and all(text in each.read_text() for each in pages)


def test_phase_by_phase_as_on_a_real_cluster(tmp_path):
    blocked = lab(tmp_path, "-m", "gate_b or gate_c")
    assert blocked.status == 1
    assert set(verdicts(tmp_path).values()) == {"BLOCKED"}
    assert "waits for 0.2, 0.4, 0.5, 0.6, 0.7, 0.9 (not run yet)" in blocked.text
    assert blocked.text.count(f"next    pytest -m gate_0 --lab --reports={tmp_path}") == 1

    before = lab(tmp_path, "-m", "gate_0")
    assert before.status == 1
    assert [key for key, said in verdicts(tmp_path).items() if said == "UNKNOWN"] == ["0.3"]

    first = lab(tmp_path, "-m", "gate_b")
    assert first.status == 0, first.text
    assert {f"B.{n}" for n in range(1, 9)} <= verdicts(tmp_path).keys()

    second = lab(tmp_path, "-m", "gate_c")
    assert second.status == 1
    said = verdicts(tmp_path)
    assert {key: said[key] for key in READ_ONLY_C} == dict.fromkeys(READ_ONLY_C, "PASS")
    assert (said["C.5"], said["C.6"]) == ("UNAUTHORIZED", "UNAUTHORIZED")
    assert "2 drills are still due" in second.text

    again = lab(tmp_path, "-m", "gate_c and not drill")
    assert again.status == 0, again.text

    outside = lab(tmp_path, "-m", "gate_c", "--authorize=ada", "--scope=C.5")
    said = verdicts(tmp_path)
    assert (said["C.5"], said["C.6"]) == ("PASS", "UNAUTHORIZED")
    assert outside.status == 1
    assert "Traceback" not in outside.text


def test_a_later_red_supersedes_an_earlier_green(tmp_path, reports):
    assert lab(reports, "-m", "gate_b").status == 0
    scenario = tmp_path / "dead.yaml"
    scenario.write_text(
        "name: ping loses\nexpect: {B.4: FAIL}\nreplies:\n"
        "- host: wetopi-ops01\n  command: ping\n  rc: 1\n  stdout: |\n"
        "    PING 10.72.0.20 (10.72.0.20) 56(84) bytes of data.\n\n"
        "    --- 10.72.0.20 ping statistics ---\n"
        "    3 packets transmitted, 0 received, 100% packet loss, time 2003ms\n\n"
    )
    red = lab(reports, "--gate=B.4", f"--scenario={scenario}")
    assert red.status == 1, red.text
    blocked = lab(reports, "--gate=C.1")
    assert blocked.status == 1
    assert "waits for B.4 (FAIL)" in blocked.text


def test_first_failure_options_end_the_run_and_it_is_never_green(reports, meddled):
    ended = meddled("B.2", "raise OSError('cut')", "-x")
    assert (ended.status, verdicts(reports)) == (1, {"B.1": "PASS", "B.2": "UNKNOWN"})
    assert "6 gates not reached" in ended.text


def test_a_runner_that_breaks_is_exit_1_and_not_the_logs_3(reports, with_plugin):
    source = MEDDLE + (
        "def pytest_runtest_logfinish(nodeid):\n    if 'ping' in nodeid: raise OSError('cut')\n"
    )
    ended = with_plugin(source, "--lab", f"--reports={reports}", "--gate=B.4")
    assert ended.status == 1
    assert verdicts(reports) == {"B.4": "PASS"}
    last = log_lines(reports)[-1]
    assert (last["kind"], last["status"]) == ("run-end", 1)


@pytest.mark.parametrize("where", ["setup", "call", "teardown"])
def test_an_error_anywhere_is_never_lost(reports, meddled, where):
    options = "--gate=B.6,B.4", f"--junitxml={reports}/junit.xml"
    ended = meddled("B.6", "raise KeyError('boom')", *options, at=where, order="trylast")
    assert (ended.status, verdicts(reports)) == (1, {"B.4": "PASS", "B.6": "UNKNOWN"})
    assert told_everywhere("boom", ended, reports)


@pytest.mark.parametrize("name", ["SIGINT", "SIGTERM"])
def test_an_interrupt_becomes_the_running_gates_unknown(reports, meddled, name):
    ended = meddled("B.4", f"signal.raise_signal(signal.{name})", f"--junitxml={reports}/junit.xml")
    assert verdicts(reports) == {"B.1": "PASS", "B.2": "PASS", "B.3": "PASS", "B.4": "UNKNOWN"}
    assert told_everywhere(f"interrupted by {name}", ended, reports)
    assert "Traceback" not in ended.text
    last = log_lines(reports)[-1]
    assert (ended.status, last["kind"], last["status"]) == (2, "run-end", 2)


def test_a_signal_during_teardown_waits_for_it(reports, meddled):
    deed = f"signal.raise_signal(signal.SIGINT); os.mkdir('{reports}/undone')"
    assert meddled("B.2", deed, at="teardown").status == 2
    assert (reports / "undone").exists()
    assert verdicts(reports) == {"B.1": "PASS", "B.2": "PASS"}


def test_a_killed_run_leaves_a_log_that_verifies_and_the_next_tells(reports, meddled):
    assert meddled("B.3", "signal.raise_signal(signal.SIGKILL)").status == -9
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


def test_the_failed_ones_can_be_asked_again(tmp_path, reports):
    scenario = tmp_path / "silent.yaml"
    scenario.write_text(
        "name: no ping\nexpect: {B.4: UNKNOWN}\nreplies:\n"
        "- {host: wetopi-ops01, command: ping, rc: 127, stderr: 'ping: not found'}\n"
    )
    cache = f"cache_dir={tmp_path}/cache"
    args = ["--lab", f"--reports={reports}", "-o", cache, "-p", "cacheprovider"]
    assert suite(*args, "-m", "gate_b", f"--scenario={scenario}").status == 1
    again = suite(*args, "-m", "gate_b", "--lf")
    assert again.status == 0, again.text
    assert "1 of 1 read-only gate PASS" in again.text


def test_junit_carries_verdict_gate_and_node(tmp_path, reports):
    junit = tmp_path / "junit.xml"
    lab(reports, "-m", "gate_b or gate_c", f"--junitxml={junit}")
    cases = ET.parse(junit).getroot().iter("testcase")
    found = {
        (each["gate"], each["node"]): each["verdict"]
        for case in cases
        if (each := {prop.get("name"): prop.get("value") for prop in case.iter("property")})
    }
    assert found["C.3", "rke-cp02"] == "PASS"
    assert found["C.5", ""] == "UNAUTHORIZED"
    assert len(found) == 18


def test_a_log_that_is_broken_is_exit_4_before_any_contact(reports):
    assert lab(reports, "--gate=B.4").status == 0
    path = reports / "lab" / "apply-log.jsonl"
    lines = path.read_text().splitlines()
    changed = json.loads(lines[1])
    changed["at"] = "2020-01-01T00:00:00.000Z"
    lines[1] = json.dumps(changed, sort_keys=True, separators=(",", ":"))
    path.write_text("\n".join(lines) + "\n")
    ended = lab(reports, "--gate=B.4")
    assert ended.status == 4
    assert "line 2" in ended.text
    assert "Traceback" not in ended.text


def test_a_log_that_cannot_be_written_any_more_is_exit_3(meddled):
    full = "resource.setrlimit(resource.RLIMIT_FSIZE, (1024, 1024))"
    ended = meddled("B.2", f"signal.signal(signal.SIGXFSZ, signal.SIG_IGN); {full}")
    assert (ended.status, "Traceback" in ended.text) == (3, False), ended.text
    assert "INCOMPLETE  the apply log cannot be written" in ended.text


def test_planted_secrets_appear_nowhere(reports, meddled):
    token = "K10" + "ab" * 32 + "::server:" + "cd" * 16
    deed = f"print('token: {token}'); raise OSError('password={token} is wrong')"
    ended = meddled("B.6", deed, "--gate=B.6", f"--junitxml={reports}/junit.xml")
    assert (ended.status, "cd" * 16 in ended.text) == (1, False)
    assert not [e for e in reports.rglob("*") if e.is_file() and token.encode() in e.read_bytes()]


def test_a_signal_while_the_run_is_opened_still_gives_it_an_end(tmp_path, with_plugin):
    source = MEDDLE + (
        "from rke2_acceptance.applylog.ledger import Ledger\n"
        "append = Ledger.append\n"
        "def signalled(self, kind, /, **fields):\n"
        "    line = append(self, kind, **fields)\n"
        "    if kind == 'run-start': os.kill(os.getpid(), signal.SIGTERM)\n"
        "    return line\n"
        "Ledger.append = signalled\n"
    )
    ended = with_plugin(source, "--lab", f"--reports={tmp_path}/r", "--gate=B.4")
    assert ended.status == 2, ended.text
    kinds = [line["kind"] for line in log_lines(tmp_path / "r")]
    assert kinds == ["run-start", "run-end"]
