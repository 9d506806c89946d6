"""How an observation is called: from the batch, anew, and for a wait."""

import pytest

from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.host.units import Units
from rke2_acceptance.queries.requests import HostCommand
from selftests.components.texts import SHOW_KEEPALIVED, unit
from selftests.components.world import Reply, healthy

UNIT = "keepalived.service"


@pytest.fixture
def world():
    world = healthy()
    world.say(
        "rke-cp01",
        SHOW_KEEPALIVED,
        *(Reply(unit(UNIT, ActiveState=state)) for state in ("first", "second", "third")),
    )
    return world


@pytest.fixture
def node(world):
    return world.cluster.node("rke-cp01")


def test_two_calls_share_the_answer_of_the_batch(world, node):
    observe = Units(world.cluster, world).keepalived
    assert [observe(node).active, observe(node).active] == ["first", "first"]
    assert len(world.sent) == 1


def test_again_asks_anew(world, node):
    observe = Units(world.cluster, world).keepalived
    assert [observe(node).active, observe.refresh(node).active, observe(node).active] == [
        "first",
        "second",
        "second",
    ]


def test_polling_takes_the_first_from_the_batch(world, node):
    units = Units(world.cluster, world)
    units.keepalived(node)
    poll = units.keepalived.polling()
    assert [poll(node).active for _ in range(4)] == ["first", "second", "third", "third"]


def test_what_is_asked_is_known_without_asking(world, node):
    expected = HostCommand("rke-cp01", SHOW_KEEPALIVED, world.cluster.limits.command)
    assert Units.keepalived.first_requests(world.cluster, node) == [expected]
    assert world.sent == []


def test_an_observation_carries_the_words_of_its_method():
    assert Units.keepalived.__doc__ is not None
    assert "keepalived.service" in Units.keepalived.__doc__


@pytest.mark.parametrize(
    ("reply", "says"),
    [
        (Reply(silent="rke-cp01: the link is gone"), "rke-cp01: the link is gone"),
        (Reply(stderr="sudo: a password is required\n", rc=1), "its NOPASSWD rule back"),
        (Reply(stderr="bash: systemctl: command not found\n", rc=127), "tool missing, rc 127"),
        (Reply(stderr="Failed to connect to bus\n", rc=1), "ended with rc 1: `Failed to connect"),
        (Reply("x" * 5000), "not Key=Value, seen `xxx"),
        (Reply("\x1b[2Jx\x07"), r"\x1b[2Jx\x07"),
        (Reply(raw=b"Id=\xff"), "not UTF-8"),
        (Reply(unit(UNIT), cut=9), "9 bytes more than the read cap"),
    ],
)
def test_what_cannot_be_decided_says_where_what_and_what_next(world, node, reply, says):
    world.say("rke-cp01", SHOW_KEEPALIVED, reply)
    with pytest.raises(InconclusiveError) as raised:
        Units(world.cluster, world).keepalived(node)
    text = str(raised.value)
    assert text.startswith("rke-cp01: ")
    assert says in text
    assert len(text) < 800
    assert text.isprintable()
