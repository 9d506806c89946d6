"""`explain` and the pages give the runbook's rollbacks and its rules for a FREEZE."""

import pytest

from rke2_acceptance.cli.catalog import explain
from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.procedures import gates
from selftests.project.tree import ROOT
from selftests.records.report.test_pages import render_page, start, write


@pytest.fixture
def explained(capsys, monkeypatch):
    monkeypatch.delenv("RKE2_INVENTORY", raising=False)

    def run(*arguments):
        assert explain(list(arguments)) == 0
        return " ".join(capsys.readouterr().out.split())

    return run


@pytest.mark.parametrize(
    ("name", "rollback", "marker"),
    [
        ("B.8", "systemctl stop rke2-server", "gate_b"),
        ("c", "systemctl stop rke2-server", "gate_c"),
        ("D.4", "systemctl stop rke2-agent", "gate_d2"),
        ("E.3", "helm uninstall cilium", "gate_e"),
        ("W-2", "uncordon the worker", "gate_w"),
        ("F0.apply", "Revert the tfvars change", "gate_f"),
        ("F1.ping", "revert `natgw_ceph_routing_enabled`", "gate_f"),
        ("F2.pods", "helm uninstall ceph-csi-rbd", "gate_f"),
        ("G.6", "revert its commit in Git", "gate_g"),
    ],
)
def test_explain_warns_before_it_gives_the_rollback(explained, name, rollback, marker):
    text = explained(name)

    parts = ("1. Fix forward", "4. As a last resort", " danger ", rollback, f"-m {marker}`")
    positions = [text.rindex(part) for part in parts]
    assert positions == sorted(positions)


@pytest.mark.parametrize(("name", "phase"), [("B.1", "b"), ("C.2", "c")])
def test_a_gate_that_a_wrong_certificate_fails_offers_no_wipe(explained, name, phase):
    text = explained(name)

    assert "wipe" not in text.lower()
    assert text.index("`tls-san`") < text.lower().index(f"explain {phase}`")
    phase_text = explained(phase)
    assert phase_text.index("need no wipe") < phase_text.index("Wipe one server")


def test_every_gate_but_the_preconditions_has_a_rollback():
    groups = gates.group_by_rollback((gate.id for gate in gates.GATES), gates.build_graph(None))

    covered = {gate_id for gate_ids in groups.values() for gate_id in gate_ids}
    preconditions = {"E.0", "E.1", "F0.plan", "F1.b", "F2.enc-i", "F2.pre", "G.3", "G.10"}
    preconditions |= {gate.id for gate in gates.GATES if gate.precedes_change}
    preconditions |= {gate.id for gate in gates.GATES if gate.phase is gates.Phase.ZERO}
    assert covered == {gate.id for gate in gates.GATES} - preconditions


def test_a_cluster_that_was_built_otherwise_gets_no_rollback(explained):
    text = explained("C.1", "c", f"--inventory={ROOT}/inventories/examples/load-balancer.yaml")

    assert "rollback" not in text


@pytest.mark.parametrize("word", ["FREEZE", "frozen"])
def test_explain_describes_a_freeze(explained, word):
    text = explained(word)

    for part in ("do NOT retry", "do NOT remove db/reset-flag", "4. escalate", "--clear-latch"):
        assert part in text


@pytest.mark.parametrize("run", [True, False])
@pytest.mark.parametrize(
    ("verdicts", "count"),
    [
        ({"B.1": Verdict.FAIL, "C.1": Verdict.FAIL}, 1),
        ({"C.1": Verdict.UNKNOWN}, 0),
        ({"C.1": Verdict.FAIL, "C.5.undo": Verdict.FAIL}, 0),
    ],
)
def test_pages_give_a_rollback_once_and_only_for_a_stop(ledger, make_record, run, verdicts, count):
    start(ledger)
    for key, verdict in verdicts.items():
        write(ledger, make_record(key, verdict))

    assert render_page(ledger, run=run).count("Wipe one server") == count
