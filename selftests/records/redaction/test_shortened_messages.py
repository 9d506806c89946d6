"""No part of a secret survives, wherever a message is shortened."""

import json
import random
import string
from functools import partial

import pytest

from rke2_acceptance.cluster.queries.results import excerpt
from rke2_acceptance.cluster.transport.errors import to_printable_line
from rke2_acceptance.common.findings.verdicts import CheckFailedError
from rke2_acceptance.common.messages.text import shorten
from rke2_acceptance.components.argocd.cli import quote_error
from rke2_acceptance.records.applylog.redaction.redact import redact
from rke2_acceptance.session.outcomes import summarize_error
from selftests.session.suite import suite

PREFIX = "Zq7X"
TEMPLATES = (
    "redis://app:{}@db.example:6379/1",
    "https://{}@git.example/repository",
    "Bearer {}",
    '{{"value": "{}", "name": "DB_PASSWORD"}}',
    "\n  auth_pass {}\n",
)
SHORTENERS = {
    "excerpt": excerpt,
    "line": to_printable_line,
    "both-ends": quote_error,
    "row": partial(shorten, limit=80),
    "summary": lambda message: summarize_error(CheckFailedError(message)),
}


def build_message(template, position):
    secret = PREFIX + "".join(random.Random(position).choices(string.ascii_letters, k=16))
    return f"{('it failed ' * position)[:position]} {template.format(secret)} and was retried"


@pytest.mark.parametrize("template", TEMPLATES)
@pytest.mark.parametrize("name", SHORTENERS)
def test_a_secret_is_removed_wherever_the_cut_falls(name, template):
    for position in range(0, 420, 5):
        assert PREFIX not in redact(SHORTENERS[name](build_message(template, position)))


def test_a_very_long_message_keeps_its_start():
    assert shorten("it failed " * 1_000_000, 12) == "it failed i…"


def describe_waiting_pod(position):
    """Return a Pending pod, and its event with a password at this position."""
    pod = {"kind": "Pod", "namespace": "default", "name": f"web-{position}"}
    waiting = {"waiting": {"reason": "ContainerCreating"}}
    content = {
        "metadata": {"creationTimestamp": "now-2h"},
        "spec": {"nodeName": "rke-platform02", "containers": [{"name": "c", "image": "x"}]},
        "status": {
            "phase": "Pending",
            "containerStatuses": [
                {"name": "c", "ready": False, "restartCount": 0, "state": waiting}
            ],
        },
    }
    event = {
        "type": "Warning",
        "reason": "FailedMount",
        "lastTimestamp": "now-1m",
        "involvedObject": pod,
        "message": build_message(TEMPLATES[0], position),
    }
    return [pod | {"merge": content}, pod | {"kind": "Event", "merge": event}]


@pytest.mark.thorough
@pytest.mark.parametrize("options", [["--format=json"], ["-l", "-vv", "--full-trace"]])
def test_no_output_of_a_run_has_the_password_of_an_event(tmp_path, options):
    objects = [item for position in range(0, 420, 10) for item in describe_waiting_pod(position)]
    scenario = tmp_path / "scenario.yaml"
    scenario.write_text(json.dumps({"name": "long events", "objects": objects}))
    output = tmp_path / "output"
    result = suite(
        *("-m", "health", "--check=pods", "--lab", f"--scenario={scenario}", *options),
        *(f"--reports={output}", f"--junitxml={output}/junit.xml"),
    )
    assert result.status == 1, result.text
    assert "redis://app:[redacted]@" in result.text
    assert PREFIX not in result.text
    files = [path for path in output.rglob("*") if path.is_file()]
    assert [path for path in files if f":{PREFIX}".encode() in path.read_bytes()] == []
