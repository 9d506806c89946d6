"""What a command reads, and whether an address accepts connections."""

import pytest

from rke2_acceptance.applylog import evidence
from rke2_acceptance.queries.requests import ConnectionRejected, HostCommand, TcpConnected, TcpProbe
from selftests.transport.conftest import BASTION
from selftests.transport.hosts import FORBIDDEN, refusing
from selftests.transport.sockets import RawServer, silent
from selftests.transport.stand import turned_away, unanswered

NODE = "10.72.0.22"
MIB = 1024 * 1024


def fed(site, line, stdin, host=BASTION, limit=5):
    request = HostCommand(host, line, limit, stdin=stdin)
    return site.client().send([request])[request]


@pytest.mark.parametrize("host", [BASTION, "rke-cp01"])
@pytest.mark.parametrize("stdin", [b"", b"one\ntwo\x00\xff", b"x" * MIB])
def test_a_command_reads_its_stdin_to_the_end(site, host, stdin):
    answer = fed(site, "cat", stdin, host, 10)
    assert (answer.rc, answer.stdout) == (0, stdin)


def test_a_command_that_never_reads_is_answered_all_the_same(site):
    answer = fed(site, "exit 3", b"x" * 4 * MIB)
    assert answer.rc == 3


def test_a_command_that_takes_no_input_is_silence_in_time(site):
    unanswered(
        fed(site, "hold", b"x" * 8 * MIB, limit=0.4), "did not take its input within 0.4 s (`hold`"
    )


def test_stdin_is_shown_nowhere(site):
    request = HostCommand(BASTION, "exit 0", 5, stdin=b"hush")
    client = site.client()
    client.send([request])
    assert "hush" not in repr(request)
    assert "hush" not in repr(evidence.build_evidence(client.pop_evidence(), 1000))


def test_a_command_is_another_one_with_another_stdin(site):
    client = site.client()
    for stdin in (b"one", b"two"):
        request = HostCommand(BASTION, "cat", 5, stdin=stdin)
        answer = client.send([request])[request]
        assert answer.stdout == stdin


@pytest.fixture
def door():
    server = RawServer([silent]).start()
    yield server
    server.stop()


def probed(site, client=None, limit=1.0):
    request = TcpProbe(NODE, 2379, limit)
    return (client or site.client()).ask([request])[request]


def test_an_open_port(site, door):
    site.bastion.forwards[NODE, 2379] = door.port
    answer = probed(site)
    assert isinstance(answer, TcpConnected)
    (entry,) = evidence.build_evidence([answer], 1000)
    assert entry | {"seconds": 0, "at": ""} == {
        "host": NODE,
        "request": "TCP 2379",
        "opened": True,
        "seconds": 0,
        "at": "",
    }


@pytest.mark.parametrize("word", ["Connection refused", "No route to host", "Connection timed out"])
def test_a_refusal_has_the_bastion_s_own_words(site, word):
    site.bastion.forwards[NODE, 2379] = refusing(word)
    answer = turned_away(probed(site))
    assert answer.reason == word
    (entry,) = evidence.build_evidence([answer], 1000)
    assert (entry["refused"], entry["opened"]) == (word, False)


def test_a_forward_that_is_forbidden_says_nothing_about_the_port(site):
    site.bastion.forwards[NODE, 2379] = FORBIDDEN
    unanswered(probed(site), f"refuses the connection to {NODE} port 2379")


def test_a_dropped_connection_attempt_is_silence_in_time(site):
    site.bastion.forwards[NODE, 2379] = None
    answer = unanswered(
        probed(site, limit=0.3), f"did not open the connection to {NODE} port 2379 within 0.3 s"
    )
    (entry,) = evidence.build_evidence([answer], 1000)
    assert entry["unanswered"] == answer.reason


def test_an_unreachable_bastion_is_silence(site):
    site.bastion.stop()
    unanswered(probed(site), BASTION)


def test_a_probe_can_be_repeated(site, door):
    client = site.client()
    assert isinstance(probed(site, client), ConnectionRejected)
    site.bastion.forwards[NODE, 2379] = door.port
    assert isinstance(probed(site, client), ConnectionRejected)
    (answer,) = client.refresh([TcpProbe(NODE, 2379, 1.0)]).values()
    assert isinstance(answer, TcpConnected)
