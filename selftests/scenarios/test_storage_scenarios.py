"""Phase F2 ends as each scenario says: how Secrets are kept, and the life of a volume."""

import json
import shutil

import pytest

from rke2_acceptance.gates import Phase, f1
from rke2_acceptance.gates.f2 import GATES
from rke2_acceptance.lab.scenario import load
from rke2_acceptance.lab.subjects.ceph.storage import FSID, POOL
from selftests.passed import pass_all_before, pass_also
from selftests.scenarios.comparing import cases, compare, in_turn
from selftests.scenarios.replay import SCENARIOS, replay

FILES = sorted((SCENARIOS / "storage").glob("*.yaml"))
IDS = [gate.id for gate in GATES]
STATED = (
    f"--attest=F2.pre=clusterID {FSID} is the fsid, pool {POOL} is dedicated",
    "--operator=selftests",
)


@pytest.fixture(scope="module")
def passed_w(tmp_path_factory):
    """Reports in which everything before F was passed."""
    reports = tmp_path_factory.mktemp("passed-w")
    pass_all_before(reports, Phase.F)
    pass_also(reports, *(gate.id for gate in f1.GATES))
    return reports


def namespaces_left(reports):
    """The namespaces that were made and not seen gone."""
    log = (reports / "lab" / "apply-log.jsonl").read_text().splitlines()
    steps = [line for line in map(json.loads, log) if line.get("state") == "done"]
    made, gone = (
        {str(line["step"]).removeprefix(f"{what} ") for line in steps if what in line["step"]}
        for what in ("make Namespace", "remove Namespace")
    )
    return made - gone


@pytest.mark.parametrize("path", cases(FILES))
def test_scenario(path, passed_w, tmp_path):
    scenario = load(path)
    reports = shutil.copytree(passed_w, tmp_path / "reports")
    run = replay(reports, path, "", f"--gate={','.join(IDS)}", *STATED)
    compare(run, lambda key: in_turn(scenario, key))
    assert list(run.verdicts) == IDS, run.console
    assert namespaces_left(reports) == set()


@pytest.mark.parametrize("gate", IDS)
@pytest.mark.parametrize("verdict", ["FAIL", "UNKNOWN"])
def test_every_gate_has_a_scenario_for_each_verdict(gate, verdict):
    assert any(load(path).expect.get(gate) == verdict for path in FILES)
