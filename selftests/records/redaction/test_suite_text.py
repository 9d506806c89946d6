"""Whatever was learned, a named secret never survives and the suite's own text never changes."""

import ast
import inspect
import json
import re
import string
from functools import cache

import pytest
import yaml
from hypothesis import example, given, settings
from hypothesis import strategies as st

from rke2_acceptance.cluster.queries.known_causes import load_known_lines
from rke2_acceptance.common.workstation.installation import PACKAGE_DIR, SUITE_DIR
from rke2_acceptance.records.applylog.redaction import suite_text
from rke2_acceptance.records.applylog.redaction.redact import REDACTED_MARKER, Redactor
from selftests.records.applylog.test_redact import PLANTED, SECRET
from selftests.records.applylog.test_redact_fields import HIDDEN
from selftests.records.applylog.test_redact_fields import SECRET as FIELD_SECRET

OBJECT = "argocd/sealed-secrets"
NODE = "rke-platform01"
TEMPLATES = [text.replace(SECRET, "<value>") for text in PLANTED.values() if SECRET in text]
TEMPLATES += [
    text.replace(FIELD_SECRET, "<value>") for text in HIDDEN.values() if FIELD_SECRET in text
]
TEMPLATES += [
    "prod/db-password: <value>",
    f"{OBJECT}: <value> is old",
    "cannot log in with token: <value> is not valid",
    "example.com/token: <value>",
]


def read_product_files(pattern):
    for folder in (PACKAGE_DIR, SUITE_DIR / "tests", SUITE_DIR / "fixtures"):
        for path in folder.rglob(pattern):
            if {"lab", "redaction"}.isdisjoint(path.relative_to(folder).parts):
                yield path.read_text("utf-8")


@cache
def syntax_trees():
    return list(map(ast.parse, read_product_files("*.py")))


@cache
def data_texts():
    """Return every string in the data files, such as the known causes and the findings' repairs."""
    pending = [yaml.load(text, yaml.CSafeLoader) for text in read_product_files("*.yaml")]
    strings = set()
    while pending:
        value = pending.pop()
        if isinstance(value, str):
            strings.add(value)
        elif isinstance(value, dict | list):
            pending += value.values() if isinstance(value, dict) else value
    return sorted(strings)


@cache
def literals():
    """Return every fixed text of the product, read from the source and not as redaction does.

    An f-string contributes its fixed parts.
    """
    return sorted({*data_texts(), *(text for tree in syntax_trees() for text in strings_in(tree))})


def list_completed_texts():
    """Return the f-strings and the templates in the data files, with a value in each field."""

    def complete(part):
        if isinstance(part, ast.Constant):
            return part.value
        return NODE if re.search("node|host|server|name", ast.unparse(part.value)) else "7"

    nodes = (node for tree in syntax_trees() for node in ast.walk(tree))
    texts = {"".join(map(complete, n.values)) for n in nodes if isinstance(n, ast.JoinedStr)}
    return sorted(texts | {re.sub(r"\{\w+\}", "rke2-server", text) for text in data_texts()})


def strings_in(tree):
    # A string that stands alone below an assignment is a comment, which Python discards.
    documented = (ast.Module, ast.ClassDef, ast.FunctionDef)
    nodes = list(ast.walk(tree))
    docstrings = {
        id(node.body[0].value)
        for node in nodes
        if isinstance(node, documented) and ast.get_docstring(node)
    }
    comments = {
        id(statement.value)
        for statement in nodes
        if isinstance(statement, ast.Expr) and id(statement.value) not in docstrings
    }
    for node in nodes:
        is_string = isinstance(node, ast.Constant) and isinstance(node.value, str)
        if id(node) in docstrings:
            # The compiler removes a docstring's indentation.
            yield inspect.cleandoc(node.value)
        elif is_string and id(node) not in comments:
            yield node.value


@cache
def messages():
    return [text for text in literals() if re.search(r"[a-z]{2} [a-z]{2}.{6}", text)]


@st.composite
def piece_of(draw, text):
    start = draw(st.integers(0, max(0, len(text) - 8)))
    return text[start : draw(st.integers(min(start + 8, len(text)), len(text)))]


def redactor_that_learned(secrets):
    redactor = Redactor()
    for secret in secrets:
        redactor.add_secret(secret)
    return redactor


@pytest.mark.thorough
@settings(deadline=None, max_examples=400, derandomize=True)
@given(st.data(), st.sampled_from(TEMPLATES), st.text(string.ascii_letters, min_size=6, max_size=9))
def test_a_secret_under_a_known_name_never_survives(data, template, letters):
    value = f"Zq7{letters}9x"
    text = template.replace("<value>", value)
    names = st.sampled_from(["password", "my-password", "Authorization", "kind: Secret"])
    learned = data.draw(st.lists(piece_of(text) | names | st.text(min_size=8), max_size=4))
    cleaned = redactor_that_learned(learned).redact_text(text)
    assert not [at for at in range(len(value) - 4) if value[at : at + 5] in cleaned], cleaned


@pytest.mark.thorough
@settings(deadline=None, max_examples=200, derandomize=True)
@given(
    st.sampled_from(["password={}", "run --token {} now", 'a "token": "{}"', "x secret: {} y"]),
    st.lists(st.sampled_from(["Zq7", "password", "=", " ", '"', ";", "token: "]), max_size=6),
)
@example("password={}", [" ", "password", " "])
def test_no_part_of_a_learned_secret_survives_where_a_rule_takes_another_part(template, middle):
    secret = f"Kx1start{''.join(middle)}Jy2finish"
    cleaned = redactor_that_learned([secret]).redact_text(template.format(secret))
    assert not re.search("Kx1|Zq7|Jy2|finish", cleaned), cleaned


@pytest.mark.thorough
def test_no_text_of_the_product_is_altered():
    assert any(path.parent.name == "health" for path in suite_text.list_source_files())
    assert len(messages()) > 2000
    redactor = redactor_that_learned(["password", "certificate", "snapshot", "evidence"])
    redactor.add_password("kube-system#encryption/registries")
    texts = [*literals(), *list_completed_texts()]
    assert [text for text in texts if redactor.redact_text(text) != text] == []


@pytest.mark.thorough
def test_every_text_of_a_data_file_counts_as_the_suites_own():
    assert [text for text in data_texts() if not suite_text.is_suite_text(text)] == []


def test_the_repair_for_a_rejected_node_password_names_the_secret():
    repair = load_known_lines().causes["node-password"].list_steps()[0]
    assert "Secret NAME.node-password.rke2 in" in Redactor().redact_text(repair)


@pytest.mark.thorough
@settings(deadline=None, max_examples=400, derandomize=True)
@given(st.data())
def test_no_learned_secret_alters_a_message_of_the_product(data):
    text = messages()[data.draw(st.integers(0, len(messages()) - 1))]
    longer = piece_of(text).map(lambda piece: f"{piece}-Zq7x") | piece_of(text).map("Zq7x".__add__)
    learned = data.draw(st.lists(piece_of(text) | longer, min_size=1, max_size=4))
    assert redactor_that_learned(learned).redact_text(text) == text


@pytest.mark.thorough
def test_a_message_about_an_object_that_is_named_like_a_secret_is_not_altered():
    redactor = Redactor()
    sentences = [text for text in messages() if re.match(r"[a-z]+ [^\n]*\Z", text)]
    findings = (f"{OBJECT}: {text}" for text in sentences)
    assert [text for text in findings if redactor.redact_text(text) != text] == []


@pytest.mark.parametrize(
    "text",
    [
        "not all were made with the same token; next: keep the old token: the older ones need it",
        f"{OBJECT}: OutOfSync",
        f"2 findings: {OBJECT}: 0 of 1 replicas are ready; Application sealed-secrets: Degraded",
        "namespace external-secrets: CrashLoopBackOff",
        "external-secrets: 3 pods are not ready",
        "Job kube-system/rotate-password: has failed",
        "cat: /var/lib/rancher/rke2/server/node-token: No such file or directory",
        "sudo wants a password: is not there",
        "checks/test_tls.py::TestSecrets::test_expiry",
    ],
)
def test_a_sentence_is_not_taken_for_an_assignment(text):
    assert Redactor().redact_text(text) == text


@pytest.mark.parametrize(
    "text",
    ["token: is not there", "db-password: admin", "prod/db-password: admin", "a.io/token: open"],
)
def test_an_ordinary_word_is_still_hidden_as_a_value(text):
    assert Redactor().redact_text(text) == f"{text.partition(' ')[0]} {REDACTED_MARKER}"


def test_a_learned_secret_changes_neither_the_keys_of_the_log_nor_its_node_names():
    redactor = redactor_that_learned(["evidence", "identity", "UNAUTHORIZED", "zq-cp-001"])
    redactor.declare_public(["zq-cp-001"])
    fields = {"evidence": [], "identity": "a", "verdict": "UNAUTHORIZED", "node": "zq-cp-001"}
    assert redactor.redact_fields(fields) == fields


def test_facts_about_an_object_that_is_named_like_a_secret_are_kept():
    facts = {OBJECT: {"restarts": 12345, "health": "Degraded"}}
    assert Redactor().redact_fields(facts) == facts
    assert SECRET not in json.dumps(Redactor().redact_fields({OBJECT: [SECRET]}))


def test_a_learned_secret_is_hidden_on_both_sides_of_an_ellipsis():
    redactor = redactor_that_learned(["Zq7abcdefgh-0123456789-stuvwxyz9x"])
    assert (
        redactor.redact_text("assert 'Zq7abcdefgh...stuvwxyz9x' == 1")
        == f"assert '{REDACTED_MARKER}...{REDACTED_MARKER}' == 1"
    )
