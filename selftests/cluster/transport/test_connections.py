"""Tests that connecting and reconnecting are rate-limited and end within their timeouts."""

import errno
import re
import time
from unittest.mock import Mock, patch

import pytest
from paramiko import SSHException
from paramiko.common import cMSG_IGNORE

from rke2_acceptance.cluster.queries.finding_codes import FindingCode
from rke2_acceptance.cluster.queries.requests import CommandResult, HostCommand, NoResponse
from rke2_acceptance.cluster.transport.ssh import connector
from rke2_acceptance.cluster.transport.ssh.channel import build_ssh_message
from selftests.cluster.transport.conftest import BASTION
from selftests.cluster.transport.hosts import FORBIDDEN, refusing
from selftests.cluster.transport.kube_api import assert_no_response
from selftests.cluster.transport.sockets import (
    RawServer,
    Relay,
    hanging_up_after,
    reset,
    saying,
    silent,
)

ALL = (BASTION, "rke-cp01", "rke-cp02")
HANDSHAKE_FAILURES = {
    "reset": reset,
    "closed": hanging_up_after(b""),
    "closed with a message": hanging_up_after(b"Exceeded MaxStartups\r\n"),
    "silent": silent,
    "banner, then silent": saying(b"SSH-2.0-OpenSSH_9.2\r\n"),
    "banner, then closed": hanging_up_after(b"SSH-2.0-OpenSSH_9.2\r\n"),
    "not SSH": hanging_up_after(b"HTTP/1.1 400 Bad Request\r\n\r\n"),
}


@pytest.fixture(params=HANDSHAKE_FAILURES.values(), ids=HANDSHAKE_FAILURES.keys())
def handshake_failure(request):
    return request.param


@pytest.mark.thorough
def test_a_failed_bastion_handshake_is_retried_after_a_backoff(site, handshake_failure):
    relay = site.behind_relay(Relay(site.bastion.port, greetings=[handshake_failure]))
    # The command's timeout covers the full timeouts of both connection attempts.
    client = site.client(connect=4, command=30)
    results = client.send([HostCommand(host, "exit 0", 30) for host in ALL])
    assert {type(result) for result in results.values()} == {CommandResult}
    assert relay.accepted == 2
    assert any(
        "waiting 0.1 s to connect to wetopi-ops01 again" in text for text in site.progress_messages
    )


def test_two_failed_handshakes_fail_the_rest_of_the_batch(site, handshake_failure):
    raw = site.replaced_by(RawServer([handshake_failure]))
    client = site.client(connect=0.3, command=5)
    first = client.send([HostCommand(host, f"exit {n}", 5) for host in ALL for n in range(5)])
    later = client.send([HostCommand(host, "exit 9", 5) for host in ALL])
    for result in [*first.values(), *later.values()]:
        assert isinstance(result, NoResponse)
        assert (
            f"{BASTION} is unreachable over SSH (127.0.0.1 port {site.bastion_port}, "
            in result.reason
        )
    assert raw.accepted == 2


def test_a_host_that_resets_the_connection_at_once_is_not_taken_to_be_down(site, monkeypatch):
    error = ConnectionResetError(errno.ECONNRESET, "Connection reset by peer")
    monkeypatch.setattr("socket.create_connection", Mock(side_effect=error))
    (result,) = site.client().send([HostCommand(BASTION, "exit 0", 30)]).values()
    assert "Connection reset by peer" in result.reason
    assert result.reason.shows != FindingCode.NO_CONNECTION


@pytest.mark.thorough
@pytest.mark.parametrize(("failure", "backoff"), [("silent", 0.1), ("closed", 0.1), ("closed", 60)])
def test_a_host_whose_sshd_is_broken_is_not_taken_to_be_down(site, failure, backoff):
    site.replaced_by(RawServer([HANDSHAKE_FAILURES[failure]]))
    client = site.client(connect=60, reconnect_backoff=backoff)
    (result,) = client.send([HostCommand(BASTION, "exit 0", 3)]).values()
    assert result.reason.code == FindingCode.SSH_UNREACHABLE
    assert result.reason.shows != FindingCode.NO_CONNECTION


@pytest.mark.thorough
def test_the_next_batch_may_try_again_but_not_sooner_than_the_back_off(site, monkeypatch):
    # The clock stands still, so no part of a backoff has passed when the next attempt is due.
    monkeypatch.setattr(connector, "time", Mock(monotonic=lambda: 1000.0))
    raw = site.replaced_by(RawServer([reset]))
    client = site.client(reconnect_backoff=0.2)
    site.run_command(client, "exit 0")
    client.clear_cache()
    site.run_command(client, "exit 0")
    client.refresh([HostCommand("rke-cp01", "exit 0", 30)])
    assert raw.accepted == 4
    pauses = re.findall(r"waiting (\S+) s to connect", "\n".join(site.progress_messages))
    # A host that stays down, as in a reboot, is tried half as often.
    assert pauses == ["0.2", "0.2", "0.4"]


def test_a_closed_port_is_reported(site):
    site.bastion.stop()
    assert_no_response(site.run_command(site.client(), "exit 0"), ", Connection refused)")


@pytest.mark.parametrize("greeting", [silent, saying(b"SSH-2.0-OpenSSH_9.2\r\n")])
def test_a_silent_bastion_times_out_with_the_command(site, greeting):
    site.replaced_by(RawServer([greeting]))
    # The timeout for connecting is out of reach, so only the command's can end the attempt.
    client = site.client(connect=3600, command=0.4)
    assert_no_response(site.run_command(client, "exit 0"), "timed out after 0.4 s")


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("forward", "message"),
    [
        (
            refusing("No route to host"),
            "No route to host",
        ),
        (
            FORBIDDEN,
            "refused the connection to 10.72.0.21 port 22 (open failed)",
        ),
        (None, "rke-cp01 is unreachable over SSH (10.72.0.21, timed out after 3 s)"),
    ],
)
def test_an_unreachable_node_does_not_affect_the_others(site, forward, message):
    site.bastion.forwards["10.72.0.21", 22] = forward
    client = site.client(connect=3, command=20)
    results = client.send([HostCommand(host, "exit 0", 20) for host in ALL])
    assert [type(result) for result in results.values()] == [
        CommandResult,
        NoResponse,
        CommandResult,
    ]
    assert_no_response(results[HostCommand("rke-cp01", "exit 0", 20)], message)
    assert client.bastion.connections == 1


@pytest.mark.thorough
@pytest.mark.parametrize("greeting", [silent, saying(b"SSH-2.0-OpenSSH_9.2\r\n"), reset])
def test_a_silent_node_does_not_delay_the_others(site, greeting):
    raw = RawServer([greeting]).start()
    site.bastion.forwards["10.72.0.21", 22] = raw.port
    client = site.client(connect=3, command=20)
    requests = [HostCommand("rke-cp01", f"exit {n}", 20) for n in range(10)]
    requests += [HostCommand("rke-cp02", f"exit {n}", 20) for n in range(10)]
    results = list(client.send(requests).values())
    assert {type(result) for result in results[:10]} == {NoResponse}
    assert {type(result) for result in results[10:]} == {CommandResult}
    assert raw.accepted == 1
    raw.stop()


@pytest.mark.thorough
def test_a_bastion_that_freezes_when_a_session_is_opened(site):
    relay = site.behind_relay(Relay(site.bastion.port))
    client = site.logged_in_client(command=0.4)
    relay.freeze()
    assert_no_response(
        site.run_command(client, "exit 1", BASTION),
        f"{BASTION} ",
        "did not open a session within 0.4 s",
    )


@pytest.mark.thorough
def test_a_bastion_that_freezes_in_mid_command(site):
    relay = site.behind_relay(Relay(site.bastion.port))
    client = site.logged_in_client(BASTION)
    request = HostCommand(BASTION, "freeze", 2)
    site.bastion.behaviours["freeze"] = relay.frozen.set
    assert_no_response(client.send([request])[request], "timed out after 2 s (`freeze`")


@pytest.mark.thorough
def test_a_peer_that_dies_while_idle_is_detected(site):
    relay = site.behind_relay(Relay(site.bastion.port))
    client = site.client(connect=3)
    site.run_command(client, "exit 0", BASTION)
    connection = client.bastion.get_host(BASTION).connector.current_connection
    relay.freeze()
    connection.join(60)
    assert not connection.is_active()
    assert "no keepalive reply for 3 s" in connection.close_reason
    relay.thaw()
    assert isinstance(site.run_command(client, "exit 1", BASTION), CommandResult)
    assert client.bastion.connections == 2


@pytest.mark.thorough
def test_an_idle_node_that_dies_behind_a_live_bastion_is_detected(site):
    relay = Relay(site.cp01.port).start()
    site.bastion.forwards["10.72.0.21", 22] = relay.port
    client = site.logged_in_client(connect=3)
    connection = client.bastion.get_host("rke-cp01").connector.current_connection
    relay.freeze()
    connection.join(60)
    relay.stop()
    assert "no keepalive reply for 3 s" in connection.close_reason


@pytest.mark.thorough
def test_a_bastion_is_not_given_up_before_it_was_sent_a_keepalive(site):
    client = site.logged_in_client(BASTION, connect=3)
    connection = client.bastion.get_host(BASTION).connector.current_connection
    started = time.monotonic()
    # Like the traffic to a dead node, these messages get no reply.
    for _ in range(35):
        connection.send(build_ssh_message(cMSG_IGNORE, ""))
        time.sleep(0.1)
    connection.close_if_unresponsive(started)
    connection.join(2)
    assert connection.is_active(), connection.close_reason


def test_a_key_exchange_suspends_keepalives_but_not_their_timeout(site):
    client = site.logged_in_client(BASTION, connect=3600)
    connection = client.bastion.get_host(BASTION).connector.current_connection
    connection.send_keepalive = Mock()
    with patch.object(connection.clear_to_send, "is_set", return_value=False):
        connection._on_keepalive_due()
        connection.send_keepalive.assert_not_called()
        connection.keepalive_timeout = 0
        with pytest.raises(SSHException, match="no keepalive reply"):
            connection._on_keepalive_due()


@pytest.mark.parametrize("closed_host", [BASTION, "rke-cp01"])
def test_a_closed_connection_wakes_its_reader_before_the_next_keepalive(site, closed_host):
    client = site.logged_in_client(connect=3600)
    connection = client.bastion.get_host("rke-cp01").connector.current_connection
    client.bastion.get_host(closed_host).connector.current_connection.close()
    connection.join(60)
    assert not connection.is_alive()


@pytest.mark.thorough
def test_an_idle_connection_stays_open(site):
    client = site.client(connect=3, command=20)
    result = site.run_command(client, "sleep 7", "rke-cp01")
    assert isinstance(result, CommandResult)
    assert client.bastion.connections == 1


def test_a_lost_bastion_fails_the_running_command_and_reconnects(site):
    relay = site.behind_relay(Relay(site.bastion.port))
    client = site.client(command=5)
    site.run_command(client, "exit 0")
    site.cp01.behaviours["break"] = relay.cut_soon
    assert_no_response(
        site.run_command(client, "break"), "the connection was lost after", "not sent again"
    )
    assert isinstance(site.run_command(client, "exit 1"), CommandResult)
    assert site.cp01.commands == ["exit 0", "break", "exit 1"]
    assert client.bastion.connections == 2


def test_a_flapping_connection_reconnects_once_per_batch(site):
    relay = site.behind_relay(Relay(site.bastion.port))
    client = site.client(command=5)
    reasons = []
    for n in range(5):
        site.bastion.behaviours[f"break {n}"] = relay.cut_soon
        result = assert_no_response(site.run_command(client, f"break {n}", BASTION))
        reasons.append(result.reason)
    assert client.bastion.connections == 2
    assert all("already reconnected once" in reason for reason in reasons[2:])
    client.clear_cache()
    assert isinstance(site.run_command(client, "exit 0", BASTION), CommandResult)


def test_a_connection_lost_between_requests_reconnects_silently(site):
    client = site.client(command=5)
    site.run_command(client, "exit 0")
    site.cp01.drop_connections()
    assert isinstance(site.run_command(client, "exit 1"), CommandResult)
    assert site.cp01.commands == ["exit 0", "exit 1"]
    assert client.bastion.connections == 1


def test_requests_after_close_report_the_closed_connection(site):
    client = site.client()
    site.run_command(client, "exit 0")
    client.close()
    assert_no_response(site.run_command(client, "exit 1"), "closed by this run")
