"""What a tired person sees: short, the answer last, each cause once."""

import re
from types import SimpleNamespace

import pytest

from rke2_acceptance.gates import GATES, Phase
from rke2_acceptance.inventory.verdicts import Verdict
from rke2_acceptance.report.command import main
from rke2_acceptance.report.findings import summarize_findings
from rke2_acceptance.report.layout import wrap_text
from rke2_acceptance.report.run_summary import HEALTH_CHECK_COUNT, format_api_outage
from rke2_acceptance.session.output.rows import RowBuffer
from selftests.passed import pass_all_before
from selftests.session.suite import suite
from selftests.session.terminal import Attended
from tests.health import test_health as health


def run(reports, scenario, *words, phase=Phase.C, **env):
    pass_all_before(reports, phase)
    chosen = [f"--scenario=lab/scenarios/{scenario}.yaml"] if scenario else []
    return suite("--lab", f"--reports={reports}", "--operator=ops", *chosen, *words, **env)


def page(reports):
    return max((reports / "lab").glob("2*.html")).read_text()


def test_a_title_has_sixty_characters_at_most():
    assert [each.id for each in GATES if len(each.short_title or each.title) > 60] == []


def test_a_green_phase_says_which_drills_are_due(tmp_path):
    lines = run(tmp_path, None, "-m", "gate_c").screen.splitlines()
    assert lines[0] == "lab (rehearsal) | phase C, 8 read-only gates | operator ops"
    assert lines[4] == "  PASS  C.3  keepalived runs on 3 of 3, VIP on rke-cp01 only"
    assert re.fullmatch(
        r"PHASE C: 8 of 8 .* PASS in \d+ s. 2 drills are still due before F6.", lines[-3]
    )
    assert lines[-2].startswith("  next    pytest --gate=C.5,C.6 --authorize=NAME --lab")


@pytest.mark.parametrize("columns", [60, 100])
def test_one_fail_fits_a_screen_and_ends_with_what_it_means(tmp_path, columns, capsys):
    ended = run(tmp_path, "c-two-holders", "-m", "gate_c", COLUMNS=str(columns))
    lines = ended.screen.splitlines()
    assert len(lines) <= 25
    assert [e for e in lines if len(e) > columns and tmp_path.name not in e] == []
    assert "STOP  C.3  2 nodes hold the VIP 10.72.0.20, expected 1" in ended.text
    assert lines[-1] == "  Do not start phase F6."
    assert "\x1b" not in ended.screen
    assert re.findall(r"(\S+): C.3 failed, holds the VIP", page(tmp_path)) == [
        "<title>rke-cp01",
        "<title>rke-cp03",
    ]
    assert page(tmp_path).count("<mark>10.72.0.20</mark>") >= 2
    main(["status", f"--reports={tmp_path}"])
    first, *between, last = capsys.readouterr().out.splitlines()
    assert (first[:9], len(between) < 22, last.split()[2]) == ("STOP  C.3", True, "--gate=C.3")


def test_one_cause_is_told_once(tmp_path, capsys):
    text = run(tmp_path, "c-cp02-silent", "-m", "gate_c").text
    assert re.findall("(?m)^UNKNOWN.*", text) == [
        "UNKNOWN  rke-cp02 is unreachable: C.1 and C.3 x 3 inconclusive"
    ]
    assert page(tmp_path).count('class="node unreachable"') == 1
    assert page(tmp_path).count('<details class="result" open>') == 4  # C.1, and C.3 of each node
    main(["status", f"--reports={tmp_path}"])
    assert "\nnext: pytest --gate=C.1,C.3 --lab" in capsys.readouterr().out


def test_v_brings_each_node_and_vv_the_evidence(tmp_path):
    text = run(tmp_path, "c-two-holders", "--gate=C.3", "-vv").text
    assert "FAIL  C.3[rke-cp02]" in text
    assert "rke-cp02: ip -j -4 addr show" in text


def test_a_drill_tells_its_steps_what_ctrl_c_does_and_that_it_is_undone(tmp_path):
    run(tmp_path, None, "-m", "gate_c")
    text = (
        Attended.start("--lab", f"--reports={tmp_path}", "--gate=C.5", "--authorize=ops").end().text
    )
    told = (
        "| drill C.5, VIP failover | authorized by ops until",
        "undo timer: rke-cp01 starts keepalived by itself at",
        "Z  STOP   keepalived on rke-cp01",
        "  PASS  C.5  VIP failover: API unavailable",
        "  UNDONE     keepalived runs on 3 of 3",
    )
    assert sorted(told, key=text.index) == list(told)
    assert "s of downtime so far.  Ctrl-C once = stop safely and undo." in text
    assert re.search(r"allowed [\d.]+ s. Undone: yes", page(tmp_path))
    assert {"allowed", "outage"} <= set(re.findall(r'<rect class="(\w+)"', page(tmp_path)))


def test_a_failed_drill_says_that_it_is_undone_also_when_quiet(tmp_path):
    scenario = tmp_path / "wrong.yaml"
    scenario.write_text("{name: wrong, faults: [vip-moves-to-the-wrong-peer]}")
    words = ("--gate=C.5", "--authorize=ops", f"--scenario={scenario}", "-q")
    ended = run(tmp_path, None, *words, phase=Phase.F6)
    assert len(ended.screen.splitlines()) <= 40
    assert "  UNDONE     keepalived runs on 3 of 3" in ended.text
    assert "  then    call the lead" in ended.text


@pytest.mark.parametrize("chosen", ["not rke-cp02", "not C.2"])
def test_a_part_of_a_phase_does_not_make_it_green(tmp_path, chosen):
    text = run(tmp_path, None, "-m", "gate_c and not drill", "-k", chosen).text
    assert "\nGREEN  C.1, " in text
    assert "Phase C" not in page(tmp_path)


def test_a_part_of_health_does_not_make_it_green(tmp_path):
    assert "\nGREEN  H3  1 of 1" in run(tmp_path, None, "-m", "health", "-k", "authorities").text
    assert sum(name.startswith("test_") for name in vars(health)) == HEALTH_CHECK_COUNT


def test_a_frozen_restore_is_fifteen_lines_in_all(tmp_path):
    words = ("-m", "destructive", "--authorize=ops")
    damaged = "restore/reset-finds-a-damaged-file"
    lines = run(tmp_path, damaged, *words, phase=Phase.F6).screen.splitlines()
    assert len(lines) <= 15
    assert lines[-6].startswith("FROZEN  F6-3  Touch nothing on rke-cp01, rke-cp02, rke-cp03.")
    assert "RESET  etcd on rke-cp01" in "".join(lines)


def test_rows_that_do_not_fit_are_counted_and_a_terminal_shows_them_meanwhile():
    shown = []
    live = SimpleNamespace(is_tty=True, print_results=shown.extend, show_progress=lambda _: None)
    rows = RowBuffer(live, 20, has_restore=False)
    for number in range(20):
        verdict = Verdict.FAIL if number == 7 else Verdict.PASS
        gate = f"H{number}"
        rows.add_gate_row(SimpleNamespace(gate=gate, key=gate, verdict=verdict, facts={}), [gate])
    assert (shown, len(live.preview_lines)) == ([], 20)
    rows.flush_rows(5)
    assert (shown, live.preview_lines) == (["  PASS  H0, H1, H2, H3 and 15 more", "H7"], [])


def test_what_is_alike_is_told_once_and_no_finding_loses_its_details():
    def found(host, seen):
        return {"where": host, "seen": seen, "rows": ["rc 1"], "look": f"on {host}: ip route"}

    findings = [found("cp1", "no route"), found("cp2", "no route"), found("cp3", "no link")]
    headline, rows = summarize_findings(
        [SimpleNamespace(found={"findings": findings}, verdict=Verdict.FAIL, summary="")]
    )
    assert headline == "cp1: no route"
    assert rows["observed"] == ["rc 1", "the same on cp2", "cp3: no link", "- rc 1"]
    assert rows["next"] == ["on cp1, cp2 and cp3: ip route"]


def test_a_command_for_several_hosts_stands_once_and_whole_on_a_narrow_screen():
    looks = [
        {"seen": e, "look": f"change nothing; on {e}: journalctl -n 50"} for e in ("a, b", "c")
    ]
    record = SimpleNamespace(found={"findings": looks}, verdict=Verdict.FAIL, summary="")
    (look,) = summarize_findings([record])[1]["next"]
    assert [each.strip() for each in wrap_text("", look, keep_commands=True, max_width=32)] == [
        "change nothing; on a, b and c:",
        "journalctl -n 50",
    ]
    assert wrap_text("", "lab (rehearsal) | phase C | operator ada@ops", max_width=40)[1:] == [
        "            operator ada@ops"
    ]


@pytest.mark.parametrize(
    ("gaps", "said"),
    [([0.41, 0.44], "API unavailable 0.4 s twice"), ([0.2, 1.8], "API unavailable twice, at most 1.8 s")],
)
def test_outages_of_different_lengths_are_not_told_as_alike(gaps, said):
    lane = {"gaps": [{"seconds": each} for each in gaps], "longest": max(gaps)}
    assert format_api_outage({"availability": {"combined": lane}}) == said


def test_a_line_for_known_hosts_can_be_copied_whole():
    line = f"[127.0.0.1]:34579 ssh-ed25519 AAAA{'C' * 64}"
    assert wrap_text("  diagnose  ", line, keep_commands=True, max_width=60) == [f"  diagnose  {line}"]


@pytest.mark.parametrize(
    ("words", "last"),
    [
        ("--ping", "rke-platform03 "),
        ("--clear-latch=ops: nothing was left", "  rke-cp03: rke2-server.service is inactive"),
        ("--gate=C.99", "ERROR: "),
    ],
)
def test_nothing_of_pytests_own_stands_around_a_command_or_a_refusal(tmp_path, words, last):
    text = run(tmp_path, None, words).text
    assert text.strip().splitlines()[-1].startswith(last)
    assert "=====" not in text


def test_a_changed_host_key_is_not_lost_among_many_causes(tmp_path):
    text = run(tmp_path, "nodes-we-may-not-enter", "-m", "health").text
    assert "THE HOST KEY OF rke-cp03" in text
    assert len(re.findall(r"(?m)^UNKNOWN .*rke-cp02 .*rejected the login", text)) == 1


def test_a_refusing_api_is_one_cause(tmp_path):
    text = run(tmp_path, "join/api-forbids-nodes", "-m", "gate_d", phase=Phase.D).text
    (card,) = re.findall("(?m)^UNKNOWN.*", text)
    assert card.startswith("UNKNOWN  the API returned HTTP 403: D.1")
