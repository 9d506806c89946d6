"""Tests of a command's result: both streams, the exit code, or why there is none."""

import threading
import time
from concurrent.futures import ThreadPoolExecutor
from queue import SimpleQueue
from types import SimpleNamespace

import pytest
from hypothesis import assume, given
from hypothesis import strategies as st

from rke2_acceptance.cluster.queries.deadline import Deadline
from rke2_acceptance.cluster.queries.preamble import OUTPUT_START_MARKER
from rke2_acceptance.cluster.queries.requests import CommandResult, HostCommand, NoResponse
from rke2_acceptance.cluster.transport.errors import TransportError
from rke2_acceptance.cluster.transport.ssh import connection, runner
from rke2_acceptance.cluster.transport.ssh.channel import (
    Channel,
    CommandExecution,
    LoginNoiseFilter,
)
from rke2_acceptance.cluster.transport.ssh.connection import SshConnection
from selftests.cluster.transport.conftest import BASTION
from selftests.cluster.transport.kube_api import assert_no_response
from selftests.cluster.transport.sockets import Relay

MIB = 1024 * 1024
# This is much longer than either end's processing time, so messages sent together arrive together.
DELAY = 0.02


@pytest.mark.thorough
@pytest.mark.parametrize("host", [BASTION, "rke-cp01"])
def test_streams_and_exit_code_are_kept_apart(site, host):
    client = site.client()
    for command, *expected in (
        *((f"exit {code}", code, b"out\n", b"err\n") for code in (0, 255, 1)),
        (f"err {4 * MIB}", 0, b"", b"\xff" * 4 * MIB),
        (f"both {3 * MIB} {3 * MIB}", 0, b"\xff" * 3 * MIB, b"\xff" * 3 * MIB),
        ("out 3", 0, b"\xff\xff\xff", b""),
        ("cat", 0, b"", b""),
        ("kill KILL", 137, b"", b""),
        ("kill SEGV", 139, b"", b""),
    ):
        result = site.run_command(client, command, host)
        assert [result.rc, result.stdout, result.stderr, result.cut] == [*expected, 0], command
    assert client.bastion.connections == 1


@pytest.mark.parametrize("refusals", [0, 3])
def test_a_refused_session_is_retried(site, refusals):
    site.bastion.sessions_to_refuse = refusals
    assert isinstance(site.run_command(site.client(), "exit 0", BASTION), CommandResult)


def test_a_host_that_refuses_every_session_is_reported(site, monkeypatch):
    monkeypatch.setattr(
        "rke2_acceptance.cluster.transport.ssh.connection._SESSION_RETRY_SECONDS", 0.1
    )
    site.bastion.sessions_to_refuse = 1000
    assert_no_response(
        site.run_command(site.client(), "exit 0", BASTION),
        "refused to open an SSH session (open failed); next: see its sshd log and MaxSessions",
    )
    assert site.bastion.commands == []


@pytest.mark.thorough
def test_beyond_the_cap_bytes_are_counted_and_dropped(site):
    result = site.run_command(
        site.client(command=30, read_cap_bytes=MIB), f"out {50 * MIB}", BASTION
    )
    assert (result.rc, len(result.stdout), result.cut) == (0, MIB, 49 * MIB)


def test_the_cap_counts_both_streams_together(site):
    result = site.run_command(site.client(command=10, read_cap_bytes=1000), "both 800 800")
    assert (len(result.stdout) + len(result.stderr), result.cut) == (1000, 600)


@pytest.mark.thorough
@pytest.mark.parametrize("command", ["hang", "spin"])
def test_a_process_that_never_ends_times_out(site, command):
    client = site.logged_in_client(command=2)
    assert_no_response(
        site.run_command(client, command),
        "rke-cp01",
        f"timed out after 2 s (limits.command) (`{command}`",
    )
    request = HostCommand("rke-cp01", "exit 1", 30)
    assert isinstance(client.send([request])[request], CommandResult)
    assert client.bastion.connections == 1


@pytest.mark.thorough
def test_a_process_that_times_out_gets_sigterm(site):
    client = site.logged_in_client(command=2)
    assert isinstance(site.run_command(client, "wait-for-signal"), NoResponse)
    patient_client = site.client(command=20)
    site.run_command(patient_client, "exit 0")
    assert list(site.cp01.signals) == ["TERM"]


def test_a_session_closed_without_an_exit_code_is_an_error(site):
    client = site.client()
    assert_no_response(site.run_command(client, "vanish"), "ended without an exit code (`vanish`")
    assert isinstance(site.run_command(client, "exit 0"), CommandResult)
    assert client.bastion.connections == 1


def test_a_command_is_not_sent_again_after_a_disconnect(site):
    client = site.client(command=5)
    assert_no_response(
        site.run_command(client, "cut"),
        "rke-cp01",
        "the connection was lost after",
        "not sent again",
    )
    assert site.cp01.commands == ["cut"]
    assert isinstance(site.run_command(client, "exit 0"), CommandResult)
    assert site.cp01.commands == ["cut", "exit 0"]


def test_an_account_that_may_not_run_commands_is_reported(site):
    site.cp01.runs_commands = False
    assert_no_response(site.run_command(site.client(), "exit 0"), "may not run commands")


@pytest.mark.thorough
def test_at_most_eight_commands_at_once_over_all_hosts(site):
    client = site.client(command=10)
    requests = [
        HostCommand(host, f"out {n}", 10)
        for n in range(1, 25)
        for host in (BASTION, "rke-cp01", "rke-cp02")
    ]
    results = client.send(requests)
    assert [result.reason for result in results.values() if isinstance(result, NoResponse)] == []
    assert site.bastion.gauge.peak <= 8
    assert client.bastion.connections == 1
    assert len(site.bastion.commands + site.cp01.commands + site.cp02.commands) == len(requests)


@pytest.mark.parametrize(
    "meanwhile",
    [lambda session: None, Channel.close, lambda session: session.connection.close()],
    ids=["nothing", "the session ends", "the connection ends"],
)
def test_a_command_opens_its_session_while_it_waits_for_its_turn(site, monkeypatch, meanwhile):
    client = site.logged_in_client(parallel_commands=1, reconnect_backoff=0.01)
    sessions = SimpleQueue()
    open_session = SshConnection.open_session

    def open_and_report(self, deadline):
        sessions.put(session := open_session(self, deadline))
        return session

    monkeypatch.setattr(SshConnection, "open_session", open_and_report)
    with ThreadPoolExecutor() as pool:
        with client.bastion.acquire_command_slot(Deadline(60), client.bastion.interruptions):
            result = pool.submit(client.send_uncached, HostCommand("rke-cp01", "exit 7", 60))
            meanwhile(sessions.get(timeout=60))
            assert "exit 7" not in site.cp01.commands
        assert result.result().rc == 7
    assert site.cp01.commands.count("exit 7") == 1


def test_a_refused_command_asks_again_only_when_another_has_ended(site, monkeypatch):
    """This is a host with `MaxSessions 1`, whose first command outlasts the retries."""
    client = site.logged_in_client()
    monkeypatch.setattr(connection, "_SESSION_RETRY_SECONDS", 0.0)
    has_started, is_waiting = threading.Event(), threading.Event()
    site.cp01.behaviours = {"first": has_started.set}
    host = client.bastion.get_host("rke-cp01")
    wait = host._session_ended.wait
    monkeypatch.setattr(host._session_ended, "wait", lambda: is_waiting.set() or wait())
    with ThreadPoolExecutor() as pool:
        pool.submit(client.send_uncached, HostCommand("rke-cp01", "first", 60))
        assert has_started.wait(60)
        site.cp01.sessions_to_refuse = 5
        result = pool.submit(client.send_uncached, HostCommand("rke-cp01", "exit 7", 60))
        assert is_waiting.wait(60)
        assert site.cp01.sessions_to_refuse == 4
        site.cp01.sessions_to_refuse = 0
        host.get_connection(Deadline(60)).close_sessions()
    assert result.result().rc == 7


def test_a_refusal_does_not_count_if_a_session_came_and_went_meanwhile(site, monkeypatch):
    client = site.logged_in_client()
    monkeypatch.setattr(connection, "_SESSION_RETRY_SECONDS", 0.0)
    open_session = SshConnection.open_session

    def be_overtaken(self, deadline):
        monkeypatch.setattr(SshConnection, "open_session", open_session)
        assert client.send_uncached(HostCommand("rke-cp01", "exit 0", 60)).rc == 0
        site.cp01.sessions_to_refuse = 1
        return open_session(self, deadline)

    monkeypatch.setattr(SshConnection, "open_session", be_overtaken)
    result = client.send_uncached(HostCommand("rke-cp01", "exit 7", 60))
    assert (result.rc, site.cp01.sessions_to_refuse) == (7, 0)


def test_waiting_for_a_session_is_not_counted_against_a_command(site, monkeypatch):
    client = site.logged_in_client()
    now = [0.0]
    monkeypatch.setattr(runner, "Deadline", lambda timeout: Deadline(timeout, lambda: now[-1]))
    open_session = SshConnection.open_session

    def open_slowly(self, deadline):
        session = open_session(self, deadline)
        now.append(100.0)
        return session

    monkeypatch.setattr(SshConnection, "open_session", open_slowly)
    assert client.send_uncached(HostCommand("rke-cp01", "exit 7", 60)).rc == 7


def test_a_cancelled_command_opens_no_session(site):
    client = site.logged_in_client()
    queued_at = client.bastion.interruptions
    client.bastion.interrupt()
    site.cp01.sessions_to_refuse = 1
    with pytest.raises(TransportError, match="interrupted"):
        client.bastion.get_host("rke-cp01").run(HostCommand("rke-cp01", "exit 7", 60), queued_at)
    assert site.cp01.sessions_to_refuse == 1


@pytest.mark.thorough
def test_waiting_for_a_turn_is_not_counted_against_a_command(site):
    client = site.logged_in_client(parallel_commands=1)
    site.cp01.answers = {f"n{n}": (0, b"", b"") for n in range(5)}
    requests = [HostCommand("rke-cp01", "hang", 2)]
    requests += [HostCommand("rke-cp01", f"n{n}", 2) for n in range(5)]
    results = client.send(requests)
    assert [type(result) for result in results.values()] == [NoResponse, *[CommandResult] * 5]


@pytest.mark.thorough
@pytest.mark.parametrize("host", [BASTION, "rke-cp01"])
def test_a_command_takes_two_round_trips(site, host):
    relay = site.behind_relay(Relay(site.bastion.port, delay=DELAY))
    client = site.client(connect=10, command=10)
    site.run_command(client, "exit 0", host)
    relay.settle()
    before = relay.turns
    assert isinstance(site.run_command(client, "exit 1", host), CommandResult)
    # The third turn closes the session, and the client does not wait for its reply.
    assert relay.turns - before <= 3


def test_a_traceback_shows_nothing_of_what_was_received():
    assert "hush" not in repr(CommandExecution(None, None, None, 9, _stdout=bytearray(b"hush")))


@pytest.mark.thorough
@given(st.binary(), st.binary(), st.integers(1, 30))
def test_login_noise_is_separated_from_any_output(login_text, output, size):
    assume(OUTPUT_START_MARKER not in login_text)
    stream, noise = (
        login_text + OUTPUT_START_MARKER + output + OUTPUT_START_MARKER,
        LoginNoiseFilter(),
    )
    pieces = [noise.strip_noise(stream[at : at + size]) for at in range(0, len(stream), size)]
    assert (noise.text, b"".join(pieces)) == (login_text, output + OUTPUT_START_MARKER)


def test_waiting_for_the_login_does_not_use_up_the_timeout_of_a_command(site, monkeypatch):
    client = site.client()
    host = client.bastion.get_host("rke-cp01")
    get_connection = host.get_connection

    def log_in_slowly(deadline):
        connection = get_connection(deadline)
        later = SimpleNamespace(monotonic=lambda: time.monotonic() + deadline.timeout)
        monkeypatch.setattr("rke2_acceptance.cluster.queries.deadline.time", later)
        return connection

    monkeypatch.setattr(host, "get_connection", log_in_slowly)
    assert site.run_command(client, "exit 0").rc == 0
