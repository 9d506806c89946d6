"""A pytest plugin that lets the commands of a roll run without a lab.

The admin host is a directory with a real shell, so the roll's state and the lock are real. Each
step has the gates `first` and `second`. `$FAKE_CLUSTER` holds these settings as JSON:

- `root`: the directory of the hosts.
- `identity`: a digit that identifies the cluster, or null if no server answers.
- `first`: what the first gate does, as Python code.
"""

import json
import os
import signal
import time
from datetime import UTC, datetime
from pathlib import Path
from unittest.mock import MagicMock

import pytest

from rke2_acceptance.cluster.queries.findings import Finding
from rke2_acceptance.cluster.queries.requests import CommandResult, HostCommand, NoResponse
from rke2_acceptance.cluster.transport.remote_client import RemoteClient
from rke2_acceptance.session import shared_client
from rke2_acceptance.session.rolls.procedure import ROLL
from selftests.procedures.rolls.test_store import LocalHosts

SETTINGS = json.loads(os.environ["FAKE_CLUSTER"])
ROOT = Path(SETTINGS["root"])
_REAL_GATES = {"before.checks", "next.checks"}


class FakeClient(RemoteClient):
    """Answers for the admin host and the cluster's identity. Everything else is unreachable."""

    def __init__(self, cluster, _live):
        super().__init__(cluster, MagicMock())
        self.hosts, self.lost_responses = LocalHosts(ROOT), 0

    def prefetch(self, requests):
        """Bundle nothing."""

    def _send_one(self, request, interruptions):
        now, digit = datetime.now(UTC), SETTINGS["identity"]
        text = getattr(request, "command", "")
        if isinstance(request, HostCommand) and request.host == self.cluster.admin_host:
            self.hosts.loses_response = self.lost_responses > 0
            self.lost_responses -= 1
            return self.hosts.run(request)
        if digit and "server-ca.crt" in text:
            return CommandResult(request, 0, b"-----BEGIN CERTIFICATE-----", b"", now, 0)
        if digit and "get namespace kube-system" in text:
            uid = "-".join(digit * length for length in (8, 4, 4, 4, 12))
            namespace = {"kind": "Namespace", "metadata": {"name": "kube-system", "uid": uid}}
            return CommandResult(request, 0, json.dumps(namespace).encode(), b"", now, 0)
        return NoResponse(request, "it is unreachable", now, 0)


def fail(roll, *objects):
    """Make the gate find a problem with each object."""

    def check(_roll):
        yield None
        return tuple(Finding("it is broken", where=name) for name in objects or ["something"])

    roll.require(check)


def interrupt():
    os.kill(os.getpid(), signal.SIGTERM)


def meet(count):
    """Wait until that many runs have reached this gate."""
    (ROOT / f"arrived-{os.getpid()}").touch()
    while len(list(ROOT.glob("arrived-*"))) < count:
        time.sleep(0.01)


@pytest.hookimpl(tryfirst=True)
def pytest_collection_finish():
    for step in ROLL.steps:
        step._gates = {name: gate for name, gate in step._gates.items() if name in _REAL_GATES}

        @step.gate("first", stop="Repair it.", acceptable=True)
        def test_first(roll, run):
            """The first claim holds."""
            # If SIGINT ends the `exec` of a string, Python dies of that signal when it exits.
            exec(compile(SETTINGS["first"], "<first>", "exec"))

        @step.gate("second", stop="Repair that.", last=True)
        def test_second(roll):
            """The second claim holds."""
            roll.facts["baseline"] = dict(roll.baseline)


def pytest_configure():
    shared_client.create_client = FakeClient
