"""The whole runbook comes to the verdicts, and plans the commands, that are written down here."""

import re

import pytest

from rke2_acceptance.gates import Phase
from rke2_acceptance.queries.commands import KUBECTL
from selftests.golden.files import hold, lines_of
from selftests.scenarios.replay import SCENARIOS
from selftests.session.planting import Planted
from selftests.session.suite import Ended, log_lines, suite

LAST = (Phase.F, Phase.G)
FIRST_STATED = {"0.3": "branch protection was looked at"}
LAST_STATED = {
    "F1.a": "192.168.96.31 is free and allocated to wetopi-natgw01",
    "F1.b": "the Ceph team owns the return route to 10.72.0.0/23",
    "F2.pre": "clusterID 6c4f1d3e-8a07-4b5c-9d21-0f5e7a9b3c64 is the fsid, "
    "pool kubernetes is dedicated",
}


def test_the_plan_of_the_whole_runbook(tmp_path):
    ended = suite("--lab", "--plan", f"--reports={tmp_path}")
    assert ended.status == 0, ended.text
    plan = ended.text[ended.text.index("- looks, ") : ended.text.rindex("\n\n=")]
    plan = re.sub(rf"{re.escape(str(tmp_path))}/\.lab/runs/[\w-]+", "LAB", plan)
    hold("plan.txt", plan.replace(KUBECTL, "KUBECTL").splitlines())


@pytest.mark.thorough
def test_the_rehearsal_gives_its_verdicts_and_tells_no_planted_secret(tmp_path):
    planted = Planted(tmp_path)
    planted.plant_the_labs()
    scenario = planted.scenario("  - login-prints\n  - speaks-spanish")
    ended = []

    def rehearse(*selection, **stated):
        said = [f"--attest={gate}={text}" for gate, text in stated.items()]
        by = ["--authorize=Ada Lovelace", "--operator=Ada Lovelace"]
        ended.append(planted.run(f"--scenario={scenario}", *by, *selection, *said))

    rehearse("-m", " or ".join(each.marker for each in Phase if each not in LAST), **FIRST_STATED)
    rehearse("--gate=0.8,F0.plan")
    (planned,) = (
        str(line["facts"])
        for line in log_lines(planted.reports)[-40:]
        if line["kind"] == "gate" and line["gate"] == "F0.plan"
    )
    digest = re.findall("[0-9a-f]{64}", planned)[-1]
    stated = {**LAST_STATED, "F0.apply": f"the plan with SHA-256 {digest} was applied"}
    rehearse("-m", " or ".join(each.marker for each in LAST), **stated)

    told = "\n".join(each.text for each in ended)
    assert [each.status for each in ended] == [0, 0, 0], told
    gates = [line for line in log_lines(planted.reports) if line["kind"] == "gate"]
    hold("rehearsal.txt", [f"{e['gate']} {e['node'] or '-'} {e['verdict']}" for e in gates])
    assert "[redacted]" in (planted.reports / "lab" / "apply-log.jsonl").read_text()
    for report in (planted.reports / "lab").glob("*.html"):
        assert "[redacted]" in report.read_text(), report
    assert list((planted.reports / "lab" / "evidence").iterdir()), "long streams are kept beside"
    assert "the login shell prints text before each answer" in told
    assert planted.found(Ended(0, told)) == []


def test_every_scenario_has_its_verdicts_written_down():
    """Each replay is held against them (`selftests/scenarios/replay.py`)."""
    written = {line.partition(" | ")[0] for line in lines_of("scenarios.txt")}
    assert written == {str(path.relative_to(SCENARIOS)) for path in SCENARIOS.rglob("*.yaml")}
