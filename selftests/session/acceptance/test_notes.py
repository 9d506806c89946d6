"""`rke2-acceptance note`, in whole runs on the embedded lab."""

import pytest

from rke2_acceptance.records.report.command import main as applylog
from selftests.session.suite import begin, log_lines

pytestmark = pytest.mark.thorough
SECRET = "Xk29fjq8Lm3zPq77"
TEXT = '- ran <img src=x onerror=alert(1)> again, it\'s "changed=0" & fine'


def note(reports, *arguments):
    return begin("note", *arguments, "--lab", f"--reports={reports}", is_command=True)()


def test_a_note_stays_text_loses_its_secret_and_is_verified(tmp_path, capsys):
    result = note(tmp_path, f"{TEXT}; password='{SECRET}'", "--operator=Ada", "--gate=E.0")
    assert result.status == 0, result.text
    assert "treat it as exposed" in result.text
    assert "starts a new apply log" in result.text
    assert SECRET not in result.text
    assert [line["kind"] for line in log_lines(tmp_path)] == ["run-start", "note", "run-end"]
    folder = tmp_path / "lab"
    assert not any(SECRET.encode() in path.read_bytes() for path in folder.glob("apply-log.*"))

    assert applylog(["render", f"--reports={tmp_path}"]) == 0
    page = (folder / "apply-log.html").read_text()
    assert "ran &lt;img src=x" in page.partition('class="signature"')[0]
    assert "<img src=x" not in page
    for options in ([], ["--gate=E.0"]):
        assert applylog(["show", f"--reports={tmp_path}", *options]) == 0
        assert f"Ada, about E.0: {TEXT}" in capsys.readouterr().out

    log = folder / "apply-log.jsonl"
    log.write_text(log.read_text().replace('"name":"Ada"', '"name":"Eve"'))
    assert applylog(["verify", f"--reports={tmp_path}"]) == 1


@pytest.mark.parametrize(
    ("arguments", "text"),
    [(["note", "rolled back"], "NOTED"), (["--gate=0.3", "--attest=0.3=rolled back"], "ATTESTED")],
)
def test_a_late_signal_waits_for_the_page_and_the_console(tmp_path, arguments, text):
    plugin = ("-p", "selftests.session.signal_before_page")
    result = attest(tmp_path, *arguments, *plugin, "--operator=Ada")
    assert result.status == 0, result.text
    assert "SIGINT: writing the" in result.text
    assert text in result.text
    assert "rolled back" in (tmp_path / "lab/apply-log.html").read_text()


def attest(reports, *arguments):
    return begin(*arguments, "--lab", f"--reports={reports}", is_command=True)()


def test_rows_are_attested_and_the_log_is_approved(tmp_path, capsys):
    rows = ("--attest=DSR=captured", f"--attest=rollback=reverted; password='{SECRET}'")
    assert "rollback proved [stated by Ada]" in attest(tmp_path, *rows, "--operator=Ada").text
    assert note(tmp_path, "--approve", "reviewed", "--operator=Grace").status == 0
    assert attest(tmp_path, "--attest=dsr=not done: a mistake", "--operator=Ada").status == 0
    assert SECRET not in str(log_lines(tmp_path))
    assert applylog(["dod", f"--reports={tmp_path}"]) == 1
    text = capsys.readouterr().out
    assert "Approved by Grace" in text
    assert 'changed since: "DSR shown by packet capture" is tested by no gate' in text


@pytest.mark.parametrize("others", [[], ["--operator=Ada", "--gate=0.3"]])
def test_a_row_is_attested_with_a_name_and_without_gates(tmp_path, others):
    result = attest(tmp_path, "--attest=dsr=captured", *others)
    assert result.status == 4
    assert "--attest='dsr=TEXT' --operator=NAME" in " ".join(result.text.split())
    assert not list(tmp_path.glob("*/apply-log.jsonl"))


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["rolled back"], "--operator=NAME"),
        (["rolled", "back", "--operator=Ada"], "one text in quotes"),
        (["TEXT", "--operator=Ada"], "is a placeholder"),
        (["rolled back", "--operator=Ada", "--gate=E.99"], "there is no gate E.99"),
        (["rolled back", "--operator=Ada", "--gate=E.0,E.1"], "about one gate"),
        (["rolled back", "--operator=Ada", "--authorize=Ada"], "leave out --authorize"),
        (["rolled back", "--operator=Ada", "--ssh=rke-cp01"], "needs the cluster's inventory"),
        (["--approve", "not done yet", "--operator=Ada"], "would count as done"),
        (["--approve", "fine", "--operator=Ada"], "no apply log to approve"),
        (["--approve", "fine", "--operator=Ada", "--gate=E.0"], "leave out --gate"),
    ],
)
def test_a_refused_note_records_nothing(tmp_path, arguments, message):
    result = note(tmp_path, *arguments)
    assert result.status == 4
    assert message in " ".join(result.text.split())
    assert not list(tmp_path.glob("*/apply-log.jsonl"))
