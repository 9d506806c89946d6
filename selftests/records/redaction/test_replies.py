"""A secret that a test has read from a host stays hidden where it is shown without its name."""

import base64
import json

import pytest

from rke2_acceptance.cluster.transport.secret_commands import may_print_secret
from rke2_acceptance.records.applylog.redaction.redact import Redactor
from rke2_acceptance.records.applylog.redaction.replies import learn_from_reply
from selftests.records.applylog.test_redact import BODY, CA, PEM, PLANTED, SECRET

VALUE = "Ag3nT7kq92xLmWz4"
ENCODED = base64.b64encode(VALUE.encode()).decode()


def learn(text, *, is_secret=False):
    """Return the function that redacts after a test has read this text."""
    redactor = Redactor()
    learn_from_reply(text, is_secret, redactor)
    return redactor.redact_text


@pytest.mark.parametrize("name", [name for name in PLANTED if SECRET in PLANTED[name]])
def test_what_was_hidden_once_stays_hidden(name):
    redact = learn(PLANTED[name].replace(SECRET, VALUE))
    assert VALUE not in redact(f"assert '{VALUE}' == 'changeme'")


@pytest.mark.parametrize(
    ("text", "value"),
    [
        ("a: 1\ntoken: correct-horse-battery # old\nb: 2\n", "correct-horse-battery"),
        ("password: 'it''s my#pw'\nsecret: other-value\n", "it's my#pw"),
        (json.dumps({"token": 'pw"1/é\\x#9', "user": "ada"}), 'pw"1/é\\x#9'),
        (f"data:\n  mail:   {ENCODED}\nkind: Secret\n", VALUE),
        (f"token: K10{CA}::server:{VALUE}\n", VALUE),
        (PEM, BODY),
    ],
)
def test_a_value_stays_hidden_after_it_is_parsed(text, value):
    assert learn(text)(f"got <{value}>") == "got <[redacted]>"


@pytest.mark.parametrize(
    "text", [f"{VALUE}\n", f"K10{CA}::node:{VALUE}", f"{VALUE},node,a", ENCODED]
)
def test_the_content_of_a_secret_file_is_hidden_even_in_pieces(text):
    redact = learn(text, is_secret=True)
    assert redact(f"<{VALUE[:9]}...{VALUE[-8:]}>") == "<[redacted]...[redacted]>"
    assert redact(f"<{VALUE[3:-3]}>") == "<[redacted]>"
    assert redact(f"the CA is {CA}") == f"the CA is {CA}"


@pytest.mark.parametrize("value", ["Ab3xY9z", "changeme", "rke2-serving", "/etc/rancher/rke2/join"])
def test_short_values_and_ordinary_words_are_not_registered(value):
    assert learn(f"token: {value}\n")(f"see {value}") == f"see {value}"


def test_the_rest_of_a_reply_stays_readable():
    text = f"node-name: marmalade-01\ntoken: marmalade-{VALUE}\nuid: 6f1c1f0e8a534d43\n"
    assert learn(text)("marmalade-01 6f1c1f0e8a534d43") == "marmalade-01 6f1c1f0e8a534d43"


@pytest.mark.parametrize(
    "command",
    [
        "cat -- /etc/rancher/node/password",
        "cd /etc/rancher/node && head -c 40 *",
        "base64 -w0 < /data/server/node-token",
        "cut -d: -f4 /var/lib/rancher/rke2/server/agent-token",
        "cat /var/lib/rancher/rke2/server/tok*",
        "cat /var/lib/rancher/rke2/server/cred/passwd",
        "tail -n +2 /var/lib/rancher/rke2/server/tls/server-ca.key",
        "awk '/^token/ {print $2}' /etc/rancher/rke2/config.yaml",
        "kubectl get secret db -o jsonpath={.data.password} | base64 -d",
        "kubectl -n shop get secret db -o jsonpath={.data.dsn}",
        "kubectl get secrets db -o json | jq -r .data.url",
        "cat -- /etc/app/token.txt",
        "cd /etc/app && head -n 1 password",
        "printenv RKE2_TOKEN",
        'echo "${AWS_SECRET_ACCESS_KEY}"',
        "test -f /etc/rancher/node/password && cat /etc/rancher/node/password",
    ],
)
def test_a_command_that_reads_a_secret_is_recognized(command):
    assert may_print_secret(command)


@pytest.mark.parametrize(
    "command",
    [
        'stat -c "%a %U %G %F" /etc/rancher/node/password',
        "cat /var/lib/rancher/rke2/server/token | sha256sum",
        "ls -l /var/lib/rancher/rke2/server/cred",
        "cat -- /etc/passwd",
        "getent passwd etcd",
        "grep -i password /etc/ssh/sshd_config",
        "cat -- /etc/rancher/rke2/config.yaml",
        "cat /var/lib/rancher/rke2/server/tls/server-ca.crt",
        "kubectl get secrets -A",
        "kubectl get secret db -o jsonpath={.metadata.name}",
        "cat /etc/ssh/sshd_config | grep password",
        "echo $PATH",
        "rke2 secrets-encrypt status",
    ],
)
def test_the_output_of_other_commands_remains_evidence(command):
    assert not may_print_secret(command)
