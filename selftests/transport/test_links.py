"""Connecting, losing and renewing: never a storm, never an exit code, always within the limit."""

import time
from itertools import pairwise

import pytest

from rke2_acceptance.queries.requests import CommandResult, HostCommand, NoResponse
from selftests.transport.conftest import BASTION
from selftests.transport.hosts import FORBIDDEN, refusing
from selftests.transport.sockets import RawServer, Relay, hanging_up_after, reset, saying, silent
from selftests.transport.stand import unanswered

ALL = (BASTION, "rke-cp01", "rke-cp02")
AT_THE_DOOR = {
    "reset": reset,
    "closed": hanging_up_after(b""),
    "closed with a word": hanging_up_after(b"Exceeded MaxStartups\r\n"),
    "silent": silent,
    "banner, then silent": saying(b"SSH-2.0-OpenSSH_9.2\r\n"),
    "banner, then closed": hanging_up_after(b"SSH-2.0-OpenSSH_9.2\r\n"),
    "not SSH": hanging_up_after(b"HTTP/1.1 400 Bad Request\r\n\r\n"),
}


def connect(client, host):
    """Log in there without a hurry, before what is asked with a short limit."""
    request = HostCommand(host, "exit 0", 20)
    assert isinstance(client.send([request])[request], CommandResult)


@pytest.fixture(params=AT_THE_DOOR.values(), ids=AT_THE_DOOR.keys())
def rude(request):
    return request.param


def test_one_rebuff_at_the_bastion_s_door_is_answered_by_waiting_and_one_more_try(site, rude):
    relay = site.behind_relay(Relay(site.bastion.port, greetings=[rude]))
    # The command's limit has room for both connections, each with the whole of its own.
    client = site.client(connect=4, command=30)
    answers = client.send([HostCommand(host, "exit 0", 30) for host in ALL])
    assert {type(answer) for answer in answers.values()} == {CommandResult}
    assert relay.accepted == 2
    assert any("waiting 0.1 s to connect to wetopi-ops01 again" in text for text in site.said)


def test_two_rebuffs_are_silence_for_the_rest_of_the_batch(site, rude):
    raw = site.replaced_by(RawServer([rude]))
    client = site.client(connect=0.3, command=5)
    first = client.send([HostCommand(host, f"exit {n}", 5) for host in ALL for n in range(5)])
    later = client.send([HostCommand(host, "exit 9", 5) for host in ALL])
    for answer in [*first.values(), *later.values()]:
        assert isinstance(answer, NoResponse)
        assert f"{BASTION} does not answer on SSH (127.0.0.1 port {site.door}, " in answer.reason
    assert raw.accepted == 2
    assert max(answer.seconds for answer in later.values()) < 0.3


def test_the_next_batch_may_try_again_but_not_sooner_than_the_back_off(site):
    times = []

    async def note(reader, writer):
        times.append(time.monotonic())
        await reset(reader, writer)

    site.replaced_by(RawServer([note]))
    client = site.client(command=5, reconnect_backoff=0.2)
    site.ask(client, "exit 0")
    client.clear_cache()
    site.ask(client, "exit 0")
    client.refresh([HostCommand("rke-cp01", "exit 0", 5)])
    assert len(times) == 4
    assert min(after - before for before, after in pairwise(times)) >= 0.2


def test_a_port_that_nobody_listens_on_is_one_sentence(site):
    site.bastion.stop()
    unanswered(site.ask(site.client(), "exit 0"), ", Connection refused)")


@pytest.mark.parametrize("greeting", [silent, saying(b"SSH-2.0-OpenSSH_9.2\r\n")])
def test_a_silent_bastion_is_silence_within_the_command_s_limit(site, greeting):
    site.replaced_by(RawServer([greeting]))
    answer = unanswered(site.ask(site.client(connect=30, command=0.4), "exit 0"), "waited 0.4 s")
    assert answer.seconds < 5


@pytest.mark.parametrize(
    ("forward", "word"),
    [
        (
            refusing("No route to host"),
            "No route to host",
        ),
        (
            FORBIDDEN,
            "refuses the connection to 10.72.0.21 port 22 (open failed)",
        ),
        (None, "rke-cp01 does not answer on SSH (10.72.0.21, waited 1.5 s)"),
    ],
)
def test_a_node_that_cannot_be_reached_is_silence_and_the_others_answer(site, forward, word):
    site.bastion.forwards["10.72.0.21", 22] = forward
    client = site.client(connect=1.5, command=20)
    answers = client.send([HostCommand(host, "exit 0", 20) for host in ALL])
    assert [type(answer) for answer in answers.values()] == [
        CommandResult,
        NoResponse,
        CommandResult,
    ]
    unanswered(answers[HostCommand("rke-cp01", "exit 0", 20)], word)
    assert client.bastion.connections == 1


@pytest.mark.parametrize("greeting", [silent, saying(b"SSH-2.0-OpenSSH_9.2\r\n"), reset])
def test_a_node_that_says_nothing_does_not_hold_up_the_others(site, greeting):
    raw = RawServer([greeting]).start()
    site.bastion.forwards["10.72.0.21", 22] = raw.port
    client = site.client(connect=1.5, command=20)
    requests = [HostCommand("rke-cp01", f"exit {n}", 20) for n in range(10)]
    requests += [HostCommand("rke-cp02", f"exit {n}", 20) for n in range(10)]
    answers = list(client.send(requests).values())
    assert {type(answer) for answer in answers[:10]} == {NoResponse}
    assert {type(answer) for answer in answers[10:]} == {CommandResult}
    assert raw.accepted == 1
    raw.stop()


def test_a_bastion_that_freezes_when_a_session_is_opened(site):
    relay = site.behind_relay(Relay(site.bastion.port))
    client = site.client(connect=5, command=0.4)
    connect(client, "rke-cp01")
    relay.freeze()
    unanswered(
        site.ask(client, "exit 1", BASTION), f"{BASTION} ", "did not open a session within 0.4 s"
    )


def test_a_bastion_that_freezes_in_mid_command(site):
    relay = site.behind_relay(Relay(site.bastion.port))
    client = site.client(command=0.4)
    connect(client, BASTION)
    request = HostCommand(BASTION, "freeze", 0.4)
    site.bastion.behaviours["freeze"] = relay.frozen.set
    unanswered(client.send([request])[request], "did not end within 0.4 s (`freeze`")


def test_a_peer_that_dies_while_nothing_is_asked_is_noticed(site):
    relay = site.behind_relay(Relay(site.bastion.port))
    client = site.client(connect=1.5)
    site.ask(client, "exit 0", BASTION)
    connection = client.bastion.get_host(BASTION).connector.current_connection
    relay.freeze()
    connection.join(10)
    assert not connection.is_active()
    assert "no sign of life for 1.5 s" in connection.close_reason
    relay.thaw()
    assert isinstance(site.ask(client, "exit 1", BASTION), CommandResult)
    assert client.bastion.connections == 2


def test_a_quiet_but_living_connection_is_kept(site):
    client = site.client(connect=1.5, command=20)
    answer = site.ask(client, "sleep 3.5", "rke-cp01")
    assert isinstance(answer, CommandResult)
    assert client.bastion.connections == 1


def test_a_lost_bastion_is_silence_for_what_ran_and_is_renewed_for_what_comes(site):
    relay = site.behind_relay(Relay(site.bastion.port))
    client = site.client(command=5)
    site.ask(client, "exit 0")
    site.cp01.behaviours["break"] = relay.cut_soon
    unanswered(site.ask(client, "break"), "the connection was lost after", "not sent again")
    assert isinstance(site.ask(client, "exit 1"), CommandResult)
    assert site.cp01.commands == ["exit 0", "break", "exit 1"]
    assert client.bastion.connections == 2


def test_a_connection_that_is_lost_again_and_again_is_renewed_once_per_batch(site):
    relay = site.behind_relay(Relay(site.bastion.port))
    client = site.client(command=5)
    reasons = []
    for n in range(5):
        site.bastion.behaviours[f"break {n}"] = relay.cut_soon
        answer = unanswered(site.ask(client, f"break {n}", BASTION))
        reasons.append(answer.reason)
    assert client.bastion.connections == 2
    assert all("it was already renewed once" in reason for reason in reasons[2:])
    client.clear_cache()
    assert isinstance(site.ask(client, "exit 0", BASTION), CommandResult)


def test_a_connection_lost_between_two_questions_is_renewed_without_a_word(site):
    client = site.client(command=5)
    site.ask(client, "exit 0")
    site.cp01.drop_connections()
    assert isinstance(site.ask(client, "exit 1"), CommandResult)
    assert site.cp01.commands == ["exit 0", "exit 1"]
    assert client.bastion.connections == 1


def test_closing_ends_everything_and_says_so(site):
    client = site.client()
    site.ask(client, "exit 0")
    client.close()
    unanswered(site.ask(client, "exit 1"), "closed by this run")
