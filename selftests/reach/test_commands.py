"""What comes back of a command: both streams, the exit code, or the reason for silence."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rke2_acceptance.asking.requests import HostCommand, Output, Silence
from rke2_acceptance.inventory.preamble import MARKER
from rke2_acceptance.reach.ssh.channel import LoginNoise
from rke2_acceptance.reach.ssh.execution import Execution
from selftests.reach.conftest import BASTION
from selftests.reach.sockets import Relay
from selftests.reach.stand import unanswered

MIB = 1024 * 1024
# Long against what both ends need to think, so that what they say in one go arrives in one go.
DELAY = 0.02


@pytest.mark.parametrize("host", [BASTION, "rke-cp01"])
def test_streams_and_exit_code_are_kept_apart(site, host):
    asker = site.asker()
    for command, *expected in (
        *((f"exit {code}", code, b"out\n", b"err\n") for code in (0, 255, 1)),
        (f"err {4 * MIB}", 0, b"", b"\xff" * 4 * MIB),
        (f"both {3 * MIB} {3 * MIB}", 0, b"\xff" * 3 * MIB, b"\xff" * 3 * MIB),
        ("out 3", 0, b"\xff\xff\xff", b""),
        ("cat", 0, b"", b""),
        ("kill KILL", 137, b"", b""),
        ("kill SEGV", 139, b"", b""),
    ):
        answer = site.ask(asker, command, host)
        assert [answer.rc, answer.stdout, answer.stderr, answer.cut] == [*expected, 0], command
    assert asker.bastion.connections == 1


@pytest.mark.parametrize("refusals", [0, 3])
def test_a_session_that_is_still_being_cleared_away_is_waited_for(site, refusals):
    site.bastion.crowded = refusals
    assert isinstance(site.ask(site.asker(), "exit 0", BASTION), Output)


def test_a_host_that_opens_no_session_at_all_says_so(site, monkeypatch):
    monkeypatch.setattr("rke2_acceptance.reach.ssh.connection._CROWDED", 0.1)
    site.bastion.crowded = 1000
    unanswered(
        site.ask(site.asker(), "exit 0", BASTION),
        "opens no session (open failed); next: see its sshd log and MaxSessions",
    )
    assert site.bastion.commands == []


def test_beyond_the_cap_bytes_are_counted_and_dropped(site):
    answer = site.ask(site.asker(command=30, read_cap_bytes=MIB), f"out {50 * MIB}", BASTION)
    assert (answer.rc, len(answer.stdout), answer.cut) == (0, MIB, 49 * MIB)


def test_the_cap_counts_both_streams_together(site):
    answer = site.ask(site.asker(command=10, read_cap_bytes=1000), "both 800 800")
    assert (len(answer.stdout) + len(answer.stderr), answer.cut) == (1000, 600)


@pytest.mark.parametrize("command", ["hang", "spin"])
def test_a_process_that_never_ends_is_silence_within_its_limit(site, command):
    asker = site.asker(command=2)
    answer = unanswered(
        site.ask(asker, command),
        "rke-cp01",
        f"did not end within 2 s (limits.command) (`{command}`",
    )
    assert answer.seconds < 5
    assert isinstance(site.ask(asker, "exit 0"), Output)
    assert asker.bastion.connections == 1


def test_a_process_that_never_ends_is_asked_to_end(site):
    assert isinstance(site.ask(site.asker(command=2), "wait-for-signal"), Silence)
    deadline_free = site.asker(command=20)
    site.ask(deadline_free, "exit 0")
    assert list(site.cp01.signals) == ["TERM"]


def test_a_session_closed_without_an_exit_code_is_silence(site):
    asker = site.asker()
    unanswered(site.ask(asker, "vanish"), "ended without an exit code (`vanish`")
    assert isinstance(site.ask(asker, "exit 0"), Output)
    assert asker.bastion.connections == 1


def test_a_link_cut_in_mid_command_is_silence_and_the_command_is_not_sent_again(site):
    asker = site.asker(command=5)
    unanswered(
        site.ask(asker, "cut"), "rke-cp01", "the connection was lost after", "not sent again"
    )
    assert site.cp01.commands == ["cut"]
    assert isinstance(site.ask(asker, "exit 0"), Output)
    assert site.cp01.commands == ["cut", "exit 0"]


def test_an_account_without_commands_is_silence(site):
    site.cp01.runs_commands = False
    unanswered(site.ask(site.asker(), "exit 0"), "may not run commands")


def test_at_most_eight_commands_at_once_over_all_hosts(site):
    asker = site.asker(command=10)
    requests = [
        HostCommand(host, f"out {n}", 10)
        for n in range(1, 25)
        for host in (BASTION, "rke-cp01", "rke-cp02")
    ]
    answers = asker.ask(requests)
    assert [a.reason for a in answers.values() if isinstance(a, Silence)] == []
    assert site.bastion.gauge.most <= 8
    assert asker.bastion.connections == 1
    assert len(site.bastion.commands + site.cp01.commands + site.cp02.commands) == len(requests)


def test_waiting_for_a_turn_is_not_counted_against_a_command(site):
    asker = site.asker(parallel_commands=1)
    site.cp01.answers = {f"n{n}": (0, b"", b"") for n in range(5)}
    requests = [HostCommand("rke-cp01", "hang", 0.4)]
    requests += [HostCommand("rke-cp01", f"n{n}", 0.4) for n in range(5)]
    answers = asker.ask(requests)
    assert [type(answer) for answer in answers.values()] == [Silence, *[Output] * 5]


@pytest.mark.parametrize("host", [BASTION, "rke-cp01"])
def test_a_command_takes_two_round_trips(site, host):
    relay = site.behind_relay(Relay(site.bastion.port, delay=DELAY))
    asker = site.asker(connect=10, command=10)
    site.ask(asker, "exit 0", host)
    relay.settle()
    before = relay.turns
    assert isinstance(site.ask(asker, "exit 1", host), Output)
    # The last word, the close of the session, is said and not waited for.
    assert relay.turns - before <= 3


def test_a_traceback_shows_nothing_of_what_was_received():
    assert "hush" not in repr(Execution(None, None, None, 9, _out=bytearray(b"hush")))


@given(st.binary(), st.binary(), st.integers(1, 30))
def test_any_noise_and_any_answer(said, answer, size):
    stream, noise = said + MARKER + answer + MARKER, LoginNoise()
    pieces = [noise.without(stream[at : at + size]) for at in range(0, len(stream), size)]
    assert (noise.text, b"".join(pieces)) == (said, answer + MARKER)
