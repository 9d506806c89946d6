"""A learned secret is hidden in every encoding, even if it is truncated."""

import base64
import json
import urllib.parse

import pytest

from rke2_acceptance.records.applylog.redaction.redact import REDACTED_MARKER, Redactor, redact
from selftests.records.applylog.test_redact import BODY, HEX32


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
    for encoded, part in forms.items():
        assert part in encoded
        assert part not in redactor.redact_text(f"before ({encoded}) after")


ROWS = ["MIIEvQIBADANBgkqhkiG9w0BAQEFAASCBKcwggSj", "AgEAAoIBAQC7bV3xqk", "c0ffee=="]


def test_learning_a_key_does_not_prevent_detecting_other_keys():
    redactor = Redactor()
    learned_key = "-----BEGIN PRIVATE KEY-----\nbGVhcm50IGtleSBtYXRlcmlhbCBvZiB0aGUgcnVu\n"
    redactor.add_secret(f"{learned_key}-----END PRIVATE KEY-----\n")
    redacted = redactor.redact_text(
        "-----BEGIN PRIVATE KEY-----\n" + "\n".join(ROWS) + "\n# cut here\n"
    )
    assert not [row for row in ROWS if row in redacted]
    assert redacted.endswith("# cut here\n")
    assert "bGVhcm50" not in redactor.redact_text(learned_key)


@pytest.mark.parametrize("end", [" -----END PRIVATE KEY-----", ""])
def test_a_key_on_one_line_does_not_survive(end):
    redacted = redact(
        f"seen `-----BEGIN PRIVATE KEY----- {' '.join(ROWS[: 1 if not end else 3])}{end}`"
    )
    assert not [row for row in ROWS if row in redacted]


def test_a_secret_too_short_to_recognise_is_not_learnt():
    redactor = Redactor()
    assert not redactor.add_secret("eth0")
    assert redactor.redact_text("eth0 is up") == "eth0 is up"


@pytest.mark.parametrize("form", ["as it is", "base64", "in a URL"])
def test_truncated_learned_secret_is_hidden_at_either_end(form):
    """A stream may be truncated inside a secret. Eight characters are enough to detect that."""
    redactor = Redactor()
    secret = "Pl4nt/0123+456789abcdef01"
    redactor.add_secret(secret)
    encoded = {
        "as it is": secret,
        # The last character depends on what follows.
        "base64": base64.b64encode(secret.encode()).decode()[: len(secret) * 8 // 6],
        "in a URL": urllib.parse.quote(secret, safe=""),
    }[form]
    for size in range(8, len(encoded)):
        assert redactor.redact_text(f"it said {encoded[:size]}") == f"it said {REDACTED_MARKER}"
        rest = redactor.redact_text(f"{encoded[-size:]} it said")
        assert not any(encoded[at : at + 8] in rest for at in range(len(encoded) - 7)), rest
    for size in range(1, 8):
        assert redactor.redact_text(f"it said {encoded[:size]}") == f"it said {encoded[:size]}"
