"""Tests of the console output: it is short, shows each cause once and ends with the result."""

import re
from types import SimpleNamespace

import pytest

from rke2_acceptance.cluster.inventory.health_checks import CHECKS
from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.components.restore_drill.seal import SEAL_DIR
from rke2_acceptance.procedures.gates import GATES, Phase
from rke2_acceptance.records.report.command import main
from rke2_acceptance.records.report.findings import summarize_findings
from rke2_acceptance.records.report.layout import wrap_text
from rke2_acceptance.records.report.run_summary import format_api_outage
from rke2_acceptance.session.output.screen import RowBuffer
from selftests.gate_ids import PHASE_C, PHASE_C_WITHOUT_DRILLS
from selftests.passed import pass_all_before
from selftests.session.suite import suite
from selftests.session.terminal import TerminalRun
from tests.health import test_health as health


def run(reports, scenario, *args, phase=Phase.C, **env):
    """Run the suite against a lab scenario, with all phases before `phase` already passed."""
    pass_all_before(reports, phase)
    scenario_options = [f"--scenario=lab/scenarios/{scenario}.yaml"] if scenario else []
    return suite("--lab", f"--reports={reports}", "--operator=ops", *scenario_options, *args, **env)


def latest_report(reports):
    """Return the HTML of the latest run's report."""
    return max((reports / "lab").glob("2*.html")).read_text()


def test_a_title_has_sixty_characters_at_most():
    assert [gate.id for gate in GATES if len(gate.short_title or gate.title) > 60] == []


@pytest.mark.thorough
def test_a_passed_phase_lists_the_drills_that_are_due(tmp_path):
    lines = run(tmp_path, None, "-m", "gate_c").screen.splitlines()
    assert lines[0] == f"lab (rehearsal) | phase C, {len(PHASE_C)} gates | operator ops"
    assert lines[4] == "  PASS  C.3  keepalived runs on 3 of 3, VIP on rke-cp01 only"
    assert re.fullmatch(
        r"UNAUTHORIZED  C.5, C.6  2 drills are still due before F6. "
        rf"{len(PHASE_C_WITHOUT_DRILLS)} of {len(PHASE_C)} gates PASS in \d+ s.",
        lines[-4],
    )
    assert lines[-3].endswith("(C.5); stops one server (C.6)")
    assert lines[-2].startswith("  next    pytest --gate=C.5,C.6 --authorize=NAME --lab")


@pytest.mark.thorough
@pytest.mark.parametrize("columns", [60, 100])
def test_one_failure_fits_a_screen_and_ends_with_its_consequence(tmp_path, columns, capsys):
    result = run(tmp_path, "c-two-holders", "-m", "gate_c", COLUMNS=str(columns))
    lines = result.screen.splitlines()
    assert len(lines) <= 25
    assert [line for line in lines if len(line) > columns and tmp_path.name not in line] == []
    assert "STOP  C.3  2 nodes hold the VIP 10.72.0.20, expected 1" in result.text
    assert lines[-1] == "  Do not start phase F6."
    assert "\x1b" not in result.screen
    assert re.findall(r"(\S+): C.3 failed, holds the VIP", latest_report(tmp_path)) == [
        "<title>rke-cp01",
        "<title>rke-cp03",
    ]
    assert latest_report(tmp_path).count("<mark>10.72.0.20</mark>") >= 2
    main(["status", f"--reports={tmp_path}"])
    first, *between, last = capsys.readouterr().out.splitlines()
    assert (first[:9], len(between) < 22, last.split()[2]) == ("STOP  C.3", True, "--gate=C.3")


@pytest.mark.thorough
def test_one_cause_is_reported_once(tmp_path, capsys):
    text = run(tmp_path, "c-cp02-silent", "-m", "gate_c").text
    assert re.findall("(?m)^UNKNOWN.*", text) == [
        "UNKNOWN  rke-cp02 is unreachable: C.1 and C.3 x 3 inconclusive"
    ]
    assert latest_report(tmp_path).count('class="node unreachable"') == 1
    assert (
        latest_report(tmp_path).count('<details class="result" open>') == 4
    )  # C.1, and C.3 of each node
    main(["status", f"--reports={tmp_path}"])
    assert "\nnext: pytest --gate=C.1,C.3 --lab" in capsys.readouterr().out


@pytest.mark.thorough
def test_verbose_output_shows_each_node_and_the_evidence(tmp_path):
    text = run(tmp_path, "c-two-holders", "--gate=C.3", "-vv").text
    assert "FAIL  C.3[rke-cp02]" in text
    assert "rke-cp02: ip -j -4 addr show" in text


@pytest.mark.thorough
def test_a_drill_shows_its_steps_the_effect_of_ctrl_c_and_its_undo(tmp_path):
    run(tmp_path, None, "-m", "gate_c")
    text = (
        TerminalRun.start("--lab", f"--reports={tmp_path}", "--gate=C.5", "--authorize=ops")
        .end()
        .text
    )
    expected = (
        "| drill C.5, VIP failover | authorized by ops until",
        "undo timer: rke-cp01 starts keepalived by itself at",
        "Z  stop   keepalived on rke-cp01",
        "  PASS  C.5  VIP failover: API unavailable",
        "  UNDONE     keepalived runs on 3 of 3",
    )
    assert sorted(expected, key=text.index) == list(expected)
    assert "s of downtime so far.  Ctrl-C once = stop safely and undo." in text
    assert re.search(r"allowed [\d.]+ s. Undone: yes", latest_report(tmp_path))
    assert "<b>stop</b>" in latest_report(tmp_path)
    assert "<h3>servers</h3>" in latest_report(tmp_path)
    assert {"allowed", "outage"} <= set(re.findall(r'<rect class="(\w+)"', latest_report(tmp_path)))


@pytest.mark.thorough
def test_a_failed_drill_says_that_it_is_undone_also_when_quiet(tmp_path):
    scenario = tmp_path / "wrong.yaml"
    scenario.write_text("{name: wrong, faults: [vip-moves-to-the-wrong-peer]}")
    args = ("--gate=C.5", "--authorize=ops", f"--scenario={scenario}", "-q")
    result = run(tmp_path, None, *args, phase=Phase.F6)
    assert len(result.screen.splitlines()) <= 40
    assert "  UNDONE     keepalived runs on 3 of 3" in result.text
    assert "  next      call the lead" in result.text


@pytest.mark.thorough
@pytest.mark.parametrize("keyword", ["not rke-cp02", "not C.2"])
def test_a_partial_phase_is_not_reported_as_passed(tmp_path, keyword):
    text = run(tmp_path, None, "-m", "gate_c and not drill", "-k", keyword).text
    assert "\nGREEN  C.1, " in text
    assert "Phase C" not in latest_report(tmp_path)


@pytest.mark.thorough
def test_a_partial_health_run_is_not_reported_as_healthy(tmp_path):
    assert "\nGREEN  H3  1 of 1" in run(tmp_path, None, "-m", "health", "-k", "authorities").text
    assert sum(name.startswith("test_") for name in vars(health)) == len(CHECKS)


@pytest.mark.thorough
def test_a_frozen_restore_fits_a_screen(tmp_path):
    args = ("-m", "destructive", "--authorize=ops")
    damaged = "restore/reset-finds-a-damaged-file"
    lines = run(tmp_path, damaged, *args, phase=Phase.F6).screen.splitlines()
    assert len(lines) <= 25
    headline = "FROZEN  F6-3  Touch nothing on rke-cp01, rke-cp02, rke-cp03."
    assert any(line.startswith(headline) for line in lines)
    assert "reset  etcd on rke-cp01" in "".join(lines)
    assert SEAL_DIR in "".join(lines)


def test_rows_that_do_not_fit_are_previewed_and_then_collapsed():
    printed = []
    live = SimpleNamespace(is_tty=True, print_results=printed.extend, show_progress=lambda _: None)
    rows = RowBuffer(live, 20, has_restore=False)
    for number in range(20):
        verdict = Verdict.FAIL if number == 7 else Verdict.PASS
        gate = f"H{number}"
        rows.add_gate_row(SimpleNamespace(gate=gate, key=gate, verdict=verdict, facts={}), [gate])
    assert (printed, len(live.preview_lines)) == ([], 20)
    rows.flush_rows(5)
    assert (printed, live.preview_lines) == (["  PASS  H0, H1, H2, H3 and 15 more", "H7"], [])


def test_similar_findings_are_merged_without_losing_details():
    def entry(host, observed):
        return {"where": host, "seen": observed, "rows": ["rc 1"], "look": f"on {host}: ip route"}

    findings = [entry("cp1", "no route"), entry("cp2", "no route"), entry("cp3", "no link")]
    headline, rows = summarize_findings(
        [SimpleNamespace(found={"findings": findings}, verdict=Verdict.FAIL, summary="")]
    )
    assert headline == "cp1: no route"
    assert rows["observed"] == ["rc 1", "the same on cp2", "cp3: no link", "- rc 1"]
    assert rows["next"] == ["on cp1, cp2 and cp3: ip route"]


def test_a_command_for_several_hosts_is_shown_once_and_never_wrapped():
    entries = [
        {"seen": hosts, "look": f"change nothing; on {hosts}: journalctl -n 50"}
        for hosts in ("a, b", "c")
    ]
    record = SimpleNamespace(found={"findings": entries}, verdict=Verdict.FAIL, summary="")
    (hint,) = summarize_findings([record])[1]["next"]
    assert [line.strip() for line in wrap_text("", hint, keep_commands=True, max_width=32)] == [
        "change nothing; on a, b and c:",
        "journalctl -n 50",
    ]
    assert wrap_text("", "lab (rehearsal) | phase C | operator ada@ops", max_width=40)[1:] == [
        "            operator ada@ops"
    ]


@pytest.mark.parametrize(
    ("gaps", "expected"),
    [
        ([0.41, 0.44], "API unavailable 0.4 s twice"),
        ([0.2, 1.8], "API unavailable twice, at most 1.8 s"),
    ],
)
def test_outages_of_different_lengths_are_summarized_by_the_longest(gaps, expected):
    lane = {"gaps": [{"seconds": seconds} for seconds in gaps], "longest": max(gaps)}
    assert format_api_outage({"availability": {"combined": lane}}) == expected


def test_a_line_for_known_hosts_can_be_copied_whole():
    line = f"[127.0.0.1]:34579 ssh-ed25519 AAAA{'C' * 64}"
    assert wrap_text("  diagnose  ", line, keep_commands=True, max_width=60) == [
        f"  diagnose  {line}"
    ]


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("option", "last"),
    [
        ("--ping", "warning: the gates for Argo CD need argocd"),
        ("--clear-latch=ops: nothing was left", "repair that first"),
        ("--gate=C.99", "ERROR: "),
    ],
)
def test_commands_and_usage_errors_print_no_pytest_banners(tmp_path, option, last):
    text = run(tmp_path, None, option).text
    assert text.strip().splitlines()[-1].startswith(last)
    assert "=====" not in text


@pytest.mark.thorough
def test_a_changed_host_key_is_not_lost_among_many_causes(tmp_path):
    text = run(tmp_path, "nodes-we-may-not-enter", "-m", "health").text
    assert "THE HOST KEY OF rke-cp03" in text
    assert len(re.findall(r"(?m)^UNKNOWN .*rke-cp02 .*rejected the login", text)) == 1


@pytest.mark.thorough
def test_http_403_from_the_api_is_one_cause(tmp_path):
    text = run(tmp_path, "join/api-forbids-nodes", "-m", "gate_d", phase=Phase.D).text
    (card,) = re.findall("(?m)^UNKNOWN.*", text)
    assert card.startswith("UNKNOWN  the API returned HTTP 403: D.1")


def test_the_text_between_two_commands_is_wrapped():
    text = f"Run `kubectl get nodes`, {'and wait ' * 20}and then `kubectl get pods`."
    lines = wrap_text("  fix ", text, keep_commands=True)
    assert max(map(len, lines)) <= 100
    assert all(line.count("`") % 2 == 0 for line in lines)
