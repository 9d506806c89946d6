"""Gates that are due before the flip say so where they first hold after it."""

import pytest

from rke2_acceptance.asking.answers import Unknown
from rke2_acceptance.subjects.ceph.network.ceph_routing import (
    CephRouting,
    Flip,
    Switch,
    order_facts,
)
from rke2_acceptance.subjects.secrets.at_rest import FELL
from selftests.subjects.answering import Answering
from selftests.subjects.captured import Captured
from selftests.subjects.world import wetopi

ON = Flip("ops01:infrastructure", "a" * 40, Switch(True, None), "b" * 40, 60)
OFF, UNTIMED = ON._replace(switch=Switch(False, None)), ON._replace(committed=None)


@pytest.mark.parametrize(
    ("flip", "earlier", "says"),
    [
        (OFF, [], ""),
        (Unknown("no answer"), [], ""),
        (ON, [], "1970-01-01T00:02:00Z, after the flip (1970-01-01T00:01:00Z)"),
        (ON, [{FELL: 1}], "00:02:00Z, after"),
        (ON, [order_facts(ON, [], 60)], "00:01:00Z, after"),
        (ON, [{"held at": 59}, {"held at": 90}], ""),
        (ON, [order_facts(OFF, [], 90)], ""),
        (ON, [{}], ""),
        (UNTIMED, [], "after the flip (time not known)"),
        (UNTIMED, [{"held at": 59}], ""),
    ],
)
def test_the_order(flip, earlier, says):
    facts = order_facts(flip, earlier, 120)
    assert says in facts["deviation"] if says else "deviation" not in facts
    assert facts.get("remarks") == ([facts["deviation"]] if says else None)


@pytest.mark.parametrize(
    ("text", "rc", "seconds"),
    [("60\n", 0, 60), ("", 0, None), ("60", 129, None), ("9" * 20, 0, None)],
)
def test_the_time_of_the_commit(text, rc, seconds):
    *_, lines, _, when = CephRouting.seen.requests(wetopi())
    assert "--format=%ct" in when.command
    answers = {"": ("a" * 40 + "\n", 0), lines.command: ("", 1), when.command: (text, rc)}
    asker = Answering({key: Captured("", out, "", code) for key, (out, code) in answers.items()})
    assert CephRouting(wetopi(), asker).seen().committed == seconds
