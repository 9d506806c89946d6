import os

import pytest

from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.records.applylog.ledger import Ledger
from rke2_acceptance.records.applylog.record import LineKind
from selftests.records.applylog.log_builder import IDENTITY, LogBuilder, build_record


@pytest.fixture
def open_umask():
    before = os.umask(0)
    yield
    os.umask(before)


@pytest.fixture
def ledger(tmp_path):
    return Ledger.open(tmp_path, "lab", run="one")


@pytest.fixture
def make_record():
    row = {"title": "the claim", "section": "Validation gate C", "stop": "the runbook's STOP"}
    return lambda *args, **overrides: build_record(*args, **row | overrides)


@pytest.fixture
def decide(ledger, make_record):
    def write(key, verdict=Verdict.PASS, identity=IDENTITY, **facts):
        fields = make_record(key, verdict, facts=facts).to_fields()
        ledger.append(LineKind.GATE, identity=identity, **fields)

    return write


@pytest.fixture
def story():
    """Return an in-memory log that is bound to its cluster."""
    return LogBuilder().add(LineKind.IDENTITY, identity=IDENTITY)


@pytest.fixture
def applied():
    return LogBuilder().accept()
