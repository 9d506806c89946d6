"""What a log says about a cluster that is in use: a late outage drill, new versions, its name."""

import shutil

import pytest

from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.components.nodes.pins import format_pin_line
from rke2_acceptance.procedures.gates import Phase
from rke2_acceptance.records.applylog.record import LineKind
from rke2_acceptance.records.applylog.restore import RESTORE_ID
from rke2_acceptance.records.applylog.state.done_progress import compute_done_progress
from rke2_acceptance.records.report import command
from selftests.passed import pass_all_before
from selftests.records.applylog.log_builder import OTHER_IDENTITY, LogBuilder
from selftests.records.next_step import get_next_step
from selftests.session.suite import WETOPI, verdicts
from selftests.session.test_what_counts import record_failure, run

MEMBER_STOPPED = {"etcd member stopped": True, "VIP moved": False}


def adopt_outages(verdict=Verdict.ATTESTED):
    """Return a complete log in which the outage drills are adopted without proof."""
    story = LogBuilder()
    for line in LogBuilder().accept().lines:
        gate = line.fields.get("gate")
        if gate in {"C.6", "F6-2", "F6-2R"}:
            adopted_verdict = Verdict.ATTESTED if gate == "C.6" else verdict
            story.decide(gate, adopted_verdict, adopted={"stopped": "unit"})
        else:
            story.add(line.kind, **line.fields)
    return story


def get_outage_row(story):
    return compute_done_progress(story.log).items[0]


@pytest.mark.parametrize("verdict", [Verdict.ATTESTED, Verdict.DEFERRED])
def test_a_measured_outage_settles_the_adopted_ones(verdict):
    story = adopt_outages(verdict)
    assert get_outage_row(story).state == "unmet"
    step = get_next_step(story.log)
    assert step.endswith("--gate=C.6 --authorize=NAME")
    row = get_outage_row(story.decide("C.6", **MEMBER_STOPPED))
    assert row.state == "met"
    assert row.criterion.note.startswith("F6-2, F6-2R: proved by C.6 on ")
    assert row.criterion.note.endswith("the VIP did not move")


def test_the_drill_of_the_last_phase_is_advised_although_workers_have_joined():
    story = LogBuilder()
    for line in LogBuilder().accept().lines:
        if line.fields.get("gate") != "G.9":
            story.add(line.kind, **line.fields)
    step = get_next_step(story.log)
    assert step.endswith("--authorize=NAME")


@pytest.mark.parametrize("facts", [{}, {"etcd member stopped": False}])
def test_an_outage_without_an_etcd_member_settles_nothing(facts):
    assert get_outage_row(adopt_outages().decide("C.6", **facts)).state == "unmet"


@pytest.mark.parametrize("gate", ["C.6", "F6-2R"])
def test_a_measured_failure_is_never_settled(gate):
    story = adopt_outages().decide("C.6", **MEMBER_STOPPED)
    story.decide(gate, Verdict.FAIL, **MEMBER_STOPPED)
    assert "F6-2R" in {proof.key for proof in get_outage_row(story).unsatisfied}


def list_unproved(story):
    """Adopt the outage drills of phase F6, and return those that C.6 does not prove."""
    for gate in ("F6-2", "F6-2R"):
        story.decide(gate, Verdict.ATTESTED, adopted={"stopped": "unit"})
    return {"F6-2", "F6-2R"} & {proof.key for proof in get_outage_row(story).unsatisfied}


def test_an_outage_from_before_the_first_adoption_settles_nothing():
    story = LogBuilder().bind().decide("C.6", **MEMBER_STOPPED)
    assert list_unproved(story) == {"F6-2", "F6-2R"}
    assert list_unproved(story) == {"F6-2", "F6-2R"}


@pytest.mark.parametrize("verdict", [Verdict.ATTESTED, Verdict.DEFERRED])
def test_a_repeated_adoption_keeps_the_measured_outage(verdict):
    assert not list_unproved(adopt_outages(verdict).decide("C.6", **MEMBER_STOPPED))


@pytest.mark.parametrize("kind", ["drill", "gated", "manual"])
def test_an_outage_from_before_a_restore_does_not_prove_a_repeated_adoption(kind):
    story = adopt_outages().bind(workers=3, members={"rke-cp01": "old"})
    story.decide("C.6", **MEMBER_STOPPED)
    if kind == "drill":
        story.restore()
    elif kind == "gated":
        story.add(LineKind.STEP, **{RESTORE_ID: "a-restore"})
    story.bind(members={"rke-cp01": "new"})
    assert "F6-2R" in list_unproved(story)
    assert not list_unproved(story.decide("C.6", **MEMBER_STOPPED))


@pytest.mark.parametrize("verdict", [Verdict.ATTESTED, Verdict.DEFERRED])
def test_a_restore_by_hand_keeps_an_adoption_that_was_already_proved(verdict):
    story = adopt_outages(verdict).bind(workers=3, members={"rke-cp01": "old"})
    story.decide("C.6", **MEMBER_STOPPED).bind(members={"rke-cp01": "new"})
    assert story.log.current.manual_restore_line
    assert "F6-2R" not in {proof.key for proof in get_outage_row(story).unsatisfied}


def test_an_adoption_of_another_cluster_is_not_the_first():
    story = (
        adopt_outages()
        .bind(OTHER_IDENTITY)
        .decide("C.6", identity=OTHER_IDENTITY, **MEMBER_STOPPED)
    )
    story.decide("F6-2R", Verdict.ATTESTED, identity=OTHER_IDENTITY, adopted={"stopped": "unit"})
    assert "F6-2R" in {proof.key for proof in get_outage_row(story).unsatisfied}


@pytest.mark.parametrize("is_gated", [True, False])
def test_a_restore_does_not_reopen_what_was_adopted_as_not_done(is_gated):
    story = LogBuilder().bind(workers=3, members={"rke-cp01": "old"})
    story.decide("C.1").decide("F6-1R", Verdict.DEFERRED, adopted={"result": "not done"})
    if is_gated:
        story.add(LineKind.STEP, **{RESTORE_ID: "a-restore"})
    story.bind(members={"rke-cp01": "new"})
    assert list(story.log.current.records) == ["F6-1R"]


def test_only_a_version_is_offered_as_a_line_of_the_inventory():
    assert format_pin_line("cilium", "1.20.2\ngates: [/tmp]") == "`cilium: VERSION`"


@pytest.mark.thorough
def test_one_card_has_every_version_and_the_next_phase_checks_it_again(tmp_path):
    pass_all_before(tmp_path, Phase.F6)
    # The lab pins the first fault's version, which the upgrade then replaces.
    faults = [{"etcd-version": "3.6.13"}, {"node-upgraded": {"version": "v1.36.4+rke2r1"}}]
    text = run(tmp_path, "--gate=B.6", phase="g", faults=faults).text
    for line in ("`rke2: v1.36.4+rke2r1`", "`kubernetes: v1.36.4`", "`etcd: 3.6.14`"):
        assert line in text
    assert run(tmp_path, "--gate=C.2").status == 0
    assert verdicts(tmp_path)["B.6"] == "PASS"
    record_failure(tmp_path, "B.6")
    assert "BLOCKED" in run(tmp_path, "--gate=C.2").text


@pytest.mark.parametrize("subcommand", ["status", "dod", "show", "verify", "render"])
@pytest.mark.parametrize("inventory", [WETOPI, "missing.yaml"], ids=["no-log", "no-file"])
def test_the_exported_cluster_is_never_replaced(
    tmp_path, monkeypatch, capsys, subcommand, inventory
):
    pass_all_before(tmp_path, Phase.B)
    monkeypatch.setenv("RKE2_INVENTORY", inventory)
    monkeypatch.setattr(command, "get_reports_directory", lambda: str(tmp_path))
    assert command.main([subcommand]) == command.EXIT_NO_LOG
    output = capsys.readouterr()
    assert output.out == ""
    assert "$RKE2_INVENTORY" in output.err
    assert "one of: lab" in output.err


@pytest.mark.parametrize(
    ("inventory", "conflict"),
    [(WETOPI, "names cluster wetopi"), ("missing.yaml", "cannot be loaded")],
    ids=["no-log", "no-file"],
)
def test_a_named_directory_with_one_log_wins_over_the_exported_cluster(
    tmp_path, monkeypatch, capsys, inventory, conflict
):
    pass_all_before(tmp_path, Phase.B)
    monkeypatch.setenv("RKE2_INVENTORY", inventory)
    assert command.main(["status", f"--reports={tmp_path}"]) == 0
    output = capsys.readouterr()
    assert output.out.startswith("cluster lab\n")
    assert f"warning: $RKE2_INVENTORY {conflict}" in output.err
    assert "this is cluster lab" in output.err

    shutil.copytree(tmp_path / "lab", tmp_path / "other")
    assert command.main(["status", f"--reports={tmp_path}"]) == command.EXIT_NO_LOG


@pytest.mark.parametrize("subcommand", ["status", "dod"])
def test_the_cluster_is_named(tmp_path, capsys, subcommand):
    pass_all_before(tmp_path, Phase.B)
    assert command.main([subcommand, f"--reports={tmp_path}", "--lab"]) == int(subcommand == "dod")
    assert capsys.readouterr().out.startswith("cluster lab\n")


def test_a_lab_is_not_taken_for_one_whose_name_begins_alike(tmp_path, capsys):
    (pass_all_before(tmp_path, Phase.B) / "lab").rename(tmp_path / "lab-wetopi-staging-0a1b2c")
    assert command.main(["status", f"--reports={tmp_path}", f"--lab-inventory={WETOPI}"]) == 2
    assert "no apply log for that lab" in capsys.readouterr().err


@pytest.mark.thorough
def test_an_adoption_that_has_only_measured_gates_says_so(tmp_path):
    pass_all_before(tmp_path, Phase.F)
    result = run(tmp_path, "--adopt=w=not done: Ada, there was no time")
    assert result.status == pytest.ExitCode.NO_TESTS_COLLECTED
    assert "Nothing was adopted" in result.text
