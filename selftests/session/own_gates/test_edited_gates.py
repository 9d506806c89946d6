"""An edited built-in gate must still do something, and the run says that it was edited."""

from base64 import urlsafe_b64encode
from datetime import UTC, datetime
from hashlib import sha256
from types import SimpleNamespace

import pytest

from rke2_acceptance.cluster.queries.milestones import FAULT_CONFIRMED, LOCKING, REFRESHING, RESET
from rke2_acceptance.procedures.gates import get_gate
from rke2_acceptance.procedures.gates.source_file import TESTS_DIR
from rke2_acceptance.procedures.runbook.bring_up import BRING_UP
from rke2_acceptance.session import startup
from rke2_acceptance.session.outcomes import GateAttempt
from rke2_acceptance.session.own_gates import loading
from rke2_acceptance.session.own_gates.edited_gates import find_missing_change, find_missing_check


@pytest.mark.parametrize(
    ("gate_id", "other_step", "proof"),
    [
        ("C.5", LOCKING, FAULT_CONFIRMED),
        ("F6-2R", "delete the marker", FAULT_CONFIRMED),
        ("F6-3", FAULT_CONFIRMED, RESET),
        ("G.9", REFRESHING, "edit the ConfigMap"),
    ],
)
def test_an_edited_drill_must_have_run(gate_id, other_step, proof):
    def line(gate, step):
        return SimpleNamespace(fields={"gate": gate, "step": step, "state": "sending"})

    assert find_missing_change(
        gate_id, [line("C.6", proof), line(gate_id, other_step)], BRING_UP.rules
    )
    assert not find_missing_change(gate_id, [line(gate_id, proof)], BRING_UP.rules)


@pytest.mark.parametrize("gate_id", ["P3", "C.1", "G.3", "F6-1", "0.6"])
def test_only_an_ordinary_gate_with_a_new_claim_may_check_nothing(gate_id):
    assert find_missing_check(gate_id, edited_claims=())
    assert (find_missing_check(gate_id, edited_claims=[gate_id]) is None) is (gate_id == "0.6")


def test_a_restore_collects_nothing_of_the_runbook():
    config = SimpleNamespace(stash={}, option=SimpleNamespace(markexpr="restore_status"))
    assert loading.pytest_ignore_collect(TESTS_DIR / "g", config)
    assert loading.pytest_ignore_collect(TESTS_DIR / "g" / "test_gates.py", config)
    assert not loading.pytest_ignore_collect(TESTS_DIR / "restore", config)


def test_an_edited_installation_is_dirty(tmp_path, monkeypatch):
    (tmp_path / "test_gates.py").write_text("released")
    digest = urlsafe_b64encode(sha256(b"released").digest()).decode().rstrip("=")
    installed = SimpleNamespace(read_text=lambda _: f"test_gates.py,sha256={digest},8")
    monkeypatch.setattr(startup, "IS_INSTALLED", True)
    monkeypatch.setattr(startup, "SUITE_DIR", tmp_path)
    monkeypatch.setattr(startup, "distribution", lambda _: installed)
    assert not startup.get_suite_version().endswith("-dirty")
    (tmp_path / "test_gates.py").write_text("edited")
    assert startup.get_suite_version().endswith("-dirty")


def test_a_bare_assertion_in_a_built_in_gate_shows_no_address():
    attempt = GateAttempt(get_gate("C.1"), None, "C.1", datetime.now(UTC))
    file = SimpleNamespace(exists=False, host=object())
    with pytest.raises(AssertionError, match="object at 0x") as raised:
        assert file.exists
    assert "0x" not in attempt.describe(raised.value)
