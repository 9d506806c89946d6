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


@pytest.mark.parametrize("name", ["rke-platform02", "ip-10-0-1-23.ec2.internal"])
def test_the_node_whose_password_is_meant_keeps_its_name(name):
    text = f"unable to verify password for node {name}: hash does not match"
    assert Redactor().redact_text(text) == text


@pytest.mark.parametrize("middle", ["node rke-platform02 is", "node rke-platform02:", "node"])
def test_a_password_after_the_name_of_its_node_is_hidden(middle):
    assert "Zq8x7w6v5u" not in Redactor().redact_text(f"the password for {middle} Zq8x7w6v5u")
