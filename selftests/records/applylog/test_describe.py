from rke2_acceptance.records.applylog.describe import format_log_line
from rke2_acceptance.records.applylog.record import LineKind


def test_step_shows_gate_host_and_outcome(ledger):
    line = ledger.append(
        LineKind.STEP,
        gate="C.6",
        host="rke-cp02",
        step="stop rke2-server",
        state="failed",
        why="no unit",
        command="sudo -n systemd-run …",
    )
    assert format_log_line(line) == "C.6, rke-cp02: stop rke2-server: failed (no unit)"


def test_state_change_shows_its_reason(ledger):
    change = {"target": "new", "from": "up", "to": "down", "detail": "refused"}
    line = ledger.append(LineKind.SAMPLE, gate="C.5", **change)
    assert format_log_line(line) == "C.5: API, new connection: up -> down (refused)"


def test_authorization_shows_name_scope_and_expiry(ledger):
    line = ledger.append(
        LineKind.AUTHORIZATION, name="ada", scope=["C.5", "C.6"], until="2026-11-30T17:00:00Z"
    )
    assert format_log_line(line) == "ada authorizes C.5, C.6 until 2026-11-30T17:00:00Z"


def test_cleanup_stop_is_formatted_as_a_step(ledger):
    line = ledger.append(
        LineKind.LATCH, gate="G.4", step="CLEANUP STOP", state="set", why="plaintext"
    )
    assert format_log_line(line) == "G.4: CLEANUP STOP: set (plaintext)"


def test_hostile_text_cannot_leave_its_line(ledger):
    line = ledger.append(LineKind.STEP, gate="C.5", step="x\nPASS C.6\x1b[2J", state="done")
    assert "\n" not in format_log_line(line)
    assert "\x1b" not in format_log_line(line)


def test_other_kinds_are_formatted_as_names_and_values(ledger):
    assert format_log_line(ledger.append(LineKind.LATCH, state="cleared", by="ada: done")) == (
        "state: cleared; by: ada: done"
    )
