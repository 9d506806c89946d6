"""After Done, what only the bring-up needed no longer stops a repeated phase."""

import json
import re
from types import SimpleNamespace

import pytest

from rke2_acceptance.cluster.queries.results import Unknown
from rke2_acceptance.components.preconditions.proxmox import (
    ProxmoxSnapshots,
    allow_deleted_snapshots,
)
from rke2_acceptance.procedures.gates import GATES, Phase
from rke2_acceptance.records.applylog.ledger import Ledger
from rke2_acceptance.records.applylog.record import LineKind
from rke2_acceptance.records.applylog.state.acceptances import is_last_passed_plan
from rke2_acceptance.session.run import Run
from selftests import passed
from selftests.records.applylog.log_builder import IDENTITY, OTHER_IDENTITY, LogBuilder
from selftests.session.suite import suite, verdicts

F2_ATTESTATION = "--attest=F2.pre=6c4f1d3e-8a07-4b5c-9d21-0f5e7a9b3c64, pool kubernetes"
UNTRACKED_FILE = {
    "host": "wetopi-ops01",
    "command": "status --porcelain",
    "stdout": "?? ansible/host_vars/new.yml\n",
}


def is_after_done(builder, identity):
    ledger = SimpleNamespace(read=lambda: builder.log)
    return Run.is_after_done.fget(SimpleNamespace(ledger=ledger, identity=identity))


def test_only_the_cluster_that_was_done_has_retired_preconditions():
    assert not is_after_done(LogBuilder().bind().decide("B.1").add(LineKind.RUN_START), IDENTITY)
    builder = LogBuilder().accept().add(LineKind.RUN_START)
    assert is_after_done(builder, IDENTITY)
    assert not is_after_done(builder.bind(None), None)
    assert not is_after_done(builder, OTHER_IDENTITY)
    assert not is_after_done(builder.bind(OTHER_IDENTITY), OTHER_IDENTITY)


@pytest.mark.parametrize(
    ("history", "expected"),
    [
        ("applied:PASS", True),
        ("applied:PASS applied:UNKNOWN", True),
        ("applied:FAIL", False),
        ("applied:PASS other:PASS", False),
        ("applied:PASS other:FAIL applied:UNKNOWN", False),
        ("applied:PASS other:FAIL applied:PASS", True),
    ],
)
def test_a_plan_retires_only_if_it_passed_and_was_checked_last(history, expected):
    builder = LogBuilder().bind()
    for result in history.split():
        digest, verdict = result.split(":")
        builder.decide("F0.plan", verdict, plan={"sha256": digest})
    assert is_last_passed_plan(builder.log, "F0.plan", "applied", IDENTITY) is expected
    assert not is_last_passed_plan(builder.log, "F0.plan", "applied", OTHER_IDENTITY)


def test_only_a_snapshot_that_is_known_to_be_deleted_is_allowed():
    names = {"kept": ("before",), "deleted": ("other",), "unreachable": Unknown("timed out")}
    vms = tuple(SimpleNamespace(machine=machine, names=names[machine]) for machine in names)
    remaining, (warning,) = allow_deleted_snapshots(ProxmoxSnapshots("before", vms, None))
    assert [vm.machine for vm in remaining.vms] == ["kept", "unreachable"]
    assert "no snapshot before of deleted to roll back to" in warning


@pytest.mark.thorough
@pytest.mark.extended
def test_retired_preconditions_only_warn(tmp_path):
    def run(*options, **scenario):
        path = tmp_path / "scenario.yaml"
        path.write_text(json.dumps({"name": "after Done", "phase": "g", **scenario}))
        common = ("--lab", f"--reports={tmp_path}", f"--scenario={path}", "--operator=Ada")
        return suite(*common, *options)

    passed.pass_all_before(tmp_path, Phase.F6)
    ledger = Ledger.open(tmp_path, "lab", run=passed.RUN)
    for gate in GATES:
        if gate.id == "F6-3":
            ledger.append(LineKind.STEP, gate=gate.id, step="reset", state="sent", stales=True)
        passed.write(ledger, [gate])
    digest = re.search("[0-9a-f]{64}", run("--gate=F0.plan").text)[0]
    assert run("--gate=F0.apply", f"--attest=F0.apply={digest}").status == 0

    result = run(
        "--gate=0.2,0.6,E.0,F0.plan,F0.apply,F1.3300,F1.6789,F2.enc-i,F2.pre,G.10",
        F2_ATTESTATION,
        faults=["tofu-plan-missing", {"vm-snapshot-missing": "rke-cp02"}],
        files=[{"path": "ansible/playbooks/own.yml", "content": "---\n"}],
        replies=[UNTRACKED_FILE],
    )
    assert result.status == 0, result.text
    records = ledger.read().current.records
    for gate_id in ("0.2", "E.0", "F2.pre", "G.10"):
        assert "has untracked files" in str(records[gate_id].facts["remarks"])
    assert "no snapshot pre-rke2-apply of rke-cp02" in result.text
    assert "has been deleted" in result.text

    faults = [{"ops-checkout": "changed"}, {"vm-snapshot-late": "rke-cp03"}]
    run("--gate=0.6,F0.plan,G.10", faults=faults)
    assert {verdicts(tmp_path)[gate_id] for gate_id in ("0.6", "F0.plan", "G.10")} == {"FAIL"}
