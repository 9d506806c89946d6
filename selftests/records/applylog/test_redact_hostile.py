import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from rke2_acceptance.records.applylog.redaction.redact import REDACTED_MARKER, Redactor, redact
from selftests.records.applylog.test_redact import KEPT, KEY_MATERIAL, PLANTED, TOKENS

HOSTILE = [
    *("password=", 'password="', "password='x\" ", "\\", '\\"', "eyJ", "eyJ.", "a" * 50),
    *("-----BEGIN RSA PRIVATE KEY-----", "-----BEGIN A-----A", "-----END A-----"),
    *("A\n-----END A-----", "LS0tLS1CRUdJT", "LS0tLS1CRUdJT\n", "token ", "token\n", " token: |\n"),
    *("--password ", "--a", "://", "://a:", "://a@", "kind: Secret\n data:\n"),
    *('"kind":"Secret" "data":{', '"data":{"', "authorization: ", "bearer ", "k8s:enc:a:v1:"),
    *("K10" + "a" * 64 + "::", " ", "\n", "\t\n ", "-", "_token_secret_password", "-u a:"),
    *("abcdef.0123456789abcde", "name: password\n", "value: x\n", '"name":"password","value":"'),
    *('"value":"x","name":"password",', "name=password value=x ", '"password":{', "<password>"),
    *("<password ", "USER  TOKEN\n", "USER  TOKEN\na  b\n\n", "A  ", "a,token\n", "a,", "|token"),
    *("a |", "mysql ", "mysql -p", "docker login -a ", "secret value ", "password 'x"),
    *("password for a ", "PVE:a:", "$6$", "AQAA", "password: a\n  bbbbbbbb", "eyJa\n" + "a" * 16),
    *("hooks.slack.com/a/", "://a:b ", "://a:b@c ", "a:b@", "a:b ", "a:b @tcp(", "@sha256:", "a:"),
    *('parse "a:', 'invalid port ":', "address a", '","a:b@c', "%3A%2F%2Fa%3A", "password=a'"),
]


@pytest.mark.thorough
@pytest.mark.parametrize("unit", HOSTILE)
def test_repeated_hostile_text_takes_linear_time(unit):
    """A quadratic pattern would need minutes for each of these."""
    text = ("kind: Secret\n" + unit * (200_000 // len(unit)))[:200_000]
    assert len(redact(text)) <= len(text) * 4


@settings(deadline=None, max_examples=4)
@given(st.lists(st.sampled_from(HOSTILE), min_size=2, max_size=6).map("".join))
@pytest.mark.thorough
@pytest.mark.extended
def test_a_megabyte_of_mixed_hostile_text_is_finished(unit):
    text = (unit * (1_000_000 // len(unit) + 1))[:1_000_000]
    assert len(redact(text)) <= len(text) * 4


fragments = st.lists(
    st.one_of(
        st.sampled_from(
            [
                *HOSTILE,
                *PLANTED.values(),
                *KEY_MATERIAL.values(),
                *TOKENS.values(),
                *KEPT,
                REDACTED_MARKER,
            ]
        ),
        st.text(max_size=20),
    ),
    max_size=8,
).map("".join)


@pytest.mark.thorough
@settings(deadline=None, max_examples=200)
@given(fragments)
@example("-----BEGIN RSA PRIVATE KEY-----    client-key-data: aHVudGVyMi1Db3JyZWN0LkhvcnNlOQ==")
@example("-----BEGIN RSA PRIVATE KEY-----invalid basic information was given")
@example("""{"kind":"Secret","data":{"a":"b" password='} "c":"d" e""")
@example("""{"kind":"Secret","data":{password='x" tool --secret "hunter2 and more" --quiet""")
def test_redacting_twice_changes_nothing_more(text):
    once = redact(text)
    assert redact(once) == once


def test_text_that_keeps_changing_is_hidden_completely(monkeypatch):
    redactor = Redactor()
    monkeypatch.setattr(redactor, "_redact_once", lambda text: f"{text}x")
    assert redactor.redact_text("a") == REDACTED_MARKER


@pytest.mark.parametrize("secret", ["redacted", REDACTED_MARKER])
def test_marker_cannot_be_learned_as_a_secret(secret):
    redactor = Redactor()
    assert not redactor.add_secret(secret)
    assert redactor.redact_text("password=abc") == f"password={REDACTED_MARKER}"
