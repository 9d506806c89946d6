"""What the lab planted is found in whatever form it is shown."""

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
def test_a_value_that_is_shown_is_found(tmp_path, text):
    (tmp_path / "reports").mkdir()
    (tmp_path / "reports" / "run.html").write_text(text, encoding="latin-1")
    (tmp_path / "run.txt").write_text("PASS")
    (found,) = planted_secrets.check_no_secrets_leaked(tmp_path, {"the key": VALUE})
    assert found == f"the key is in {tmp_path}/reports/run.html"


def test_what_is_not_shown_is_not_found(tmp_path):
    (tmp_path / "run.txt").write_text("planted-key-of-the-ceph")
    assert planted_secrets.check_no_secrets_leaked(tmp_path, {"the key": VALUE}) == []
