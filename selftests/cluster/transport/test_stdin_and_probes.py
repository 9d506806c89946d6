"""Tests of a command's stdin and of TCP probes."""

import pytest

from rke2_acceptance.cluster.queries.requests import (
    ConnectionRejected,
    HostCommand,
    TcpConnected,
    TcpProbe,
)
from rke2_acceptance.records.applylog import evidence
from selftests.cluster.transport.conftest import BASTION
from selftests.cluster.transport.hosts import FORBIDDEN, refusing
from selftests.cluster.transport.kube_api import assert_no_response, assert_rejected
from selftests.cluster.transport.sockets import RawServer, silent

NODE = "10.72.0.22"
MIB = 1024 * 1024


def run_with_stdin(site, line, stdin, host=BASTION, limit=30):
    request = HostCommand(host, line, limit, stdin=stdin)
    return site.client().send([request])[request]


@pytest.mark.parametrize("host", [BASTION, "rke-cp01"])
@pytest.mark.parametrize("stdin", [b"", b"one\ntwo\x00\xff", b"x" * MIB])
def test_a_command_reads_its_stdin_to_the_end(site, host, stdin):
    result = run_with_stdin(site, "cat", stdin, host)
    assert (result.rc, result.stdout) == (0, stdin)


def test_a_command_that_ignores_stdin_still_has_a_result(site):
    result = run_with_stdin(site, "exit 3", b"x" * 4 * MIB)
    assert result.rc == 3


@pytest.mark.thorough
def test_a_command_that_blocks_stdin_times_out(site):
    assert_no_response(
        run_with_stdin(site, "hold", b"x" * 8 * MIB, limit=3),
        "did not read its input within 3 s (`hold`",
    )


def test_stdin_is_shown_nowhere(site):
    request = HostCommand(BASTION, "exit 0", 5, stdin=b"hush")
    client = site.client()
    client.send([request])
    assert "hush" not in repr(request)
    assert "hush" not in repr(evidence.build_evidence(client.pop_evidence(), 1000))


def test_stdin_is_part_of_the_cache_key(site):
    client = site.client()
    for stdin in (b"one", b"two"):
        request = HostCommand(BASTION, "cat", 5, stdin=stdin)
        result = client.send([request])[request]
        assert result.stdout == stdin


@pytest.fixture
def open_port():
    server = RawServer([silent]).start()
    yield server
    server.stop()


def probe_port(site, client=None, limit=30):
    request = TcpProbe(NODE, 2379, limit)
    return (client or site.client()).send([request])[request]


def test_an_open_port_is_recorded_as_opened(site, open_port):
    site.bastion.forwards[NODE, 2379] = open_port.port
    result = probe_port(site)
    assert isinstance(result, TcpConnected)
    (entry,) = evidence.build_evidence([result], 1000)
    assert entry | {"seconds": 0, "at": ""} == {
        "host": NODE,
        "request": "TCP 2379",
        "opened": True,
        "seconds": 0,
        "at": "",
    }


@pytest.mark.parametrize(
    "reason", ["Connection refused", "No route to host", "Connection timed out"]
)
def test_a_refusal_has_the_reason_from_the_bastion(site, reason):
    site.bastion.forwards[NODE, 2379] = refusing(reason)
    result = assert_rejected(probe_port(site))
    assert result.reason == reason
    (entry,) = evidence.build_evidence([result], 1000)
    assert (entry["refused"], entry["opened"]) == (reason, False)


def test_a_forward_that_is_forbidden_says_nothing_about_the_port(site):
    site.bastion.forwards[NODE, 2379] = FORBIDDEN
    assert_no_response(probe_port(site), f"refused the connection to {NODE} port 2379")


def test_a_dropped_connection_attempt_times_out(site):
    site.bastion.forwards[NODE, 2379] = None
    result = assert_no_response(
        probe_port(site, site.logged_in_client(BASTION), limit=0.3),
        f"did not open the connection to {NODE} port 2379 within 0.3 s",
    )
    (entry,) = evidence.build_evidence([result], 1000)
    assert entry["unanswered"] == result.reason


def test_an_unreachable_bastion_gives_no_response(site):
    site.bastion.stop()
    assert_no_response(probe_port(site), BASTION)


def test_a_probe_can_be_repeated(site, open_port):
    client = site.client()
    assert isinstance(probe_port(site, client), ConnectionRejected)
    site.bastion.forwards[NODE, 2379] = open_port.port
    assert isinstance(probe_port(site, client), ConnectionRejected)
    (result,) = client.refresh([TcpProbe(NODE, 2379, 30)]).values()
    assert isinstance(result, TcpConnected)
