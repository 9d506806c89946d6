"""A log that lacks its last newline is whole, and a log that is refused is not changed."""

import pytest

from rke2_acceptance.records.applylog import anchors
from rke2_acceptance.records.applylog.errors import LedgerError
from rke2_acceptance.records.applylog.ledger import Ledger
from rke2_acceptance.records.applylog.record import LineKind


@pytest.mark.parametrize("count", [1, 3])
def test_a_tail_that_the_head_file_names_is_a_line(tmp_path, ledger, count):
    for _ in range(count):
        ledger.append(LineKind.STEP)
    whole = ledger.path.read_bytes()
    ledger.path.write_bytes(whole[:-1])
    verification = anchors.verify_log(ledger.folder)
    assert (verification.line_count, verification.problems, verification.notes) == (count, (), ())
    reopened = Ledger.open(tmp_path, "lab")
    assert "torn" not in reopened.append(LineKind.STEP).fields
    assert ledger.path.read_bytes().startswith(whole)
    reopened.read()
    assert anchors.verify_log(ledger.folder).problems == ()


@pytest.mark.parametrize(
    "damage",
    [lambda log: log[:-9], lambda log: log.replace(b'"index":0', b'"index":7') + b'{"half'],
    ids=["truncated", "changed"],
)
def test_a_refused_log_keeps_its_tail(tmp_path, ledger, damage):
    for index in range(3):
        ledger.append(LineKind.STEP, index=index)
    damaged = damage(ledger.path.read_bytes())
    ledger.path.write_bytes(damaged)
    with pytest.raises(LedgerError, match="cannot be trusted"):
        Ledger.open(tmp_path, "lab")
    assert ledger.path.read_bytes() == damaged
