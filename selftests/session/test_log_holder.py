"""The admin host knows who has the apply log, and no other copy of it runs a drill."""

import re
import shutil
import subprocess
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from rke2_acceptance.cluster.inventory.loader import load_inventory
from rke2_acceptance.cluster.queries.milestones import LOCKING
from rke2_acceptance.common.findings.verdicts import InconclusiveError, Verdict
from rke2_acceptance.procedures.gates import Phase, get_gate
from rke2_acceptance.records.applylog import holder
from rke2_acceptance.records.applylog.ledger import Ledger
from rke2_acceptance.records.applylog.record import LineKind
from rke2_acceptance.session.log_holder import LogHolder
from rke2_acceptance.session.outcomes import NotRunError
from selftests.passed import write
from selftests.records.applylog.log_builder import IDENTITY, OTHER_IDENTITY
from selftests.session.suite import WETOPI


@pytest.fixture
def open_log(tmp_path, monkeypatch):
    """Provide a function that returns a run with the log in a directory, and its `LogHolder`.

    A local shell with a temporary home directory stands in for the admin host.
    """
    monkeypatch.setenv("HOME", str(tmp_path))
    cluster = replace(load_inventory(Path(WETOPI)), name="shop")

    def open_log(directory, gates=("C.2",), identity=IDENTITY, operator=None):
        ledger = Ledger.open(tmp_path / directory, cluster.name)
        notes, commands = [], []

        def run_in_shell(command):
            commands.append(command)
            result = subprocess.run(
                command, shell=True, capture_output=True, text=True, check=False
            )
            if result.returncode:
                raise InconclusiveError(result.stderr)
            return result.stdout

        run = SimpleNamespace(
            cluster=cluster,
            ledger=ledger,
            identity=identity,
            operator=operator or directory,
            selected=[(get_gate(name), None, name) for name in gates],
            verdicts={},
            notes=notes,
            commands=commands,
            add_note=notes.append,
            write_log=ledger.append,
            run_on_admin_host=run_in_shell,
        )
        return run, LogHolder(run)

    return open_log


@pytest.fixture
def run_gate(open_log):
    """Provide a function that logs a verdict in a directory, and returns the run's notes."""

    def run_gate(directory, verdict=Verdict.PASS, **options):
        run, log_holder = open_log(directory, **options)
        log_holder.refuse_outdated_copy()
        run.ledger.append(LineKind.IDENTITY, identity=run.identity)
        log_holder.compare(Phase.C)
        log_holder.block_outdated_copy()
        write(run.ledger, [get_gate("C.2")], verdict=verdict)
        run.verdicts["C.2"] = verdict
        log_holder.record()
        difference = holder.find_logged_difference(run.ledger.read().lines)
        assert bool(difference) == any("copy that directory" in note for note in run.notes)
        return " ".join(run.notes)

    return run_gate


@pytest.fixture
def ana_is_behind(run_gate, tmp_path):
    """Let Ben continue a copy of Ana's log."""
    run_gate("ana")
    shutil.copytree(tmp_path / "ana", tmp_path / "ben")
    assert run_gate("ben") == ""


def take_over(advice):
    """Run the command with which the advice says to take over."""
    subprocess.run(re.search("truncate [^`\n]*", advice)[0], shell=True, check=True)


def test_a_second_log_is_warned_every_time_and_the_first_never(run_gate):
    assert run_gate("ana") == ""
    for _ in range(2):
        note = run_gate("ben")
        assert note.startswith("ana has this cluster's apply log")
        assert "has none of its recent runs" in note
    assert run_gate("ana") == ""


def test_the_holder_reads_the_file_once(run_gate, open_log):
    run_gate("ana")
    run, log_holder = open_log("ana")
    log_holder.refuse_outdated_copy()
    log_holder.compare(Phase.C)
    log_holder.block_drill_of_other_log()
    assert len(run.commands) == 1


@pytest.mark.usefixtures("ana_is_behind")
def test_an_old_copy_is_refused_until_it_takes_over(run_gate, open_log):
    with pytest.raises(pytest.UsageError, match=r"^ben has .* this copy is behind"):
        run_gate("ana")
    write(open_log("ana")[0].ledger, [get_gate("C.2")], verdict=Verdict.PASS)
    with pytest.raises(pytest.UsageError, match="has forked from it after line 2") as refusal:
        run_gate("ana")
    take_over(str(refusal.value))
    assert run_gate("ana") == ""


@pytest.mark.usefixtures("ana_is_behind")
def test_a_decision_is_refused_on_an_old_copy_and_makes_other_copies_old(open_log, tmp_path):
    with pytest.raises(pytest.UsageError, match="this copy is behind"):
        open_log("ana", gates=())[1].refuse_outdated_copy()
    shutil.copytree(tmp_path / "ben", tmp_path / "eve")
    run, log_holder = open_log("ben", gates=(), identity=None)
    log_holder.refuse_outdated_copy()
    run.ledger.append(LineKind.DEVIATION, gate="C.2", deviation="accepted")
    log_holder.record()
    with pytest.raises(pytest.UsageError, match="this copy is behind"):
        open_log("eve")[1].refuse_outdated_copy()


@pytest.mark.usefixtures("ana_is_behind")
def test_an_old_copy_with_a_killed_drill_starts_its_recovery_but_no_gate(open_log):
    ledger = open_log("ana")[0].ledger
    ledger.append(LineKind.STEP, step=LOCKING, gate="C.5", state="sending")
    _, log_holder = open_log("ana")
    log_holder.refuse_outdated_copy()
    with pytest.raises(NotRunError, match="ben has"):
        log_holder.block_outdated_copy()
    with pytest.raises(pytest.UsageError):
        open_log("ana", gates=())[1].refuse_outdated_copy()


def test_an_unrelated_log_runs_no_drill_until_it_takes_over(run_gate, open_log):
    run_gate("ana")
    with pytest.raises(NotRunError, match="ana has") as block:
        open_log("ben")[1].block_drill_of_other_log()
    take_over(block.value.reason)
    open_log("ben")[1].block_drill_of_other_log()


def test_a_decision_in_an_unrelated_log_names_the_holder(run_gate, open_log):
    run_gate("ana")
    run_gate("ben")
    for name, count in (("ben", 1), ("ana", 0)):
        run, log_holder = open_log(name, gates=())
        log_holder.refuse_outdated_copy()
        assert [note[:7] for note in run.notes] == ["ana has"] * count


def test_a_decision_is_recorded_if_the_admin_host_cannot_say(run_gate, open_log, tmp_path):
    run_gate("ana")
    file = tmp_path / ".rke2-apply-log/shop.holder"
    file.unlink()
    file.mkdir()
    run, log_holder = open_log("ana", gates=())
    log_holder.refuse_outdated_copy()
    log_holder.record()
    assert [note[:23] for note in run.notes] == ["it is not known whether"]


def test_a_run_without_a_verdict_does_not_take_the_log(run_gate):
    run_gate("ben", Verdict.BLOCKED)
    assert run_gate("ana") == ""


def test_the_holder_of_a_replaced_cluster_is_ignored(run_gate):
    run_gate("ana")
    assert run_gate("ben", identity=OTHER_IDENTITY) == ""


def test_emptying_the_file_gives_up_a_lost_log(run_gate):
    run_gate("ana")
    note = run_gate("ben")
    assert "on wetopi-ops01: `truncate -s 0 ~/.rke2-apply-log/shop.holder`" in note
    take_over(note)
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
