"""The admin host knows who has the apply log, and a run says how another copy differs from it."""

import shutil
import subprocess
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from rke2_acceptance.cluster.inventory.loader import load_inventory
from rke2_acceptance.common.findings.verdicts import InconclusiveError, Verdict
from rke2_acceptance.procedures.gates import Phase, get_gate
from rke2_acceptance.records.applylog import holder
from rke2_acceptance.records.applylog.ledger import Ledger
from rke2_acceptance.session.log_holder import LogHolder
from selftests.passed import write
from selftests.records.applylog.log_builder import IDENTITY, OTHER_IDENTITY
from selftests.session.suite import WETOPI


@pytest.fixture
def run_gate(tmp_path, monkeypatch):
    """Provide a function that logs a verdict in a directory, and returns the run's notes.

    A local shell with a temporary home directory stands in for the admin host.
    """
    monkeypatch.setenv("HOME", str(tmp_path))
    cluster = replace(load_inventory(Path(WETOPI)), name="shop")

    def run_in_shell(command):
        result = subprocess.run(command, shell=True, capture_output=True, text=True, check=False)
        if result.returncode:
            raise InconclusiveError(result.stderr)
        return result.stdout

    def run(directory, verdict=Verdict.PASS, identity=IDENTITY, operator=None):
        notes = []
        ledger = Ledger.open(tmp_path / directory, cluster.name)
        state = SimpleNamespace(
            cluster=cluster,
            ledger=ledger,
            identity=identity,
            operator=operator or directory,
            verdicts={"C.2": verdict},
            add_note=notes.append,
            write_log=ledger.append,
            run_on_admin_host=run_in_shell,
        )
        log_holder = LogHolder(state)
        log_holder.compare(Phase.C)
        write(ledger, [get_gate("C.2")], verdict=verdict)
        log_holder.record()
        difference = holder.find_logged_difference(ledger.read().lines)
        assert bool(difference) == any("copy that directory" in note for note in notes)
        return " ".join(notes)

    return run


def test_a_second_log_is_warned_every_time_and_the_first_never(run_gate):
    assert run_gate("ana") == ""
    for _ in range(2):
        note = run_gate("ben")
        assert note.startswith("ana has this cluster's apply log")
        assert "has none of its recent runs" in note
    assert run_gate("ana") == ""


def test_an_old_copy_is_behind_until_it_gets_a_verdict_of_its_own(run_gate, tmp_path):
    run_gate("ana")
    shutil.copytree(tmp_path / "ana", tmp_path / "ben")
    assert run_gate("ben") == ""
    assert "this copy is behind" in run_gate("ana", Verdict.BLOCKED)
    assert "this copy is behind" in run_gate("ana")
    assert "this copy has forked from it after line 1;" in run_gate("ana")


def test_a_run_without_a_verdict_does_not_take_the_log(run_gate):
    run_gate("ben", Verdict.BLOCKED)
    assert run_gate("ana") == ""


def test_the_holder_of_a_replaced_cluster_is_ignored(run_gate):
    run_gate("ana")
    assert run_gate("ben", identity=OTHER_IDENTITY) == ""


def test_emptying_the_file_gives_up_a_lost_log(run_gate, tmp_path):
    run_gate("ana")
    assert "empty ~/.rke2-apply-log/shop.holder on wetopi-ops01" in run_gate("ben")
    (tmp_path / ".rke2-apply-log/shop.holder").write_text("")
    assert run_gate("ben") == ""
    assert run_gate("ana").startswith("ben has")


def test_an_unreadable_file_is_reported(run_gate, tmp_path):
    (tmp_path / ".rke2-apply-log/shop.holder").mkdir(parents=True)
    assert run_gate("ana").startswith("it is not known whether")


def test_an_awkward_name_stays_one_printable_line(run_gate):
    run_gate("ana", operator="O'Neil $(false)\n\x1b[2J" + "x" * 500)
    note = run_gate("ben")
    assert note.startswith("O'Neil $(false)")
    assert note.isprintable()
