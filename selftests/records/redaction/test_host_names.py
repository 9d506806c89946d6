"""Tests that host names neither cause text to be redacted nor keep a secret from being redacted."""

import pytest

from rke2_acceptance.records.applylog.redaction.redact import Redactor

LIKE_A_BOOTSTRAP_TOKEN = "node01.productionzone01"


@pytest.fixture
def redactor():
    redactor = Redactor()
    redactor.declare_public(
        ["vault-secrets1", "agent-token", "token", "m1", LIKE_A_BOOTSTRAP_TOKEN]
    )
    return redactor


@pytest.mark.parametrize(
    "text",
    [
        "! delete an exposed Secret: bastion -> the Kubernetes API DELETE /api/v1/x",
        "! delete an exposed Secret: m1 -> the Kubernetes API DELETE /api/v1/x",
        "! uncordon vault-secrets1: m1 $ kubectl uncordon vault-secrets1",
        "vault-secrets1: a command timed out after 5 s",
        "add --accept='H6.token=snapshots: REASON' --accept='H6.token=m1: REASON'",
        f"C.3[{LIKE_A_BOOTSTRAP_TOKEN}]",
    ],
)
def test_text_about_a_host_is_kept(redactor, text):
    assert redactor.redact_text(text) == text


@pytest.mark.parametrize(
    "text",
    [
        "H6.token=Zq8x7w6v5u",
        "agent-token: Zq8x7w6v5u",
        "token: open Zq8x7w6v5u",
        "password: Zq8x7w6v5u -> old",
    ],
)
def test_a_secret_is_hidden_whatever_the_hosts_are_called(redactor, text):
    assert "Zq8x7w6v5u" not in redactor.redact_text(text)
