"""An apply log can be handed over through Git."""

import os
import re
import shlex
import subprocess

import pytest

from rke2_acceptance.lab.server import Lab, LabSettings
from rke2_acceptance.records.applylog.anchors import format_anchor_meta_tag, verify_log
from rke2_acceptance.records.applylog.chain import HEAD_FILE, LOG_FILE
from rke2_acceptance.records.applylog.errors import LedgerError
from rke2_acceptance.records.applylog.ledger import Ledger
from rke2_acceptance.records.applylog.record import LineKind
from rke2_acceptance.records.report import command
from rke2_acceptance.records.report.console import format_verification_lines
from selftests.records.applylog.log_builder import build_record


def write_log(reports):
    ledger = Ledger.open(reports, "prod")
    ledger.append(LineKind.RUN_START, operator="lead")
    ledger.append(LineKind.RUN_END)
    return ledger.folder


def convert_to_crlf(path):
    path.write_bytes(path.read_bytes().replace(b"\n", b"\r\n"))


@pytest.mark.thorough
def test_git_keeps_the_line_endings_and_ignores_the_lab(tmp_path):
    reports = tmp_path / "reports"
    copy = tmp_path / "copy"
    write_log(reports)
    Lab(LabSettings(reports))
    environment = {"PATH": os.environ["PATH"], "GIT_CONFIG_NOSYSTEM": "1"}
    for arguments in (["init"], ["add", "."], ["checkout-index", "--all", f"--prefix={copy}/"]):
        command = ["git", "-c", "core.autocrlf=true", *arguments]
        subprocess.run(command, cwd=reports, env=environment, check=True, umask=0o022)
    assert [path.name for path in copy.iterdir()] == ["prod"]
    assert not verify_log(copy / "prod").problems
    assert len(Ledger.open(copy, "prod").notes) == 1


def test_existing_git_settings_are_not_overwritten(tmp_path):
    files = [
        tmp_path / name for name in ("prod/.gitattributes", "prod/.gitignore", ".lab/.gitignore")
    ]
    for file in files:
        file.parent.mkdir(exist_ok=True)
        file.write_text("# ours\n")
    write_log(tmp_path)
    Lab(LabSettings(tmp_path))
    assert [file.read_text() for file in files] == ["# ours\n"] * 3


@pytest.mark.external
@pytest.mark.parametrize("names", [[LOG_FILE], [HEAD_FILE], [LOG_FILE, HEAD_FILE]])
def test_converted_line_endings_are_named_and_the_advice_repairs_them(tmp_path, names):
    folder = write_log(tmp_path / "our reports")
    for name in names:
        convert_to_crlf(folder / name)
    with pytest.raises(LedgerError, match="line endings are CRLF"):
        Ledger.open(folder.parent, "prod")
    problem, result = format_verification_lines(verify_log(folder))
    assert "line endings" in result
    subprocess.run(["sh", "-c", problem.partition("run: ")[2]], check=True)
    assert not verify_log(folder).problems


def test_git_ignores_only_what_belongs_to_one_workstation(tmp_path):
    patterns = (write_log(tmp_path) / ".gitignore").read_text().split()
    assert patterns == ["apply-log.checkpoint", "apply-log.reserve", "*.lock", "restore/"]


def run_gate(reports, gate, verdict):
    """Log a run of one gate, with its report and the log's page."""
    ledger = Ledger.open(reports, "prod")
    ledger.append(LineKind.RUN_START, operator="lead")
    ledger.append(LineKind.GATE, **build_record(gate, verdict).to_fields())
    ledger.append(LineKind.RUN_END)
    for name in (f"{gate}.html", "apply-log.html"):
        (ledger.folder / name).write_text(format_anchor_meta_tag(ledger.head) + "\n")


def shell(script, directory, *, check=True):
    identity = {
        f"GIT_{who}_{what}": "x" for who in ("AUTHOR", "COMMITTER") for what in ("NAME", "EMAIL")
    }
    environment = {
        "PATH": os.environ["PATH"],
        "GIT_CONFIG_NOSYSTEM": "1",
        "GIT_EDITOR": "true",
        **identity,
    }
    arguments = ["sh", "-c", script]
    return subprocess.run(
        arguments, cwd=directory, env=environment, check=check, stdout=subprocess.PIPE, text=True
    ).stdout


COMMIT_MARKERS = "git pull --no-rebase; git commit -am merge"


def fork_through_git(tmp_path, *, commits=True):
    """Return Grace's reports, in which 0.2 has failed while Ada has run 0.5 in hers."""
    ada = tmp_path / "ada" / "our reports"
    grace = tmp_path / "grace" / "our reports"
    commit = "git add -A && git commit -qm"
    run_gate(ada, "0.1", "PASS")
    shell(f"git init -q && {commit} first && git clone -q . ../grace", ada.parent)
    run_gate(ada, "0.5", "PASS")
    shell(f"{commit} Ada", ada)
    run_gate(grace, "0.2", "FAIL")
    if commits:
        shell(f"{commit} Grace", grace)
    return grace


def follow_steps(reports, capsys, other="Grace"):
    """Follow the steps that `status` prints, keeping Ada's log, and return what they print."""
    assert command.main(["status", f"--reports={reports}"]) == command.EXIT_BROKEN_LOG
    text = capsys.readouterr().err
    assert "tampered" in text
    assert "has forked" in text.splitlines()[-1]
    assert re.findall(r"^  (\d)\. ", text, re.MULTILINE) == list("12345")
    commits = ""
    for line in re.findall(r"^ {5}((?:mkdir|git|rke2-acceptance|rm|mv) .*)", text, re.MULTILINE):
        if "--cluster=" in line:
            assert command.main(shlex.split(line)[-3:]) == 0
        elif " archive " in line:
            placeholder, subject = (" KEPT ", "Ada") if " KEPT " in line else (" OTHER ", other)
            # A rebase repeats the subject in a commit that has the markers.
            named = re.findall(rf"\b([0-9a-f]{{7,}}) .*{subject}$", commits, re.MULTILINE)
            commit = next(name for name in named if "<<<<<<<" not in read_log(reports, name))
            shell(line.replace(placeholder, f" {commit} "), reports)
        else:
            commits += shell(line, reports)
    return capsys.readouterr().out


def read_log(reports, commit):
    return shell(f"git show {commit}:./prod/{LOG_FILE}", reports)


def assert_has_adas_log(reports):
    assert not verify_log(reports / "prod").problems
    assert list(Ledger.open(reports, "prod").read().latest_records) == ["0.1", "0.5"]
    assert command.main(["status", f"--reports={reports}"]) == 0
    assert (reports / "prod" / "0.5.html").exists()
    assert (reports / "aside-1" / "prod" / "0.2.html").exists()


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("pull", "conclude"),
    [
        ("git pull --no-rebase", "git commit"),
        ("git pull --rebase", "git rebase --continue"),
        ("git pull --rebase; git add .; git rebase --continue", "git commit -m log"),
        (f"{COMMIT_MARKERS}; git commit --allow-empty -m notes; git pull", "git commit -m log"),
    ],
)
def test_the_steps_after_a_conflict_show_the_lost_failure(tmp_path, capsys, pull, conclude):
    reports = fork_through_git(tmp_path)
    shell(pull, reports, check=False)
    with pytest.raises(LedgerError, match="conflict markers"):
        Ledger.open(reports, "prod")
    assert "STOP  0.2" in follow_steps(reports, capsys)
    shell(f"git add -A prod && {conclude}", reports)
    assert_has_adas_log(reports)


@pytest.mark.thorough
def test_a_colleague_who_pulls_committed_markers_gets_a_working_log(tmp_path, capsys):
    grace = fork_through_git(tmp_path)
    ada = tmp_path / "ada" / grace.name
    shell(COMMIT_MARKERS, grace)
    shell("git pull -q ../grace HEAD", ada.parent)
    assert "STOP  0.2" in follow_steps(ada, capsys)
    assert_has_adas_log(ada)


@pytest.mark.thorough
def test_the_steps_also_show_a_failure_that_was_never_committed(tmp_path, capsys):
    reports = fork_through_git(tmp_path, commits=False)
    shell("git pull -q --rebase --autostash", reports, check=False)
    assert "STOP  0.2" in follow_steps(reports, capsys, other="autostash")
    assert_has_adas_log(reports)


@pytest.mark.thorough
def test_a_report_of_the_losing_log_leads_to_that_log(tmp_path, capsys):
    reports = fork_through_git(tmp_path)
    shell("git pull -q --no-rebase; git checkout --theirs . && git commit -qam merge", reports)
    assert "STOP  0.2" in follow_steps(reports, capsys)
    assert_has_adas_log(reports)


def test_a_damaged_chain_is_not_taken_for_a_fork(tmp_path):
    run_gate(tmp_path, "0.1", "FAIL")
    path = tmp_path / "prod" / LOG_FILE
    path.write_text(path.read_text().replace("FAIL", "PASS"))
    text = "\n".join(format_verification_lines(verify_log(path.parent)))
    assert "was altered or damaged" in text
    assert "aside" not in text
