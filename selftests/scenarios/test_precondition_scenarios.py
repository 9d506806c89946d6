"""Tests that phase 0 gives each scenario's verdicts, using real Git and a real shell."""

import pytest

from rke2_acceptance.lab.scenario import load_scenario
from rke2_acceptance.procedures.gates import Phase, list_phase_gates
from selftests.scenarios.comparing import cases, compare, expected
from selftests.scenarios.replay import SCENARIOS, replay

pytestmark = pytest.mark.thorough


FILES = sorted((SCENARIOS / "preconditions").glob("*.yaml"))
SNAPSHOTS = SCENARIOS / "vm-snapshots"
GATES = {gate.id: gate for gate in list_phase_gates(Phase.ZERO)}
# The VM snapshots (0.6) and the gate that needs a running cluster (0.8) have their own tests.
REPLAYED = [id_ for id_, gate in GATES.items() if id_ not in {"0.6", "0.8"} and not gate.attested]
VMS = "8001 8011 8012 8013 8021 8022 8023 8031"


@pytest.mark.parametrize("path", cases(FILES))
def test_scenario(path, tmp_path):
    scenario = load_scenario(path)
    result = replay(tmp_path, path, "", f"--gate={','.join(REPLAYED)}")
    compare(result, lambda key: expected(scenario, key))
    assert set(result.verdicts) == set(REPLAYED)
    if path.stem == "cannot-be-asked":
        # The cards with a program's own error come first, and leave room only for this headline.
        assert "ansible-inventory exited with status 1" in result.console
        assert "look for a syntax error" in result.verdicts["0.5"][1]
        assert "the file all.yml could not be parsed" in result.console
        assert "fetch origin" not in result.console


@pytest.mark.parametrize("path", cases(sorted(SNAPSHOTS.glob("*.yaml"))))
def test_snapshots(path, tmp_path):
    scenario = load_scenario(path)
    result = replay(tmp_path, path, "", "--gate=0.6")
    compare(result, lambda key: expected(scenario, key))
    assert set(result.verdicts) == {"0.6"}


def verdict_of(result, gate):
    return result.verdicts[gate][0]


def test_an_attestation_remains_valid_in_later_runs(tmp_path):
    no_access = SNAPSHOTS / "no-access-at-all.yaml"
    attested = ["--attest=0.3=seen by me", f"--attest=0.6=all of {VMS}."]
    select = "--gate=0.3,0.6"
    unattested_run = replay(tmp_path, no_access, "", select)
    assert {verdict for verdict, _ in unattested_run.verdicts.values()} == {"UNKNOWN"}
    assert "--attest=" in unattested_run.console
    attested_run = replay(tmp_path, no_access, "", select, "--operator=ada", *attested)
    assert attested_run.rc == 0, attested_run.console
    later_run = replay(tmp_path, no_access, "", select, "--operator=bob")
    assert {verdict for verdict, _ in later_run.verdicts.values()} == {"ATTESTED"}
    log = (tmp_path / "lab" / "apply-log.jsonl").read_text().splitlines()[-2]
    assert '"name": "ada"' in log or '"name":"ada"' in log


def test_reachable_vms_are_checked_and_the_others_must_be_attested_by_name(tmp_path):
    partial_access, gate = SNAPSHOTS / "no-access.yaml", ("--gate=0.6", "--operator=ada")
    incomplete = replay(tmp_path, partial_access, "", *gate, "--attest=0.6=8011 and all the others")
    assert verdict_of(incomplete, "0.6") == "UNKNOWN"
    assert "does not name wetopi-natgw01;" in incomplete.verdicts["0.6"][1]
    complete = replay(
        tmp_path, partial_access, "", *gate, "--attest=0.6=seen on RKE-CP01, and on 8031."
    )
    assert verdict_of(complete, "0.6") == "ATTESTED"
    # The attestation covers only two VMs, so it cannot excuse another VM's late snapshot.
    late_scenario = tmp_path / "spoilt.yaml"
    late_scenario.write_text(partial_access.read_text() + "  - vm-snapshot-late: rke-platform03\n")
    late = replay(tmp_path, late_scenario, "", *gate, f"--attest=0.6=all {VMS}")
    assert verdict_of(late, "0.6") == "FAIL"


def test_an_attestation_cannot_replace_a_measurement(tmp_path):
    no_access = SNAPSHOTS / "no-access-at-all.yaml"
    options = ["--gate=0.6", "--operator=ada", f"--attest=0.6=all of {VMS}"]
    assert verdict_of(replay(tmp_path, no_access, "", *options), "0.6") == "ATTESTED"
    refused = replay(tmp_path, None, "", *options)
    assert refused.rc == 4
    assert "0.6 is measured, because inventory.yaml gives access to all of it" in refused.console
    missing = replay(tmp_path, SNAPSHOTS / "missing-before-b.yaml", "", "--gate=0.6")
    assert verdict_of(missing, "0.6") == "FAIL"


@pytest.mark.parametrize(
    ("options", "message"),
    [
        (["--gate=0.3", "--attest=0.3=seen"], "--operator=NAME"),
        (["--gate=0.6", "--attest=0.3=seen", "--operator=ada"], "not selected"),
        (["--gate=0.4", "--attest=0.4=seen", "--operator=ada"], "measured, not attested"),
    ],
)
def test_an_invalid_attestation_is_refused(tmp_path, options, message):
    result = replay(tmp_path, None, "", *options)
    assert result.rc == 4
    assert message in result.console
