"""`--accept` for gates, in whole runs on the embedded lab."""

import re
from functools import partial
from xml.etree import ElementTree as ET

import pytest

from rke2_acceptance.procedures.gates import Phase
from selftests.passed import pass_all_before
from selftests.session.suite import WETOPI, begin, log_lines, suite, verdicts

pytestmark = pytest.mark.thorough
REASON = "see <img src=x onerror=alert(1)> & ticket 41"


def _write_helm_scenario(directory, version):
    path = directory / f"{version}.yaml"
    reply = f"{{host: wetopi-ops01, command: helm version, stdout: {version}, rc: 0}}"
    path.write_text(f"name: another Helm\nreplies: [{reply}]\n")
    return f"--scenario={path}"


def test_an_accepted_gate_unblocks_others_until_its_finding_changes(tmp_path):
    reports = pass_all_before(tmp_path / "reports", Phase.W)
    run = partial(suite, "--lab", f"--reports={reports}")
    scenario = _write_helm_scenario(tmp_path, "v4.0.1")
    failed = run("--gate=E.0", scenario)
    assert failed.status == 1
    assert "--accept" not in failed.text

    before = log_lines(reports)
    assert run(f"--accept=E.0: {REASON}", "--accept=E.4: too", "--operator=Ada").status == 4
    assert log_lines(reports) == before
    accepted = run(f"--accept=E.0: {REASON}", "--operator=Ada")
    assert accepted.status == 0
    assert "ACCEPTED  E.0  helm is `v4.0.1`" in accepted.text
    assert [line["kind"] for line in log_lines(reports)[len(before) :]] == [
        "run-start",
        "deviation",
        "run-end",
    ]

    junit = tmp_path / "junit.xml"
    report = tmp_path / "report.html"
    again = run("--gate=E.0,E.4", scenario, f"--junitxml={junit}", f"--html={report}")
    assert again.status == 0
    assert verdicts(reports) == {"E.0": "FAIL", "E.4": "PASS"}
    assert log_lines(reports)[-1]["verdicts"] == {"FAIL": 1, "PASS": 1}
    skip = ET.parse(junit).find(".//skipped").get("message")
    status = begin("status", f"--reports={reports}", is_command=True)()
    for text in (again.text, status.text, skip):
        assert "ACCEPTED" in text
        assert "by Ada" in text
        assert REASON in text
    for page in (report, reports / "lab" / "apply-log.html"):
        assert "ticket 41" in page.read_text()
        assert "<img src=x" not in page.read_text()

    assert run("--gate=E.0,E.4", _write_helm_scenario(tmp_path, "v4.0.2")).status == 1
    assert verdicts(reports) == {"E.0": "FAIL", "E.4": "BLOCKED"}


def test_an_accepted_drill_is_not_due(tmp_path):
    run = partial(suite, "--lab", f"--reports={pass_all_before(tmp_path, Phase.W)}")
    scenario = "--scenario=lab/scenarios/workers/bare-pod.yaml"
    assert run("--gate=W-1", "--authorize=lead", scenario).status == 1
    assert "--gate=W-2 " in run("--accept=W-1: it is a test pod", "--operator=Ada").text
    assert "NOT DUE  W-1  ACCEPTED" in run("-m", "gate_w").text


def test_a_lost_plan_can_be_accepted_only_if_it_was_applied(tmp_path):
    reports = pass_all_before(tmp_path, Phase.F)
    run = partial(suite, "--lab", f"--reports={reports}", "--operator=Ada")
    lost = "--scenario=ceph-lan/plan-no-plan"

    def accept_lost_plan():
        assert run("--gate=F0.plan", lost).status == 1
        return run("--accept=F0.plan: the file is lost")

    assert run("--gate=F0.plan").status == 0
    assert "read whole" in accept_lost_plan().text

    assert run("--gate=F0.plan", "--scenario=ceph-lan/plan-more-memory").status == 1
    digest = re.search("[0-9a-f]{64}", run("--accept=F0.plan: it needs the memory").text)[0]
    assert run("--gate=F0.apply", f"--attest=F0.apply={digest}").status == 0
    # This later plan passes, but is never applied.
    assert digest not in run("--gate=F0.plan").text
    assert digest in accept_lost_plan().text
    assert run("--gate=F0.plan,F0.apply", lost).status == 0
    assert verdicts(reports) == {"F0.plan": "UNKNOWN", "F0.apply": "ATTESTED"}

    assert run("--gate=F0.plan", "--scenario=ceph-lan/plan-destroys").status == 1
    assert "destroys nothing" in run("--accept=F0.plan: as before").text


def test_two_holders_of_the_vip_are_not_accepted(tmp_path):
    run = partial(suite, "--lab", f"--reports={pass_all_before(tmp_path, Phase.W)}")
    run("--gate=C.3", "--scenario=lab/scenarios/c-two-holders.yaml")
    assert "a duplicate address" in run("--accept=C.3: known", "--operator=Ada").text


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["--accept=E.0: why"], "no result"),
        (["--accept=E.0"], "one gate and a reason"),
        (["--accept=E.0,E.1: why"], "one gate and a reason"),
        (["--accept=E.0: REASON"], "placeholder"),
        (["--accept=e.0: why"], "did you mean E.0"),
        (["--accept=E.0: why", "--operator="], "--operator=NAME"),
        (["--accept=E.0: why", "--authorize=lead"], "takes no --authorize"),
        (["--accept=E.0: why", "-m", "gate_e"], "runs no gate"),
        (["--accept=E.0: why", "--plan"], "choose one"),
        (["--accept=E.0: why", "--clear-latch=Ada: why"], "choose one"),
    ],
)
def test_a_refusal_says_why_and_writes_nothing(tmp_path, arguments, message):
    refused = suite(f"--inventory={WETOPI}", f"--reports={tmp_path}", "--operator=Ada", *arguments)
    assert refused.status == 4
    assert message in refused.text
    assert not list(tmp_path.iterdir())
