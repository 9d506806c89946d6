"""A typed option that a run would ignore is refused, and the same run without it is not."""

import shlex

import pytest
from _pytest.config import _prepareconfig

from rke2_acceptance.records.report import command
from rke2_acceptance.session.arguments.ignored_options import check_no_ignored_options

pytestmark = pytest.mark.thorough


@pytest.fixture
def check(tmp_path, monkeypatch):
    """Provide a function that returns the errors of a command line."""
    monkeypatch.chdir(tmp_path)

    def check(line):
        config = _prepareconfig(shlex.split(line))
        try:
            return list(check_no_ignored_options(config))
        finally:
            config._ensure_unconfigure()

    return check


@pytest.mark.parametrize(
    ("line", "option", "error"),
    [
        ("-m backup_verify", "--snapshot=a.db", "backup verify FILE"),
        ("-m restore_before --snapshot=a.db", "--backup-file=a.db", "only to `backup`"),
        ("-m upgrade_before", "--server=a", "`restore` and `preflight`"),
        ("--lab", "--inventory=prod.yaml", "both name a cluster"),
        ("--lab --ssh=a --inventory=settings.yaml", "--ssh-config=a", "leave out --ssh-config"),
        ("--context=a", "--ssh-config=a", "is for SSH"),
        ("-m health", "--authorize=Ada", "`health` has none"),
        ("-m network", "--with-prerequisites", "`network` has none"),
        ("-m restore_next --authorize=Ada --window=1h", "--scope=C.5", "`restore next` has none"),
        ("--clear-latch=Ada:why", "-m gate_c", "leave out -m"),
        ("--release-lock=Ada:why", "--gate=C.5", "leave out --gate"),
        ("--ping --operator=Ada", "--prometheus=a.prom", "leave out --prometheus"),
        ("--write-inventory=a.yaml --ssh=a", "--forget=b", "leave out --forget"),
    ],
)
def test_an_option_is_refused_only_if_it_is_typed(check, monkeypatch, line, option, error):
    (message,) = check(f"{line} {option}")
    assert error in message
    monkeypatch.setenv("PYTEST_ADDOPTS", option)
    assert check(line) == []


def test_health_with_custom_checks_may_authorize_their_drills(check):
    assert check("-m health . --authorize=Ada") == []


@pytest.mark.parametrize("option", ["--lab", "--ssh=a"])
def test_the_status_of_two_clusters_is_refused(tmp_path, capsys, option):
    (tmp_path / "prod.yaml").write_text("name: prod\nnodes: []\n")
    assert command.main(["status", option, f"--inventory={tmp_path}/prod.yaml"]) == 4
    assert "both name a cluster" in capsys.readouterr().err
