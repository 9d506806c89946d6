"""Secrets in environment variables are redacted, also from the live progress line."""

import pytest

from rke2_acceptance.records.applylog.redaction import environment_secrets
from rke2_acceptance.records.applylog.redaction.redact import REDACTED_MARKER, Redactor
from rke2_acceptance.session.output.live import LiveLine

SECRET = "Pl4nt0123456789abcdef"


@pytest.mark.parametrize(
    "name",
    [
        "ARGOCD_REPO_TOKEN",
        "GITHUB_PAT",
        "CEPH_USER_KEY",
        "DB_PASSWORD",
        "x_secret",
        "TOKEN2",
        "DB_PASS",
        "MYSQL_PWD",
    ],
)
def test_variables_named_like_a_secret_are_detected(name):
    assert list(environment_secrets.find_environment_secrets({name: SECRET})) == [SECRET]


@pytest.mark.parametrize("value", ["Zq81xw7k", "/Zq81xw7k+AbCdEf/0123456789"])
def test_a_short_secret_and_one_that_starts_with_a_slash_are_redacted(value, monkeypatch):
    redactor = Redactor()
    for module in ("environment_secrets", "redact"):
        monkeypatch.setattr(
            f"rke2_acceptance.records.applylog.redaction.{module}.REDACTOR", redactor
        )
    environment_secrets.register_environment_secrets({"DB_PASSWORD": value})
    assert redactor.redact_text(f"sent {value} twice") == f"sent {REDACTED_MARKER} twice"


def test_paths_and_ordinary_variables_are_not_treated_as_secrets(tmp_path):
    environment = {
        "HOME": SECRET,
        "TOKENIZERS": SECRET,
        "KEYBOARD": SECRET,
        "SSH_KEY": str(tmp_path),
        "GOOGLE_APPLICATION_CREDENTIALS": str(tmp_path / "missing.json"),
    }
    assert list(environment_secrets.find_environment_secrets(environment)) == []


def test_the_live_line_redacts_secrets(monkeypatch, capfd):
    redactor = Redactor()
    redactor.add_secret(SECRET)
    monkeypatch.setattr("rke2_acceptance.session.output.live.redact", redactor.redact_text)
    live = LiveLine()
    live._fd, live.is_tty = 2, True
    live.show_progress(f"doing it with {SECRET}")
    live.print_notice(f"the key is {SECRET}; token: abcdef")
    stderr = capfd.readouterr().err
    assert SECRET not in stderr
    assert "abcdef" not in stderr
    assert stderr.count(REDACTED_MARKER) == 3
