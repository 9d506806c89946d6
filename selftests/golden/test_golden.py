"""Tests that the verdicts and the plan of the whole runbook match the golden files."""

import re
import subprocess

import pytest

from rke2_acceptance.cluster.queries.commands import KUBECTL
from rke2_acceptance.procedures.gates import GATES
from selftests.golden.files import assert_matches_golden, read_golden_lines
from selftests.golden.query_recorder import read_recorded_queries
from selftests.scenarios.replay import ROOT, SCENARIOS
from selftests.secrets.planting import Planted
from selftests.session.suite import Ended, environment, log_lines, suite

# The plan quotes timeouts. A fault selects the lab's short deadlines, and the rest are set here.
PLAN_LIMITS = """\
name: the timeouts that the golden plan quotes
faults:
  - pace: 1
  - limit: {name: connect, value: 5}
  - limit: {name: command, value: 5}
  - limit: {name: kubectl, value: 5}
  - limit: {name: ping, value: 5}
  - limit: {name: cilium_status_call, value: 5}
"""


@pytest.mark.thorough
def test_the_plan_of_the_whole_runbook(tmp_path):
    scenario = tmp_path / "limits.yaml"
    scenario.write_text(PLAN_LIMITS)
    result = suite("--lab", "--plan", f"--reports={tmp_path}", f"--scenario={scenario}")
    assert result.status == 0, result.text
    plan = result.text[result.text.index("- reads, ") : result.text.rindex("\n\n=")]
    plan = re.sub(rf"{re.escape(str(tmp_path))}/\.lab/runs/[\w-]+", "LAB", plan)
    assert_matches_golden("plan.txt", plan.replace(KUBECTL, "KUBECTL").splitlines())


@pytest.mark.thorough
def test_the_rehearsal_gives_its_verdicts_and_leaks_no_planted_secret(tmp_path):
    """This runs the script of `make rehearse`, with planted secrets and a chatty login shell."""
    planted = Planted(tmp_path)
    planted.plant_the_labs()
    # Nothing here delays the cluster, so the drills keep timeouts that suit a busy machine.
    scenario = planted.scenario("  - login-prints\n  - speaks-spanish", healthy=True)
    options = [f"--scenario={scenario}", f"--junitxml={planted.reports / 'junit.xml'}"]
    options += ["-p", "selftests.golden.query_recorder"]

    with planted.watch_environment() as variables:
        rehearsal = subprocess.run(
            [".ci/rehearse", planted.reports, *options],
            cwd=ROOT,
            env=environment(**variables),
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=1800,
            check=False,
        )

    assert rehearsal.returncode == 0, rehearsal.stdout
    assert (planted.reports / "lab" / "apply-log.html").is_file()
    run_outputs = [path.read_text("utf-8") for path in planted.reports.glob("*.txt")]
    output = Ended(0, "\n".join([rehearsal.stdout, *run_outputs])).text
    gates = [line for line in log_lines(planted.reports) if line["kind"] == "gate"]
    assert_matches_golden(
        "rehearsal.txt",
        [f"{record['gate']} {record['node'] or '-'} {record['verdict']}" for record in gates],
    )
    assert "[redacted]" in (planted.reports / "lab" / "apply-log.jsonl").read_text()
    for report in (planted.reports / "lab").glob("*.html"):
        assert "[redacted]" in report.read_text(), report
    assert list((planted.reports / "lab" / "evidence").iterdir()), (
        "long output must go to side files"
    )
    assert "the login shell prints text before each command" in output
    assert planted.found(Ended(0, output)) == []
    assert_gates_declare_their_queries(read_recorded_queries(planted.reports))
    assert_passed_gates_say_what_they_observed(gates, planted.reports / "lab")
    # These phrases stand in for the sentence of a gate that has recorded none.
    upgrade_page = (planted.reports / "upgrade" / "lab" / "apply-log.html").read_text("utf-8")
    assert "etcd lists 3 voters" in upgrade_page
    assert not re.findall(r"The check (?:found|confirmed|passed)[^<]*|exited 0", upgrade_page)


def assert_passed_gates_say_what_they_observed(gates, folder):
    """Check that each pass has whole sentences without raw data, and that the pages show them."""
    texts = {}
    for record in gates:
        if record["verdict"] == "PASS":
            observed = record["facts"].get("observed", "")
            text = observed if isinstance(observed, str) else " ".join(observed)
            assert text.endswith("."), record["gate"]
            assert not re.search(r"as expected|[{\[]|\b(True|False|None)\b(?! (of|is))", text), text
            texts[record["gate"]] = text
    original, copy = re.findall(r"[0-9a-f]{64}", texts["P3"])
    assert original == copy
    log_page = (folder / "apply-log.html").read_text("utf-8")
    assert f'<span class="why">{texts["B.4"]}</span>' in log_page


def assert_gates_declare_their_queries(recorded):
    """Compare each gate's `queries` with those that its test made. A drill queries afresh."""
    gates = [gate for gate in GATES if not gate.needs_authorization]
    declared = {gate.id: set(gate.queries) for gate in gates}
    assert {gate.id: recorded[gate.id] for gate in gates} == declared


def test_every_scenario_has_golden_verdicts():
    """`selftests/scenarios/replay.py` compares each replay with these verdicts."""
    written = {line.partition(" | ")[0] for line in read_golden_lines("scenarios.txt")}
    paths = (path.relative_to(SCENARIOS) for path in SCENARIOS.rglob("*.yaml"))
    # These scenarios run no gate of the runbook, and have replays of their own.
    assert written == {str(path) for path in paths if path.parts[0] not in {"rolls", "network"}}
