"""What a first run prints: little noise, one summary word, and no output of pytest's own."""

import subprocess
import sys
from dataclasses import replace
from datetime import timedelta

import pytest

from rke2_acceptance import cli
from rke2_acceptance.common.workstation.installation import COMMAND, SUITE_DIR
from rke2_acceptance.records.report.left_out import list_left_out, summarize_left_out
from rke2_acceptance.records.report.run_summary import build_run_cards
from rke2_acceptance.session.commands import launcher
from rke2_acceptance.session.health.selection import resolve_checks
from selftests.operations.health.core.runs import Runs

EXAMPLE = SUITE_DIR / "inventories/examples/single-server.yaml"
REASONS = {
    "H4": "this cluster has no kubeconfig on its admin host",
    "H24": "this cluster has no keepalived",
    "H25": "this cluster has no Cilium",
}


def run_command(directory, *arguments):
    script = "import sys; from rke2_acceptance.cli import main; sys.exit(main())"
    return subprocess.run(
        [sys.executable, "-c", script, *arguments],
        cwd=directory,
        capture_output=True,
        text=True,
        check=False,
    )


def test_absent_parts_take_one_line_but_one_that_failed_keeps_its_own():
    failed = "this cluster has no Argo CD (its last result was FAIL, on 2026-12-01)"
    assert summarize_left_out(list_left_out(REASONS | {"H27": failed}, ()), 60) == [
        "not present: keepalived, Cilium and 1 more (see -v)",
        f"H27 argocd: {failed}",
    ]


@pytest.mark.thorough
def test_a_healthy_default_cluster_has_a_quiet_screen(tmp_path):
    output = run_command(tmp_path, "health", "--lab", f"--lab-inventory={EXAMPLE}").stdout
    (row,) = (line for line in output.splitlines() if line.startswith("  WARN  H6 "))
    assert "no copy outside the servers" in row
    assert output.count("Cilium") == 1
    assert "\nHEALTH: " in output


@pytest.mark.thorough
@pytest.mark.parametrize("arguments", [["health"], ["plan", "C.5", f"--inventory={EXAMPLE}"]])
def test_nothing_precedes_a_refusal(tmp_path, arguments):
    result = run_command(tmp_path, *arguments)
    assert (result.returncode, result.stdout) == (4, "")
    assert result.stderr.startswith("ERROR: ")


@pytest.mark.thorough
def test_an_interrupt_during_collection_prints_one_line(tmp_path):
    (tmp_path / "test_slow.py").write_text("raise KeyboardInterrupt\n")
    result = run_command(tmp_path, "health", "test_slow.py")
    assert (result.returncode, result.stdout, result.stderr) == (2, "", "Interrupted.\n")


def test_an_interrupt_before_pytest_starts_prints_one_line(monkeypatch, capsys):
    def interrupt(_arguments):
        raise KeyboardInterrupt

    monkeypatch.setattr(type(COMMAND), "use_installed_command", lambda _: None)
    monkeypatch.setattr(launcher, "main", interrupt)
    monkeypatch.setattr(sys, "argv", ["rke2-acceptance", "health"])
    assert cli.main() == 2
    assert capsys.readouterr().err == "Interrupted.\n"


@pytest.mark.parametrize(
    ("word", "names"),
    [
        ("etcd", "etcd-quota, etcd-consistency, etcd-performance or etcd-members"),
        ("certs", "node-certificates, supervisor-certificate, "),
    ],
)
def test_part_of_a_name_suggests_all_checks_that_have_it(word, names):
    with pytest.raises(pytest.UsageError, match=f"Did you mean {names}"):
        resolve_checks([word])


@pytest.mark.thorough
def test_faults_are_listed_by_group(tmp_path):
    output = run_command(tmp_path, "lab", "faults", "cilium").stdout
    assert "\nflows-empty: " in output.partition("[cilium] ")[2]
    assert "[etcd]" not in output
    assert run_command(tmp_path, "lab", "faults", "no-such-group").returncode == 4


def test_the_duration_of_a_run_includes_the_time_between_its_gates():
    runs = Runs()
    first = runs.check("H1", lambda _: ())
    last = replace(first, gate="H2", started=first.started + timedelta(seconds=10), seconds=2)
    (card,) = build_run_cards([first, last], runs.log, selected_count=2)
    assert "PASS in 12 s" in card.headline
