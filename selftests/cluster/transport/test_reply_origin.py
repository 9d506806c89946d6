"""Every reply to a command that a test wrote is redacted by its origin, however it was sent."""

from datetime import UTC, datetime
from unittest.mock import Mock

import pytest

from rke2_acceptance.api import CommandResult, HostCommand, InconclusiveError, Observer
from rke2_acceptance.cluster.queries.results import require_executed
from rke2_acceptance.cluster.transport import secret_commands
from rke2_acceptance.cluster.transport.remote_client import RemoteClient
from rke2_acceptance.drills.units import build_services_request
from selftests.components.world import wetopi

READ_TOKEN = "cat /var/lib/rancher/rke2/server/agent-token"


def send(request, rc=0, stdout=b"velvetorchardcandle\n", stderr=b""):
    """Return the result that the caller gets, and the one that is kept as evidence."""
    client = RemoteClient(wetopi(), Mock())
    result = CommandResult(request, rc, stdout, stderr, datetime.now(UTC), 0.0)
    client.bastion.get_host.return_value.run.return_value = result
    return client.send([request])[request], *client.pop_evidence()


@pytest.fixture
def register_reply(monkeypatch):
    monkeypatch.setattr(secret_commands, "register_reply", Mock())
    return secret_commands.register_reply


@pytest.mark.parametrize(
    "request_",
    [
        HostCommand("rke-cp01", READ_TOKEN, 5),
        HostCommand("rke-cp01", f"sudo -n /bin/sh -c '{READ_TOKEN}'", 5),
        Observer(wetopi(), None).command_on("rke-cp01", READ_TOKEN),
    ],
)
def test_a_token_that_a_test_reads_is_learned_and_not_stored(request_, register_reply):
    result, evidence = send(request_)
    assert result.text == "velvetorchardcandle\n"
    assert b"velvet" not in evidence.stdout
    register_reply.assert_any_call("velvetorchardcandle\n", is_secret=True)


def test_the_replies_to_the_suites_own_commands_are_left_to_their_parsers(register_reply):
    _, evidence = send(build_services_request(wetopi(), wetopi().nodes[0]), stdout=b"Id=a")
    assert evidence.stdout == b"Id=a"
    register_reply.assert_not_called()


def test_sudo_does_not_turn_a_files_mode_into_a_secret():
    line = "sudo -n -u etcd /bin/sh -c 'stat -c %a /var/lib/rancher/rke2/server/token'"
    assert not secret_commands.may_print_secret(line)


def test_only_the_status_of_a_probe_is_kept():
    request = HostCommand("rke-cp01", "probe", 5, is_status_only=True)
    for result in send(request, rc=3, stderr=b"velvetorchardcandle\n"):
        assert (result.rc, result.stdout, result.stderr) == (3, b"", b"")


def test_a_refusal_by_sudo_is_not_taken_for_the_status_of_a_probe():
    request = HostCommand("rke-cp01", "probe", 5, is_status_only=True)
    result, _ = send(request, rc=1, stderr=b"sudo: a password is required\n")
    with pytest.raises(InconclusiveError, match="sudo requires a password"):
        require_executed(result)
