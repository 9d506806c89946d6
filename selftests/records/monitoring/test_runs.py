"""The health command and its options, in whole runs."""

import json
import sys
from contextlib import ExitStack

import msgspec
import pytest

from rke2_acceptance import cli
from rke2_acceptance.cli.health import to_pytest_arguments
from rke2_acceptance.common.workstation.installation import COMMAND
from rke2_acceptance.records.monitoring import state
from rke2_acceptance.records.monitoring.result import Result
from rke2_acceptance.session.commands import launcher
from selftests.records.monitoring.results import SECRET
from selftests.session.suite import WETOPI, log_lines, suite


def parse(result):
    """Decode the JSON strictly. The harness merges stderr into stdout."""
    text = result.screen
    return msgspec.json.decode(text[text.index("{\n") : text.index("\n}\n") + 2], type=Result)


def run_custom_check(tmp_path, body, *options, **environment):
    """Run a health check that contacts nothing."""
    source = (
        f"import pytest, signal, time\n@pytest.mark.health\ndef test_it(run, record):\n    {body}\n"
    )
    (tmp_path / "test_own.py").write_text(source)
    (tmp_path / "pytest.ini").write_text("[pytest]\nmarkers = health\n")
    common = ["-m", "health", "-k", "test_it", f"--inventory={WETOPI}", f"--reports={tmp_path}/r"]
    return suite(*common, "test_own.py", *options, cwd=tmp_path, **environment)


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        ("H7 -v nodes,pods", "--rke2-check=H7 -v --rke2-check=nodes,pods"),
        ("--reports nodes --lab etcd-qouta", "--reports nodes --lab --rke2-check=etcd-qouta"),
        (
            "--skip-check H6 --junitxml out my/checks",
            "--skip-check H6 --junitxml out my/checks",
        ),
        ("--rke2-skip-check H6 H7", "--rke2-skip-check H6 --rke2-check=H7"),
    ],
)
def test_arguments_that_name_checks_select_them(arguments, expected):
    assert to_pytest_arguments(arguments.split()) == ["-m", "health", *expected.split()]


@pytest.mark.parametrize(
    ("file", "expected"), [("test_a.py", ["health"]), ("notes.txt", ["-m", "health"])]
)
def test_a_directory_named_health_wins_if_it_has_tests(tmp_path, monkeypatch, file, expected):
    (tmp_path / "health").mkdir()
    (tmp_path / "health" / file).touch()
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "argv", ["rke2-acceptance", "health"])
    monkeypatch.setattr(type(COMMAND), "use_installed_command", lambda _: None)
    monkeypatch.setattr(launcher, "main", lambda arguments: arguments)
    assert cli.main() == expected


@pytest.mark.thorough
def test_another_plugin_may_define_the_same_options(tmp_path):
    (tmp_path / "conftest.py").write_text(
        "def pytest_addoption(parser):\n"
        "    for name in ('--format', '--check', '--scheduled', '--allow-skips'):\n"
        "        parser.addoption(name)\n"
    )
    (tmp_path / "test_a.py").write_text(
        "def test_a(pytestconfig):\n    assert pytestconfig.option.format == 'xml'\n"
    )
    assert suite("--format=xml", "--check", "x", cwd=tmp_path).status == 0


@pytest.mark.thorough
def test_scheduled_runs_are_silent_and_compact_until_something_changes(tmp_path, hook):
    (tmp_path / "fault.yaml").write_text(
        "name: crash loop\nfaults:\n  - pods-crash-loop: {label: k8s-app=kube-dns}\n"
    )
    options = ["--lab", f"--reports={tmp_path}", "--scheduled", "--check=H7,pods,clocks"]
    options += ["--skip-check=H12", f"--prometheus={tmp_path}/health.prom"]
    for _ in range(2):
        result = suite(*options, RKE2_WEBHOOK_URL=hook.url)
        assert (result.status, result.screen) == (0, "")
    assert len(list(tmp_path.glob("lab/*-health.html"))) == 1
    assert [row["check"] for row in log_lines(tmp_path)[-1]["unchanged"]] == ["H7", "H17"]

    options += [f"--scenario={tmp_path}/fault.yaml", "--format=json"]
    result = suite(*options, RKE2_WEBHOOK_URL=hook.url)
    assert json.loads(result.screen)["exit_code"] == result.status == 1
    assert [check.status for check in parse(result).checks] == ["PASS", "FAIL"]
    assert len(list(tmp_path.glob("lab/*-health.html"))) == 2
    rows = [line for line in log_lines(tmp_path) if line["kind"] == "check"]
    assert [(row["gate"], bool(row["evidence"])) for row in rows] == [
        ("H7", True),
        ("H17", True),
    ] * 2
    assert ["coredns" in text for text in hook.texts] == [True]
    files = [path for path in tmp_path.rglob("*") if path.is_file()]
    assert [path for path in files if SECRET.encode() in path.read_bytes()] == []


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("option", "reason"),
    [
        ("--inventory=missing.yaml", "missing.yaml"),
        ("--check=etcd-qouta", "Did you mean etcd-quota?"),
        ("--fail-on=never", "expected failure or warning"),
        ("--reports=pyproject.toml", "cannot be created"),
        (f"--webhook=http://127.0.0.1/{SECRET}", "--webhook. Did you mean --webhook-file?"),
    ],
)
def test_a_refused_run_prints_json_updates_the_metrics_and_notifies(tmp_path, hook, option, reason):
    options = [f"--inventory={WETOPI}", f"--reports={tmp_path}", f"--prometheus={tmp_path}/m.prom"]
    result = suite(*options, "--format=json", option, RKE2_WEBHOOK_URL=hook.url)
    assert result.status == parse(result).exit_code == 4
    assert reason in parse(result).error
    assert "did not complete" in hook.texts[0]
    assert SECRET not in result.screen + hook.texts[0]
    assert "} 4.0" in (tmp_path / "m.prom").read_text()
    assert list(tmp_path.rglob("*.html")) == []


@pytest.mark.thorough
def test_scheduled_runs_do_not_overlap(tmp_path, hook):
    with ExitStack() as stack:
        assert state.try_lock_scheduled_run(tmp_path / "r", "wetopi", stack)
        result = run_custom_check(tmp_path, "pass", "--scheduled", RKE2_WEBHOOK_URL=hook.url)
    assert (result.status, hook.texts) == (4, [])
    assert "still running" in result.screen


@pytest.mark.thorough
@pytest.mark.parametrize(
    "body",
    ["time.sleep(100)", "signal.signal(signal.SIGTERM, signal.SIG_IGN); time.sleep(100)"],
)
def test_the_deadline_ends_the_run(tmp_path, hook, body):
    options = ["--scheduled", "--deadline=3s", "--format=json"]
    result = run_custom_check(tmp_path, body, *options, RKE2_WEBHOOK_URL=hook.url)
    assert (result.status, parse(result).status) == (2, "UNKNOWN")
    assert "deadline of 3 s" in hook.texts[0]


@pytest.mark.thorough
@pytest.mark.parametrize(("level", "status"), [("failure", 0), ("warning", 1)])
def test_fail_on_decides_whether_a_warning_fails(tmp_path, level, status):
    body = "print('noise'); record('remarks', ['soon'])"
    result = run_custom_check(tmp_path, body, f"--fail-on={level}", "--format=json", "-s")
    assert (result.status, json.loads(result.screen)["status"]) == (status, "WARN")


@pytest.mark.thorough
def test_a_run_that_cannot_write_its_log_notifies(tmp_path, hook):
    body = "run.ledger.path.unlink(); run.ledger.path.mkdir()"
    result = run_custom_check(tmp_path, body, "--scheduled", RKE2_WEBHOOK_URL=hook.url)
    assert result.status == 3, result.screen
    assert "EXIT 3" in hook.texts[0]
