"""Tests that planted secrets are detected in every form in which they can leak."""

import base64

import pytest

from machines import planted_secrets

VALUE = "planted-key-of-the-ceph-user"


@pytest.mark.parametrize(
    "text",
    [
        VALUE,
        f'"userKey": "{base64.b64encode(VALUE.encode()).decode()}"',
        f"k8s\x00\xff{VALUE}\x1a",
    ],
)
def test_a_leaked_value_is_detected(tmp_path, text):
    (tmp_path / "reports").mkdir()
    (tmp_path / "reports" / "run.html").write_text(text, encoding="latin-1")
    (tmp_path / "run.txt").write_text("PASS")
    (leak,) = planted_secrets.check_no_secrets_leaked(tmp_path, {"the key": VALUE})
    assert leak == f"the key is in {tmp_path}/reports/run.html"


def test_a_partial_value_is_not_a_leak(tmp_path):
    (tmp_path / "run.txt").write_text("planted-key-of-the-ceph")
    assert planted_secrets.check_no_secrets_leaked(tmp_path, {"the key": VALUE}) == []
