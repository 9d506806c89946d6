"""An operator takes a running cluster through a year of changes, guided by the printed advice."""

import re
import shutil

import pytest

from rke2_acceptance.lab.components.rolls.history import History
from rke2_acceptance.records.applylog.state.done_progress import compute_done_progress
from rke2_acceptance.records.applylog.state.gate_status import list_gate_statuses
from selftests.session.operator_site import Site

TARGET = "v1.36.4+rke2r1"
NEW_WORKER = "rke-platform04"


def get_outage_row(site):
    """Return the row "losing one server" of the Definition of Done."""
    return compute_done_progress(site.log).items[0]


def list_open_gates(site):
    return {proof.key for proof in compute_done_progress(site.log).unsatisfied}


def adopt(site):
    with site.running():
        site.follow(site.run("-m gate_c").screen, choice=0)
        assert site.get_to_green() == []
        assert get_outage_row(site).state == "unmet"


def prove_the_outage(site):
    with site.running():
        earlier_lines = len(site.log.lines)
        refusal = site.run("-m destructive --authorize=Lead")
        assert "backup verify" in refusal.text
        kinds = {line.kind.value for line in site.log.lines[earlier_lines:]}
        assert not {"authorization", "step"} & kinds
        assert site.follow(refusal.screen, choice=0) == "--gate=C.6 --authorize=Ana"
        assert site.get_to_green() == []
        assert get_outage_row(site).state == "met"
        assert "the VIP did not move" in get_outage_row(site).criterion.note


def upgrade_rke2(site):
    with site.running():
        for machine in site.lab.layout.nodes:
            site.control("upgrade", machine.name, version=TARGET)
    with site.running():
        site.edit_as_advised(site.run("--gate=B.6").screen)
        assert site.get_to_green() == []
        assert site.pins["rke2"] == TARGET


def upgrade_cilium(site):
    site.cilium_version = "1.20.2"
    with site.running():
        site.follow(site.run("--gate=E.7").screen)
        site.succeed("--gate=D2.nodes")
        assert site.pins["cilium"] == "1.20.2"
        assert site.get_to_green() == []


def add_a_worker(site):
    site.node_count += 1
    # The new worker gets the version that the others were upgraded to.
    history = History(site.reports / ".lab" / "rolls")
    for action in history.read():
        if action.node == "rke-platform03" and action.name in {"installed", "restarted"}:
            history.record(action.name, NEW_WORKER, **action.details)
    with site.running():
        assert site.get_to_green() == []
        assert site.follow(site.succeed("status")) == "-m gate_d"
        assert f"D.1[{NEW_WORKER}]" not in list_open_gates(site)
        assert "D2.nodes" in list_open_gates(site)


def replace_the_first_server(site):
    for step in ("before replace rke-cp01", "next rke-cp01", "node rke-cp01", "after"):
        site.succeed(f"maintenance {step} --lab --lab-nodes={site.node_count}")
    with site.running():
        assert "server" in site.lab.world.hosts["rke-cp01"].read_settings()
        site.succeed("--gate=B.8")
        assert site.get_to_green() == []


def restore(site):
    site.control("restore-files", str(site.directory), snapshot="rehearsal")
    snapshot = site.directory / "rehearsal"
    site.succeed(f"restore before --snapshot={snapshot} --server=rke-cp01 --authorize=Lead")
    for _ in range(25):
        text = site.succeed("restore next")
        if "No action is left" in text:
            break
        commands = re.findall(r"bash \S+", text)
        assert commands, text
        site.control("restore-commands", commands, directory=str(site.directory))
    site.succeed("restore after")
    site.start_controllers_of_restored_cluster()
    for line in site.log.lines:
        if line.kind.value == "gate" and line.fields["gate"].startswith("restore."):
            assert line.fields["verdict"] != "PASS" or line.fields["facts"]["observed"]
    assert get_outage_row(site).state == "unmet"
    assert site.get_to_green()[-1] == "--gate=C.6 --authorize=Ana"
    assert get_outage_row(site).state == "met"


def hand_over(site):
    first_reports = site.reports
    site.reports = site.directory / "ben"
    site.operator = "Ben"
    for line in ("-m gate_c", "status"):
        text = " ".join(site.run(line).text.split())
        assert "copy that directory from Ana@" in text
        assert "--adopt" not in text
    (site.reports / "lab").rename(site.directory / "set-aside")
    shutil.copytree(first_reports / "lab", site.reports / "lab")
    site.succeed("log verify")
    assert "apply log" not in site.succeed("-m gate_c")
    stale = site.run(f"--gate=C.2 --reports={first_reports}")
    assert stale.status == 4
    assert re.search(r"Ben@\S+ has .* this copy is behind", " ".join(stale.text.split()))


@pytest.fixture
def site(tmp_path):
    """Provide an adopted cluster after its upgrades, with a new worker and a new first server."""
    site = Site(tmp_path)
    adopt(site)
    prove_the_outage(site)
    upgrade_rke2(site)
    upgrade_cilium(site)
    add_a_worker(site)
    replace_the_first_server(site)
    return site


def require_true_counts(site):
    """Assert that no verdict of phases D and D2 still claims the original numbers of nodes."""
    for status in list_gate_statuses(site.log):
        if status.is_satisfied and status.key.startswith(("D.", "D2.")):
            claim = f"{status.record.title} {status.record.summary}"
            assert not re.search(r"\b(exactly three|(three|3) workers|(six|6) nodes)\b", claim)


@pytest.mark.thorough
def test_the_printed_advice_leads_through_a_year_of_changes(site):
    with site.running():
        hand_over(site)
    require_true_counts(site)


@pytest.mark.thorough
@pytest.mark.extended
def test_a_colleague_completes_the_runbook_after_a_year_with_a_restore(site):
    # A restore does not outlast the lab's process, so all later steps share one.
    with site.running():
        restore(site)
        hand_over(site)
        site.do_what_is_due()
        assert "\ncomplete: " in site.succeed("log dod")
        assert "restored by hand" not in site.succeed("status --all")
    require_true_counts(site)
