"""What comes back of a command: both streams, the exit code, or the reason for silence."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rke2_acceptance.inventory.preamble import OUTPUT_START_MARKER
from rke2_acceptance.queries.requests import CommandResult, HostCommand, NoResponse
from rke2_acceptance.transport.ssh.channel import LoginNoiseFilter
from rke2_acceptance.transport.ssh.execution import CommandExecution
from selftests.transport.conftest import BASTION
from selftests.transport.sockets import Relay
from selftests.transport.stand import unanswered

MIB = 1024 * 1024
# Long against what both ends need to think, so that what they say in one go arrives in one go.
DELAY = 0.02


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
        answer = site.ask(client, command, host)
        assert [answer.rc, answer.stdout, answer.stderr, answer.cut] == [*expected, 0], command
    assert client.bastion.connections == 1


@pytest.mark.parametrize("refusals", [0, 3])
def test_a_session_that_is_still_being_cleared_away_is_waited_for(site, refusals):
    site.bastion.crowded = refusals
    assert isinstance(site.ask(site.client(), "exit 0", BASTION), CommandResult)


def test_a_host_that_opens_no_session_at_all_says_so(site, monkeypatch):
    monkeypatch.setattr("rke2_acceptance.transport.ssh.connection._SESSION_RETRY_SECONDS", 0.1)
    site.bastion.crowded = 1000
    unanswered(
        site.ask(site.client(), "exit 0", BASTION),
        "opens no session (open failed); next: see its sshd log and MaxSessions",
    )
    assert site.bastion.commands == []


def test_beyond_the_cap_bytes_are_counted_and_dropped(site):
    answer = site.ask(site.client(command=30, read_cap_bytes=MIB), f"out {50 * MIB}", BASTION)
    assert (answer.rc, len(answer.stdout), answer.cut) == (0, MIB, 49 * MIB)


def test_the_cap_counts_both_streams_together(site):
    answer = site.ask(site.client(command=10, read_cap_bytes=1000), "both 800 800")
    assert (len(answer.stdout) + len(answer.stderr), answer.cut) == (1000, 600)


@pytest.mark.parametrize("command", ["hang", "spin"])
def test_a_process_that_never_ends_is_silence_within_its_limit(site, command):
    client = site.client(command=2)
    answer = unanswered(
        site.ask(client, command),
        "rke-cp01",
        f"did not end within 2 s (limits.command) (`{command}`",
    )
    assert answer.seconds < 5
    assert isinstance(site.ask(client, "exit 0"), CommandResult)
    assert client.bastion.connections == 1


def test_a_process_that_never_ends_is_asked_to_end(site):
    assert isinstance(site.ask(site.client(command=2), "wait-for-signal"), NoResponse)
    deadline_free = site.client(command=20)
    site.ask(deadline_free, "exit 0")
    assert list(site.cp01.signals) == ["TERM"]


def test_a_session_closed_without_an_exit_code_is_silence(site):
    client = site.client()
    unanswered(site.ask(client, "vanish"), "ended without an exit code (`vanish`")
    assert isinstance(site.ask(client, "exit 0"), CommandResult)
    assert client.bastion.connections == 1


def test_a_link_cut_in_mid_command_is_silence_and_the_command_is_not_sent_again(site):
    client = site.client(command=5)
    unanswered(
        site.ask(client, "cut"), "rke-cp01", "the connection was lost after", "not sent again"
    )
    assert site.cp01.commands == ["cut"]
    assert isinstance(site.ask(client, "exit 0"), CommandResult)
    assert site.cp01.commands == ["cut", "exit 0"]


def test_an_account_without_commands_is_silence(site):
    site.cp01.runs_commands = False
    unanswered(site.ask(site.client(), "exit 0"), "may not run commands")


def test_at_most_eight_commands_at_once_over_all_hosts(site):
    client = site.client(command=10)
    requests = [
        HostCommand(host, f"out {n}", 10)
        for n in range(1, 25)
        for host in (BASTION, "rke-cp01", "rke-cp02")
    ]
    answers = client.send(requests)
    assert [a.reason for a in answers.values() if isinstance(a, NoResponse)] == []
    assert site.bastion.gauge.most <= 8
    assert client.bastion.connections == 1
    assert len(site.bastion.commands + site.cp01.commands + site.cp02.commands) == len(requests)


def test_waiting_for_a_turn_is_not_counted_against_a_command(site):
    client = site.client(parallel_commands=1)
    site.cp01.answers = {f"n{n}": (0, b"", b"") for n in range(5)}
    requests = [HostCommand("rke-cp01", "hang", 0.4)]
    requests += [HostCommand("rke-cp01", f"n{n}", 0.4) for n in range(5)]
    answers = client.send(requests)
    assert [type(answer) for answer in answers.values()] == [NoResponse, *[CommandResult] * 5]


@pytest.mark.parametrize("host", [BASTION, "rke-cp01"])
def test_a_command_takes_two_round_trips(site, host):
    relay = site.behind_relay(Relay(site.bastion.port, delay=DELAY))
    client = site.client(connect=10, command=10)
    site.ask(client, "exit 0", host)
    relay.settle()
    before = relay.turns
    assert isinstance(site.ask(client, "exit 1", host), CommandResult)
    # The last word, the close of the session, is said and not waited for.
    assert relay.turns - before <= 3


def test_a_traceback_shows_nothing_of_what_was_received():
    assert "hush" not in repr(CommandExecution(None, None, None, 9, _stdout=bytearray(b"hush")))


@given(st.binary(), st.binary(), st.integers(1, 30))
def test_any_noise_and_any_answer(said, answer, size):
    stream, noise = said + OUTPUT_START_MARKER + answer + OUTPUT_START_MARKER, LoginNoiseFilter()
    pieces = [noise.strip_noise(stream[at : at + size]) for at in range(0, len(stream), size)]
    assert (noise.text, b"".join(pieces)) == (said, answer + OUTPUT_START_MARKER)
