"""Tests of which prerequisites are added to the selection of a gate that is attested afterwards."""

from pathlib import Path
from types import SimpleNamespace

import pytest

from rke2_acceptance.procedures.gates import get_gate
from rke2_acceptance.records.applylog.ledger import Ledger
from rke2_acceptance.records.applylog.record import LineKind
from rke2_acceptance.session.order import selection
from selftests.components.world import wetopi
from selftests.passed import pass_also

VOLUME_GATES = ("F2.bound", "F2.b", "F2.c", "F2.d")


@pytest.fixture(scope="module")
def passed_log(tmp_path_factory):
    reports = tmp_path_factory.mktemp("reports")
    Ledger.open(reports, "lab").append(LineKind.IDENTITY, identity="ours")
    pass_also(reports, *VOLUME_GATES)
    return Ledger.open(reports, "lab").read()


def build_item(gate_id):
    stash = {selection.GATE: get_gate(gate_id)}
    return SimpleNamespace(stash=stash, path=Path("/tests/f.py"), nodeid=f"f.py::{gate_id}")


@pytest.mark.parametrize(
    ("attest", "expected"), [([], set(VOLUME_GATES)), (["F2.d=the image is gone"], {"F2.d"})]
)
def test_only_an_attestation_reuses_the_volume_of_an_earlier_run(
    monkeypatch, passed_log, attest, expected
):
    monkeypatch.setattr(selection.target, "read_log", lambda _config: passed_log)
    stash = {
        selection.CLUSTER: wetopi(),
        selection.REQUESTED_PATHS: ["/tests"],
        selection.COLLECTED_ITEMS: list(map(build_item, VOLUME_GATES)),
    }
    config = SimpleNamespace(stash=stash, option=SimpleNamespace(attest=attest))
    session = SimpleNamespace(config=config, items=[build_item("F2.d")])
    selection.add_missing_prerequisites(session)
    assert {selection.get_gate(item).id for item in session.items} == expected
