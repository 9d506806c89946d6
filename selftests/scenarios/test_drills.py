"""Drills and the restore end as each scenario says, and leave what it leaves (C, F6, W)."""

from rke2_acceptance.gates import Phase
from rke2_acceptance.lab.scenario import load_scenario
from selftests.scenarios.comparing import as_expected, each_of
from selftests.scenarios.conftest import SHORT

# A scenario without expectations says nothing of what it is about.
ABOUT = {"healthy": ["C.5", "C.6"], "link-cut-after-each-change": ["C.5"]}
OPTIONS = {"authorization-ends-before-the-last-stop": ["--window=6s"]}
# What whoever is called must read first.
SAYS = {
    "bare-pod": "rke-platform01 runs pods without a controller: default/bare",
    "budget-forbids-the-drain": "PodDisruptionBudget default/web-stays allows 0 disruptions",
    "evicted-pod-stays": "did not leave rke-platform01 (1 of 1 terminating)",
    "label-lost-by-the-reboot": "has no label wetopi.io/role, must be wetopi.io/role=platform",
    "reboot-never-happens": "rke-platform02 was not rebooted: its boot id is still",
}


def listed(path):
    return [gate for gate in load_scenario(path).expect if not gate.endswith(".undo")]


def drill(reports, path, gates):
    return as_expected(reports, path, gates, "--authorize=ops", *OPTIONS.get(path.stem, []))


@each_of("drills")
def test_control_planes(path, reports_after_drills):
    drill(reports_after_drills, path, ABOUT.get(path.stem) or listed(path))


@each_of("restore")
def test_restore(path, reports_after_drills):
    gates = ["F6-1", "P1", "P2", "P3", "P4"]
    gates += [] if path.stem.startswith("snapshot-") else ["F6-3"]
    gates += ["F6-3.journal", "F6-1R"] if path.stem.startswith(("healthy", "journal-")) else []
    drill(reports_after_drills, path, gates)


@each_of("f6")
def test_single_gates_of_f6_and_statements_nobody_made(path, before):
    reports = before(Phase.E)
    (reports / "short.yaml").write_text(SHORT)
    drill(reports, path, listed(path))


@each_of("workers")
def test_workers(path, before):
    gates = sorted(listed(path)) or ["W-1", "W-2"]
    reports = before(Phase.W, *{"W-1"} - {*gates}, vip_poll=0.05, ready_holds=0.5)
    assert SAYS.get(path.stem, "") in drill(reports, path, gates).verdicts[gates[0]][1]
