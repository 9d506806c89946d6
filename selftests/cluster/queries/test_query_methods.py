"""Tests of the ways to run a query: from the cache, refreshed, and for polling."""

import pytest

from rke2_acceptance.cluster.queries.host.units import Units
from rke2_acceptance.cluster.queries.requests import HostCommand
from rke2_acceptance.common.findings.verdicts import InconclusiveError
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


def test_two_calls_share_the_cached_result(world, node):
    observe = Units(world.cluster, world).keepalived
    assert [observe(node).active, observe(node).active] == ["first", "first"]
    assert len(world.sent) == 1


def test_refresh_bypasses_the_cache(world, node):
    observe = Units(world.cluster, world).keepalived
    assert [observe(node).active, observe.refresh(node).active, observe(node).active] == [
        "first",
        "second",
        "second",
    ]


def test_polling_uses_the_cache_only_on_its_first_call(world, node):
    units = Units(world.cluster, world)
    units.keepalived(node)
    poll = units.keepalived.polling()
    assert [poll(node).active for _ in range(4)] == ["first", "second", "third", "third"]


def test_first_requests_are_listed_without_being_sent(world, node):
    expected = HostCommand("rke-cp01", SHOW_KEEPALIVED, world.cluster.limits.command)
    assert Units.keepalived.first_requests(world.cluster, node) == [expected]
    assert world.sent == []


def test_a_query_keeps_the_docstring_of_its_method():
    assert Units.keepalived.__doc__ is not None
    assert "keepalived.service" in Units.keepalived.__doc__


@pytest.mark.parametrize(
    ("reply", "expected"),
    [
        (Reply(silent="rke-cp01: the link is gone"), "rke-cp01: the link is gone"),
        (Reply(stderr="sudo: a password is required\n", rc=1), "restore the NOPASSWD rule"),
        (
            Reply(stderr="bash: systemctl: command not found\n", rc=127),
            "command missing, exit status 127",
        ),
        (
            Reply(stderr="Failed to connect to bus\n", rc=1),
            "exited with status 1: `Failed to connect",
        ),
        (Reply("x" * 5000), "not Key=Value, got `xxx"),
        (Reply("\x1b[2Jx\x07"), r"\x1b[2Jx\x07"),
        (Reply(raw=b"Id=\xff"), "not UTF-8"),
        (Reply(unit(UNIT), cut=9), "9 bytes more than the read cap"),
    ],
)
def test_an_inconclusive_query_names_the_host_and_the_problem(world, node, reply, expected):
    world.say("rke-cp01", SHOW_KEEPALIVED, reply)
    with pytest.raises(InconclusiveError) as raised:
        Units(world.cluster, world).keepalived(node)
    text = str(raised.value)
    assert text.startswith("rke-cp01: ")
    assert expected in text
    assert len(text) < 800
    assert text.isprintable()
