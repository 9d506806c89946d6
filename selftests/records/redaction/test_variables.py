"""The value of a variable such as `MASTER_KEY` is hidden, wherever an error repeats it."""

import json

import pytest

from rke2_acceptance.operations.diagnosis.examination.pod_reduction import (
    reduce_messages,
    reduce_pod_log,
)
from rke2_acceptance.records.applylog.redaction.redact import Redactor

VALUE = "Tq7vLp2mZr9TkW4sYb3D"
NAMES = ["MASTER_KEY", "SECRET_KEY_BASE", "GITHUB_PAT", "REDIS_AUTH", "APP_KEY2", "JWT__KEY"]


@pytest.mark.parametrize("name", NAMES)
@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("Error: cannot use NAME=@ here", "Error: cannot use NAME=[redacted] here"),
        ("Error: NAME=a(b&c;@,d here", "Error: NAME=[redacted] here"),
        ("Error: NAME=a'b\\@ here", "Error: NAME=[redacted] here"),
        ("Error: NAME=~@ here", "Error: NAME=[redacted] here"),
        ("Error: NAME={@ here", "Error: NAME=[redacted] here"),
        ('Error: NAME={"a": {"b": "@"}} here', "Error: NAME=[redacted] here"),
        ('Error: NAME={"a": "b", "c": "@', "Error: NAME=[redacted]"),
        ("Error: NAME = @ here", "Error: NAME = [redacted] here"),
        ("Error: NAME=Basic @ here", "Error: NAME=[redacted] here"),
        ('Error: NAME="two @" here', 'Error: NAME="[redacted]" here'),
        ("Error: NAME='two @", "Error: NAME='[redacted]"),
        ('error="bad NAME=@" try=2', 'error="bad NAME=[redacted]" try=2'),
        ('Error: {"NAME":"@","a":1}', 'Error: {"NAME":"[redacted]","a":1}'),
        ("Error: invalid NAME: @", "Error: invalid NAME: [redacted]"),
    ],
)
def test_the_value_is_hidden_and_the_rest_is_kept(name, text, expected):
    line = text.replace("NAME", name).replace("@", VALUE)
    assert Redactor().redact_text(line) == expected.replace("NAME", name)
    assert VALUE not in Redactor().redact_text(json.dumps({"msg": line}))


@pytest.mark.parametrize("name", [*NAMES, "secret_key_base", "master_key", "Jwt__Key", ":_auth"])
def test_no_quote_has_the_value(name):
    line = f"Error: cannot start with {name}={VALUE}"
    quotes = [*reduce_pod_log([line], has_exited=True), *reduce_messages([line])]
    assert [quote.quote for quote in quotes] == [f"Error: cannot start with {name}=[redacted]"] * 2


@pytest.mark.parametrize(
    "text",
    [
        "rke2-acceptance health --ssh-key=/home/ada/id",
        "the taint has key=node-role",
        "Error: ENABLE_AUTH=false is not supported",
        'error="empty MASTER_KEY=" try=2',
        "Error: MASTER_KEY= is empty",
        "Error: MASTER_KEY={{ master_key }} is undefined",
        "cannot read MASTER_KEY: no such file or directory",
        "Error: CONFIG_PATH=/etc/app and MASTER_KEY_FILE=/etc/key do not exist",
    ],
)
def test_what_is_no_secret_is_kept(text):
    assert Redactor().redact_text(text) == text
