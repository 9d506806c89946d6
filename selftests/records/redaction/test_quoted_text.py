"""A secret that a rule finds in a text is also found once that text is quoted."""

import json

import pytest

from rke2_acceptance.records.applylog.redaction.redact import Redactor

TEXTS = [
    "authentication {\n    auth_pass plumtree\n}\n",
    '# It\'s the "cache".\r\n\trequirepass\tplumtree\r\n',
    "user: ada\npassword: ripe plumtree\n",
    "password: |\n  plumtree\n",
    "tokens:\n  - plumtree\n",
    "kind: Secret\ndata:\n  fruit: plumtree\n",
    "NAME   PASSWORD\nada    plumtree\n",
    "name,password\nada,plumtree\n",
    "first\nghp_plumtree0123456789\n",
    "cd\nsshpass -p plumtree ssh host\n",
]
QUOTINGS = {
    "repr": repr,
    "bytes": lambda text: f"CommandResult(stdout={text.encode()!r})",
    "json": json.dumps,
    "twice": lambda text: repr(json.dumps({"out": text})),
    "cut": lambda text: repr(text)[:-1],
}


@pytest.mark.parametrize("quoting", QUOTINGS)
@pytest.mark.parametrize("text", TEXTS)
def test_quoting_hides_no_secret_from_the_rules(text, quoting):
    opening = "it isn't true: assert 'nopreempt' in "
    redacted = Redactor().redact_text(opening + QUOTINGS[quoting](text))
    assert "plumtree" not in redacted
    assert redacted.startswith(opening)


@pytest.mark.parametrize(
    "text",
    [
        "['auth_type PASS', '  auth_pass plumtree', '}']",
        "E         +     auth_pass plumtree",
        "keepalived.conf:8:  auth_pass plumtree",
        "authentication { auth_type PASS auth_pass plumtree }",
        repr(TEXTS[0]),
        repr(TEXTS[1]),
        "assert 'auth_pass ' in b'state MASTER\\n\\x00'",
    ],
)
def test_the_text_around_a_secret_stays(text):
    assert Redactor().redact_text(text) == text.replace("plumtree", "[redacted]")
