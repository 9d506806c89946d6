"""A verdict counts only while the cluster is unchanged and its prerequisites still pass."""

import json
import subprocess
import sys

import pytest

from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.procedures.gates import Phase, get_gate
from rke2_acceptance.records.applylog.ledger import Ledger
from selftests.passed import CONTROL_PLANES, RUN, pass_all_before, write
from selftests.project.tree import ROOT
from selftests.session.suite import log_lines, suite, verdicts

pytestmark = pytest.mark.thorough


def run(reports, *options, **scenario):
    """Run the suite against the lab, with a scenario built from the keyword arguments."""
    path = reports / "scenario.yaml"
    path.write_text(json.dumps({"name": "defined by the test", **scenario}))
    return suite("--lab", f"--reports={reports}", f"--scenario={path}", *options)


def status(reports):
    """Return the lines that the `status` command prints."""
    argv = [sys.executable, "-m", "rke2_acceptance", "log", "status", f"--reports={reports}"]
    return subprocess.check_output(argv, cwd=ROOT, text=True).splitlines()


def record_failure(reports, gate):
    """Record a FAIL for the gate."""
    write(Ledger.open(reports, "lab", run=RUN), [get_gate(gate)], verdict=Verdict.FAIL)


@pytest.mark.parametrize(
    ("phase", "gates"), [(Phase.F6, "F6-1,P1,P2,P3,P4,F6-2"), (Phase.W, "W-1")]
)
def test_a_known_failure_blocks_drills(tmp_path, phase, gates):
    record_failure(pass_all_before(tmp_path, phase), "B.7")
    result = run(tmp_path, f"--gate={gates}", "--authorize=Ana")
    assert set(verdicts(tmp_path).values()) == {"BLOCKED"}
    assert "it needs B.7, which is FAIL now)\n  next    pytest --gate=B.7" in result.text


@pytest.mark.parametrize(
    ("fault", "verdict"),
    [
        ({"check-script-content": {"node": "rke-cp02", "content": "always-well"}}, "FAIL"),
        ({"exit-status": {"command": "keepalived -t"}}, "UNKNOWN"),
    ],
)
def test_gates_that_passed_on_the_first_server_are_repeated_before_a_drill(reports, fault, verdict):
    assert run(reports, "-m", "gate_b").status == 0
    run(reports, "--gate=C.1,C.2,C.3,C.4,C.5", "--authorize=Ana", faults=[fault])
    assert (verdicts(reports)["B.7"], verdicts(reports)["C.5"]) == (verdict, "BLOCKED")
    assert not [line for line in log_lines(reports) if line["kind"] == "step"]


def test_two_vip_holders_are_reported_before_a_missing_attestation(tmp_path):
    faults = [{"vip-held-by": ["rke-cp01", "rke-cp02"]}]
    run(tmp_path, "-m", "gate_0 and not creates or gate_b", phase="c", faults=faults)
    worst, *_, step = status(tmp_path)
    assert step.startswith("next: rke2-acceptance --gate=B.3 ")
    assert worst.startswith("STOP  B.3")


def test_output_of_a_login_shell_does_not_change_the_cluster_identity(tmp_path):
    result = run(pass_all_before(tmp_path, Phase.C), "--gate=C.4", faults=["login-prints"])
    assert result.status == 0, result.text
    assert "rke-cp01, rke-cp02, rke-cp03: the login shell prints" in result.text
    assert run(tmp_path, "--ping", faults=["login-prints"]).status == 0


def test_a_manual_restore_is_detected(tmp_path):
    assert run(pass_all_before(tmp_path, Phase.D2), "--gate=D2.labels").status == 0
    renamed = {"metadata": {"annotations": {"etcd.rke2.cattle.io/node-name": "new"}}}
    objects = [{"kind": "Node", "name": name, "merge": renamed} for name in CONTROL_PLANES]
    assert run(tmp_path, "--gate=D2.labels", objects=objects[1:]).status == 0
    result = run(tmp_path, "--gate=D2.labels", objects=objects)
    assert verdicts(tmp_path)["D2.labels"] == "BLOCKED"
    assert "etcd was restored outside this log" in result.text
    assert status(tmp_path)[-1].startswith("next: rke2-acceptance -m gate_b")
    assert "authorize" not in result.text


def test_a_missing_vm_snapshot_blocks_b_until_workers_have_joined(reports):
    record_failure(reports, "0.6")
    assert "waits for 0.6 (FAIL)" in run(reports, "--gate=B.4").text
    assert run(reports, "--gate=B.4", phase="d2").status == 0


def test_with_workers_nothing_advises_a_restore_or_another_token(tmp_path):
    token = [{"path": "ansible/files/rke2/node-token", "content": "short", "mode": "0644"}]
    result = run(pass_all_before(tmp_path, Phase.F6), "--gate=0.4,E.0", phase="d2", files=token)
    assert verdicts(tmp_path) == {"0.4": "FAIL", "E.0": "BLOCKED"}
    assert [
        phrase for phrase in ("destructive", "anew", "new token") if phrase in result.text
    ] == []


def test_a_password_in_a_pod_is_not_written_to_any_file(tmp_path):
    spec = {
        "containers": [
            {"name": "a", "image": "a", "env": [{"name": "SMTP_USERPW", "value": "tulip"}]}
        ]
    }
    merge = {"spec": spec, "metadata": {"annotations": {"mail": "tulip"}}}
    pod = {"kind": "Pod", "namespace": "kube-system", "name": "etcd-rke-cp01", "merge": merge}
    assert run(pass_all_before(tmp_path, Phase.D), "--gate=C.8,E.6", objects=[pod]).status == 0
    assert [path for path in (tmp_path / "lab").rglob("*.*") if b"tulip" in path.read_bytes()] == []


def test_a_run_in_a_subdirectory_uses_the_projects_log(tmp_path):
    pass_all_before(tmp_path / "reports", Phase.B)
    (tmp_path / "below").mkdir()
    result = suite("--lab", "--gate=B.4", str(ROOT / "tests"), cwd=tmp_path / "below")
    assert result.status == 0, result.text
    assert "reports: ../reports/lab" in result.text
    assert not list((tmp_path / "below").iterdir())


def test_a_failed_drill_reports_its_undo_and_a_failed_undo_shows_the_fix(tmp_path):
    drill = (pass_all_before(tmp_path, Phase.F6), "--authorize=Ana")
    result = run(*drill, "--gate=C.5", faults=["vip-moves-to-the-wrong-peer"])
    assert "UNDONE     keepalived runs on 3 of 3" in result.text
    short_limits = [
        {"limit": {"name": name, "value": 0.3}} for name in ("peer_rejoin", "outage_watch")
    ]
    run(*drill, "--gate=C.6", faults=["server-start-fails", *short_limits])
    assert "sudo systemctl --no-block start rke2-server" in " ".join(status(tmp_path))
