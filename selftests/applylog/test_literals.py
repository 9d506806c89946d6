"""What was learnt to be a secret is hidden in every form, whole or cut in two."""

import base64
import json
import urllib.parse

import pytest

from rke2_acceptance.applylog.redaction.redact import REDACTED_MARKER, Redactor, redact
from selftests.applylog.test_redact import BODY, HEX32


@pytest.mark.parametrize("secret", ["p@ss wörd/+=&9", HEX32, "a" * 8, f"{BODY}\n{BODY}x"])
def test_learnt_secrets_are_hidden_in_every_form(secret):
    redactor = Redactor()
    assert redactor.add_secret(secret)
    raw = secret.encode()
    forms = {
        secret: secret,
        json.dumps(secret): json.dumps(secret)[1:-1],
        urllib.parse.quote(secret, safe=""): urllib.parse.quote(secret, safe=""),
        base64.b64encode(raw).decode(): base64.b64encode(raw).decode()[:-4],
        base64.urlsafe_b64encode(raw).decode(): base64.urlsafe_b64encode(raw).decode()[:-4],
        base64.b64encode(b"x" + raw + b"y").decode(): base64.b64encode(b"x" + raw).decode()[2:-4],
        base64.b64encode(b"xy" + raw + b"z").decode(): base64.b64encode(b"xy" + raw).decode()[3:-4],
    }
    for whole, part in forms.items():
        assert part in whole
        assert part not in redactor.redact_text(f"before ({whole}) after")


ROWS = ["MIIEvQIBADANBgkqhkiG9w0BAQEFAASCBKcwggSj", "AgEAAoIBAQC7bV3xqk", "c0ffee=="]


def test_a_learnt_key_does_not_hide_how_other_keys_are_recognised():
    redactor = Redactor()
    own = "-----BEGIN PRIVATE KEY-----\nbGVhcm50IGtleSBtYXRlcmlhbCBvZiB0aGUgcnVu\n"
    redactor.add_secret(f"{own}-----END PRIVATE KEY-----\n")
    said = redactor.redact_text(
        "-----BEGIN PRIVATE KEY-----\n" + "\n".join(ROWS) + "\n# cut here\n"
    )
    assert not [row for row in ROWS if row in said]
    assert said.endswith("# cut here\n")
    assert "bGVhcm50" not in redactor.redact_text(own)


@pytest.mark.parametrize("end", [" -----END PRIVATE KEY-----", ""])
def test_a_key_on_one_line_does_not_survive(end):
    said = redact(
        f"seen `-----BEGIN PRIVATE KEY----- {' '.join(ROWS[: 1 if not end else 3])}{end}`"
    )
    assert not [row for row in ROWS if row in said]


def test_a_secret_too_short_to_recognise_is_not_learnt():
    redactor = Redactor()
    assert not redactor.add_secret("eth0")
    assert redactor.redact_text("eth0 is up") == "eth0 is up"


@pytest.mark.parametrize("form", ["as it is", "base64", "in a URL"])
def test_a_learnt_secret_that_was_cut_in_two_is_hidden_at_either_end(form):
    """A stream that is cut may be cut within a secret: eight characters give it away."""
    redactor = Redactor()
    secret = "Pl4nt/0123+456789abcdef01"
    redactor.add_secret(secret)
    told = {
        "as it is": secret,
        # The last character depends on what follows.
        "base64": base64.b64encode(secret.encode()).decode()[: len(secret) * 8 // 6],
        "in a URL": urllib.parse.quote(secret, safe=""),
    }[form]
    for size in range(8, len(told)):
        assert redactor.redact_text(f"it said {told[:size]}") == f"it said {REDACTED_MARKER}"
        rest = redactor.redact_text(f"{told[-size:]} it said")
        assert not any(told[at : at + 8] in rest for at in range(len(told) - 7)), rest
    for size in range(1, 8):
        assert redactor.redact_text(f"it said {told[:size]}") == f"it said {told[:size]}"
