"""A note or an attestation loses what may be a secret, and keeps what it refers to."""

import sys
from argparse import Namespace

import pytest

from rke2_acceptance.session.arguments.acceptances import split_acceptances
from rke2_acceptance.session.arguments.parsing import clean_option_text, normalize_name_options
from rke2_acceptance.session.arguments.statements import mask_statement


@pytest.mark.parametrize(
    ("typed", "stored"),
    [
        ("logged in  with\nVb3nRt8kLs2QwE6yHu9C", "logged in with [redacted]"),
        ("its value is " + "9d4c1f7e" * 8, "its value is …"),
        ("https://a.example/bb3e1d43-dd92-4c14-83ff-d10236ee21b1.", "https://a.example/…."),
        ("see https://a.example/hook?id=puffin", "see https://a.example/…"),
    ],
)
def test_a_secret_leaves_the_text_and_the_command_line(typed, stored, monkeypatch):
    monkeypatch.setattr(sys, "argv", ["pytest", f"--attest=0.3={typed}"])
    assert mask_statement(typed) == stored
    assert sys.argv == ["pytest", f"--attest=0.3={stored}"]


@pytest.mark.parametrize(
    "text",
    [
        "Applied 4f2a9c1e7b4d4e8a9c6f1a2b3c4d5e6f7a8b9c0d for v1.36.4+rke2r1",
        "2026-08-30, https://wiki.example.com/ops/F6-drills/2026#result, OPS-1234",
        "the snapshot has sha256:" + "9d4c1f7e" * 8,
        "the fsid is 6C4F1D3E-8A07-4B5C-9D21-0F5E7A9B3C64",
        "Ada saw that csi-vol-3f2a9c1e-7b4d-4e8a-9c2f-1a2b3c4d5e6f is gone",
    ],
)
def test_a_reference_is_kept(text):
    assert mask_statement(text) == text


def test_a_name_in_another_encoding_is_refused_with_the_reason():
    assert clean_option_text("Jürgen", "--operator") == "Jürgen"
    with pytest.raises(pytest.UsageError, match="not valid UTF-8"):
        clean_option_text("J\udcfcrgen", "--operator")


def test_the_reason_of_an_acceptance_or_a_cleared_latch_is_masked_too():
    reason, stored = "logged in with Vb3nRt8kLs2QwE6yHu9C", "logged in with [redacted]"
    assert split_acceptances([f"next.vip: {reason}"], str) == {"next.vip": stored}
    names = dict.fromkeys(("operator", "authorize", "release_lock", "lab", "plan"))
    option = Namespace(clear_latch=f"Ada: {reason}", **names)
    normalize_name_options(option)
    assert option.clear_latch == f"Ada: {stored}"
