"""A key in a user's command or finding is hidden in every output, and the text stays whole."""

import pytest

from rke2_acceptance.api import Finding, Fix, InconclusiveError, Step, Undo, require_no_findings
from rke2_acceptance.cluster.queries.context import format_warning
from rke2_acceptance.cluster.queries.user_code import running_test
from rke2_acceptance.common.messages import quotes, random_words
from rke2_acceptance.drills.run_drill import _suggest_manual_undo
from rke2_acceptance.records.applylog.redaction.redact import REDACTOR, redact
from rke2_acceptance.session.outcomes import format_error
from rke2_acceptance.session.records import serialize_findings
from selftests.components.world import wetopi

KEYS = {
    "word": "Zq7vKx2mWp9rTb4n",
    "punctuation": "T7(gq]2Zr;9w=Lp<4V",
    "hex": "5c1e7a9b3d2f4e6a8b0c1d3e5f7a9b2c4d6e8f01",
    "url": "https://hooks.example.com/ping/0b1c2d3e-4f50-6172-8394-a5b6c7d8e9f0",
}
NODE = wetopi().nodes[0]


@pytest.fixture(autouse=True)
def _nothing_is_noted(monkeypatch):
    monkeypatch.setattr(random_words, "_noted_words", set())
    monkeypatch.setattr(quotes, "_noted_urls", set())
    monkeypatch.setattr(quotes, "_noted_hex", set())
    monkeypatch.setattr(quotes, "_noted_passwords", set())


def fail_with_plain_text(text):
    with pytest.raises(AssertionError):
        require_no_findings([text])


def raise_plain_text(text):
    with pytest.raises(InconclusiveError) as raised:
        raise InconclusiveError(text)
    format_error(raised.value, is_custom=True)


SOURCES = {
    "step": lambda text: Step("stop it", NODE, text, 1),
    "undo": lambda text: Undo(NODE, text, "starts it", 1, "run", "shop.1", 1),
    "observed": lambda text: Finding(text),  # noqa: PLW0108 The caller must be this module.
    "details": lambda text: Finding("it is down", details=[text]),
    "hint": lambda text: Finding("it is down", hint=Fix(text)),
    "copy": lambda text: Finding("it is down").copy_with(observed=text),
    "plain": fail_with_plain_text,
    "raised": raise_plain_text,
    "warning": format_warning,
}


@pytest.mark.parametrize("kind", KEYS)
@pytest.mark.parametrize("source", SOURCES)
def test_the_key_is_hidden_in_every_later_output(source, kind):
    text = f"tool -k {KEYS[kind]} stop"
    assert redact(text) == text
    with running_test(is_users=True):
        SOURCES[source](text)
    assert KEYS[kind][-12:] not in redact(f"run `{text}`")
    assert REDACTOR.redact_recognized(text) == text, "an acceptance compares this"


def test_the_suites_own_finding_keeps_its_fingerprint():
    with running_test(is_users=False):
        finding = Finding(f"the fingerprint is {KEYS['hex']}")
    assert redact(finding) == finding


def test_a_key_that_stands_alone_is_hidden_in_a_finding_but_an_id_is_read_back():
    key = KEYS["hex"][:32]
    with running_test(is_users=True):
        finding = Finding(key, details=[key])
    assert key not in str(serialize_findings(finding))
    assert redact(key) == key


def test_an_undo_is_suggested_only_if_it_runs_as_printed():
    with running_test(is_users=True):
        plain = Step("start it", NODE, "curl http://localhost:9000/admin/resume", 1)
        with_key = Step("start it", NODE, f"tool -k {KEYS['word']}", 1)
    assert redact(_suggest_manual_undo(NODE, [plain])).endswith(f"sudo {plain.argv}")
    assert _suggest_manual_undo(NODE, [with_key]).startswith("copy the undo from the drill's test")


@pytest.mark.parametrize(
    "word",
    ["%Y-%m-%dT%H:%M:%SZ", "jsonpath={.items[0].status.podIP}", "${RKE2_DATA_DIR}/server/db"],
)
def test_the_syntax_of_a_command_is_no_password(word):
    assert not list(random_words.list_passwords(word))
