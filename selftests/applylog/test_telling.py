from rke2_acceptance.applylog.describe import format_log_line
from rke2_acceptance.applylog.record import LineKind


def test_a_step_is_told_as_what_was_done_where(ledger):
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


def test_a_change_of_state_is_told_with_its_reason(ledger):
    change = {"target": "new", "from": "up", "to": "down", "detail": "refused"}
    line = ledger.append(LineKind.SAMPLE, gate="C.5", **change)
    assert format_log_line(line) == "C.5: API, new connection: up -> down (refused)"


def test_an_authorization_is_told_by_name_scope_and_end(ledger):
    line = ledger.append(
        LineKind.AUTHORIZATION, name="ada", scope=["C.5", "C.6"], until="2026-11-30T17:00:00Z"
    )
    assert format_log_line(line) == "ada authorizes C.5, C.6 until 2026-11-30T17:00:00Z"


def test_a_cleanup_stop_is_told_as_a_step(ledger):
    line = ledger.append(
        LineKind.LATCH, gate="G.4", step="CLEANUP STOP", state="set", why="plaintext"
    )
    assert format_log_line(line) == "G.4: CLEANUP STOP: set (plaintext)"


def test_hostile_text_cannot_leave_its_line(ledger):
    line = ledger.append(LineKind.STEP, gate="C.5", step="x\nPASS C.6\x1b[2J", state="done")
    assert "\n" not in format_log_line(line)
    assert "\x1b" not in format_log_line(line)


def test_other_kinds_are_told_by_their_names_and_values(ledger):
    assert format_log_line(ledger.append(LineKind.LATCH, state="cleared", by="ada: done")) == (
        "state: cleared; by: ada: done"
    )
