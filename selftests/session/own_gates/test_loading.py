"""A file of gates that cannot be read is reported before an option that names one of its gates."""

from types import SimpleNamespace

import pytest

from rke2_acceptance.procedures.model.declarations import DeclarationError
from rke2_acceptance.session.own_gates import loading

ERROR = DeclarationError("gates/broken.py:1", "it is not valid Python")


@pytest.fixture
def config(monkeypatch):
    """Provide the configuration of a run of the suite whose declarations cannot be read."""

    def read_declarations(_cluster):
        raise ERROR

    monkeypatch.setattr(loading, "read_declarations", read_declarations)
    monkeypatch.setattr(loading.invocation, "is_suite_run", lambda _: True)
    monkeypatch.setattr(loading, "_list_phase_markers", lambda _: ["phase_a"])
    for name in ("_runs_no_gates", "selects_health"):
        monkeypatch.setattr(loading, name, lambda _: False)
    for name in ("_find_gate_directories", "_list_paths", "_recover_unfinished_drills"):
        monkeypatch.setattr(loading, name, lambda _: [])
    option = SimpleNamespace(gate=[], adopt=[], attest=[], scope=[])
    return SimpleNamespace(option=option, stash=pytest.Stash())


@pytest.mark.parametrize("option", ["gate", "adopt", "attest", "scope"])
def test_a_run_that_names_a_gate_is_refused_at_once(config, option):
    setattr(config.option, option, ["own.1"])
    with pytest.raises(pytest.UsageError, match="not valid Python"):
        loading.load_if_needed(config)


def test_another_run_keeps_the_error_until_collection(config):
    loading.load_if_needed(config)
    assert config.stash[loading._LOAD_ERROR] is ERROR
