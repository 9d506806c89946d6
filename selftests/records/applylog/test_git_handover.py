"""An apply log can be handed over through Git."""

import os
import subprocess

import pytest

from rke2_acceptance.lab.server import Lab, LabSettings
from rke2_acceptance.records.applylog.anchors import verify_log
from rke2_acceptance.records.applylog.chain import HEAD_FILE, LOG_FILE
from rke2_acceptance.records.applylog.errors import LedgerError
from rke2_acceptance.records.applylog.ledger import Ledger
from rke2_acceptance.records.applylog.record import LineKind
from rke2_acceptance.records.report.console import format_verification_lines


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
    files = [tmp_path / "prod" / ".gitattributes", tmp_path / ".lab" / ".gitignore"]
    for file in files:
        file.parent.mkdir()
        file.write_text("# ours\n")
    write_log(tmp_path)
    Lab(LabSettings(tmp_path))
    assert [file.read_text() for file in files] == ["# ours\n"] * 2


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
