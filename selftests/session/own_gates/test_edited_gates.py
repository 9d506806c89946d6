"""An edited built-in gate must still do something, and the run says that it was edited."""

from base64 import urlsafe_b64encode
from contextlib import nullcontext
from datetime import UTC, datetime
from hashlib import sha256
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from rke2_acceptance.cluster.queries.milestones import FAULT_CONFIRMED, LOCKING, REFRESHING, RESET
from rke2_acceptance.procedures.gates import get_gate
from rke2_acceptance.procedures.gates.edited_runbook import require_guards_kept
from rke2_acceptance.procedures.gates.source_file import TESTS_DIR
from rke2_acceptance.procedures.gates.sources import read_built_in_tests
from rke2_acceptance.procedures.model.declarations import DeclarationError
from rke2_acceptance.procedures.runbook.bring_up import BRING_UP
from rke2_acceptance.session import startup
from rke2_acceptance.session.outcomes import GateAttempt
from rke2_acceptance.session.own_gates import loading
from rke2_acceptance.session.own_gates.edited_gates import find_missing_change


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
def test_only_an_ordinary_gate_may_become_a_sign_off(gate_id):
    tests = [replace(test, attested=test.id == gate_id) for test in read_built_in_tests()]
    refusal = pytest.raises(DeclarationError, match=f"{gate_id} cannot be dropped")
    with nullcontext() if gate_id == "0.6" else refusal:
        require_guards_kept(tests)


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
