"""What is mistyped, left empty or taken away must not widen a run, lose a report or show a trace.

Nothing is contacted: the inventory's bastion does not exist, and every case ends before it.
"""

import shlex

import pytest

from selftests.session.suite import WETOPI, suite, verdicts

STATED = "--attest=0.3=seen --operator=Ada"
PARTS = ("rke2_acceptance.session.interrupt_hooks", "rke2_acceptance.session.output.html_report")
REFUSED = {
    "--gate=": "--gate names no gate",
    "--gate=,": "--gate names no gate",
    "--gate= --authorize=Ada": "--gate names no gate",
    "--gate=C.5 --authorize=Ada --scope=": "--scope names no gate",
    "--gate=b.1": "there is no gate b.1; did you mean B.1?",
    "--gate=C.3[rke-cp01]": "did you mean C.3?",
    "--gate=C.33": "did you mean C.3?",
    "--gate=C-5": "did you mean C.5?",
    "C.1": "--gate=C.1",
    "-m gate_x": "gate_x",
    "-m nonsense": "nonsense",
    "-m gate_b --inventory=": "--inventory= is empty",
    "-m gate_b --inventory=TMP/bad.yaml": "bad.yaml",
    "-m gate_b --reports=": "--reports= is empty",
    "-m gate_b --reports=TMP/bad.yaml": "cannot be created",
    "-m gate_b --html=TMP/bad.yaml/x": "bad.yaml/x: cannot be written: ",
    "-m gate_b --junitxml=TMP/bad.yaml/x": "bad.yaml/x: cannot be written: ",
    "-m gate_b --html=/dev/null": "--html=/dev/null: is not a regular file",
    "-m gate_b --junitxml=/dev/null": "--junitxml=/dev/null: is not a regular file",
    "--clear-latch=": "--clear-latch= is empty",
    "--clear-latch=ada": 'expected "NAME: reason"',
    "--release-lock=' '": "--release-lock= is empty",
    "--release-lock=': done'": 'expected "NAME: reason"',
    "--lab-nodes=0 -m gate_b": "--lab-nodes need --lab",
    "--lab-rtt=10ms": "need --lab",
    "--scenario=x.yaml": "--scenario needs --lab",
    "--plan --ping": "choose one",
    "--plan --clear-latch=Ada:why": "choose one",
    "--ping --release-lock=Ada:why": "choose one",
    "--collect-only --ping": "choose one",
    "--authorize=ada": "select them with -m, --gate, a node id or --scope",
    "-m gate_c --authorize=": "--authorize needs a person's name",
    "-m gate_c --authorize=ada --window=soon": "--window=soon",
    "-m gate_c --authorize=ada --scope=C.55": "there is no gate C.55",
    "-m gate_c --scope=C.5": "--authorize=NAME",
    "--attest=B.1=seen": "B.1 is measured",
    "--attest=B.1": "is not GATE=TEXT",
    f"--gate=B.1 {STATED}": "0.3 is not selected",
    f"--gate=0.3 {STATED} --ping": "--ping records no attestation",
    f"--gate=0.3 {STATED} --clear-latch=Ada:why": "--clear-latch records no attestation",
    f"--gate=0.3 {STATED} --release-lock=Ada:why": "--release-lock records no attestation",
    "-m gate_c -n2": "-n (xdist)",
    "--lab -m gate_b -p no:rke2_acceptance.lab.plugin": "--lab would query the real cluster",
    **{f"-m gate_b -p no:{e}": f"-p no:{e}: " for e in (*PARTS, "html", "metadata", "dependency")},
}


def refused(*args, **how):
    ended = suite(f"--inventory={WETOPI}", *args, RKE2_INVENTORY=WETOPI, **how)
    assert ended.status == 4, ended.text
    assert "Traceback" not in ended.text
    assert "INTERNALERROR" not in ended.text
    return ended.text


@pytest.mark.parametrize("typed", REFUSED)
def test_what_cannot_be_meant_is_refused_and_leaves_neither_log_nor_report(typed, tmp_path):
    (tmp_path / "bad.yaml").write_text("name: [\n")
    words = shlex.split(f"--reports=TMP {typed}".replace("TMP", str(tmp_path)))
    assert REFUSED[typed] in refused(*words)
    assert not [*tmp_path.rglob("*.html"), *tmp_path.rglob("apply-log.jsonl")]


def test_switches_that_weaken_a_check_are_refused_all_at_once():
    switches = (
        *("-n=2", "--assert=plain", "--setup-only", "--setup-plan", "--runxfail", "--nagios"),
        *("--hosts=ssh://x", "--connection=local", "--sudo", "--sudo-user=root", "--ssh-config=x"),
        *("--ssh-extra-args=x", "--ssh-identity-file=x", "--ansible-inventory=x"),
        "--ignore-unknown-dependency",
    )
    said = refused("-m", "gate_c", *switches)
    assert [each for each in switches if each.partition("=")[0] not in said] == []
    assert "python -O" in refused("-m", "gate_c", python=("-O",))


def test_a_report_elsewhere_is_one_file_and_nothing_is_left_open(tmp_path, reports):
    page = tmp_path / "elsewhere" / "report.html"
    ended = suite("--lab", f"--reports={reports}", "--gate=B.4", f"--html={page}", "-W", "error")
    assert ended.status == 0, ended.text
    assert list(page.parent.iterdir()) == [page]


def test_a_run_without_an_optional_plugin_decides_and_records_as_ever(reports):
    ended = suite("--lab", f"--reports={reports}", "--gate=B.4,C.5", "-p", "no:skipping")
    assert (ended.status, "Traceback" in ended.text) == (1, False), ended.text
    assert verdicts(reports) == {"B.4": "PASS", "C.5": "BLOCKED"}
