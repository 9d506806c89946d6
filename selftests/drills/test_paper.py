"""How a plan is made: the asker that only writes down, the context that goes on, what stands in."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rke2_acceptance.asking.host.machine import Machines
from rke2_acceptance.asking.not_asked import NotAsked
from rke2_acceptance.asking.requests import (
    ApiGet,
    Executed,
    HostCommand,
    KubeChange,
    KubeExec,
    KubeGet,
    Response,
    Silence,
)
from rke2_acceptance.drills.dry_run import Paper, PaperWatch
from rke2_acceptance.drills.placeholders import shown, stand_in, word
from rke2_acceptance.drills.plan import Asked, PaperAsker, Remark
from rke2_acceptance.drills.run_drill import run_drill
from rke2_acceptance.inventory.verdicts import Undecided
from rke2_acceptance.reach.kube import config
from rke2_acceptance.session.changes.health import HEALTH
from rke2_acceptance.subjects.control_plane.outage import ControlPlaneOutage, starting, stopping
from rke2_acceptance.subjects.nodes.rke2 import Rke2
from rke2_acceptance.subjects.workers.drain_drill import WorkerDrain
from rke2_acceptance.subjects.workers.reboot_drill import WorkerReboot
from selftests.subjects.world import wetopi

CLUSTER = wetopi()
CP02 = CLUSTER.node("rke-cp02")
ONE, TWO = (HostCommand("rke-cp01", name, 1.0) for name in ("one", "two"))


def entries(asker):
    return [entry for entry in asker.taken() if isinstance(entry, Asked)]


def sent(asker):
    requests = (each for entry in entries(asker) for each in entry.requests)
    return [each.command for each in requests if isinstance(each, HostCommand)]


def paper():
    asker = PaperAsker(CLUSTER)
    return Paper(CLUSTER, asker, "C.6"), asker


def changes(drill, gate):
    """Title and host of each change that a drill on a worker certainly makes, in order."""
    asker = PaperAsker(CLUSTER)
    run_drill(
        drill(Paper(CLUSTER, asker, gate, HEALTH), lambda _name, _value: None),
        PaperWatch(CLUSTER, asker),
    )
    asked = [each for each in entries(asker) if not each.only_if]
    return [(each.change, each.requests[0].host) for each in asked if each.change]


def test_the_drills_on_workers_are_planned_whole():
    assert changes(WorkerDrain, "W-1")[1:] == [
        ("arm the undo", "rke-cp01"),
        ("start the drain", "rke-cp01"),
        ("uncordon rke-platform01", "rke-cp01"),
        ("disarm the undo", "rke-cp01"),
    ]
    assert changes(WorkerReboot, "W-2")[1:] == [("reboot", "rke-platform02")]


def test_what_is_known_is_not_asked_again_until_it_is_forgotten():
    asker = PaperAsker(CLUSTER)
    asker.ask([ONE])
    asker.ask([ONE, TWO])
    asker.refresh([ONE])
    asker.forget()
    asker.ask([TWO])
    assert sent(asker) == ["one", "two", "one", "two"]


def test_the_administrator_s_certificate_is_read_once():
    asker = PaperAsker(CLUSTER)
    for path in ("/readyz", "/livez"):
        asker.ask([ApiGet("10.72.0.20", path, 1.0)])
    assert sent(asker) == ["sudo -n cat /etc/rancher/rke2/rke2.yaml"]


def test_observations_are_blank_and_looks_go_on():
    context, asker = paper()
    machines = Machines(CLUSTER, asker)

    def look():
        first, second = machines.named(CP02), machines.remains(CP02)
        assert isinstance(first, NotAsked)
        return (str(len(second.processes) / 0),)

    assert context.see(look) == ()
    context.require(look)
    assert sent(asker)[-1] == "pgrep -a etcd"


def test_what_may_be_asked_next_is_conditional():
    _, asker = paper()
    Rke2(CLUSTER, asker).configuration()
    sure, maybe, _ = entries(asker)
    assert sure.only_if is None
    assert maybe.only_if == "earlier answers call for it"


def test_a_value_stands_for_what_would_be_learnt():
    context, _ = paper()

    def ask():
        raise Undecided("nothing answers")

    assert context.learn(ask, "stand-in") == "stand-in"


def test_an_undo_is_planned_beside_what_it_undoes():
    context, asker = paper()

    def undo(_failure):
        context.change(starting(CP02, CLUSTER), recovering=True)

    with context.undone_by(undo, "it fails"):
        context.change_all(stopping(CP02, CLUSTER))
    context.change(starting(CP02, CLUSTER))
    changes = [each for each in entries(asker) if each.change]
    told = [(each.change, each.only_if) for each in changes]
    assert told == [
        ("stop rke2-server", None),
        ("end its containers", None),
        ("start rke2-server", "it fails"),
        ("start rke2-server", None),
    ]
    units = [str(each.requests[0]).partition("C-6-")[2][0] for each in changes]
    assert units == ["1", "2", "3", "3"]


def test_a_wait_is_one_look_that_is_repeated():
    context, asker = paper()

    def look():
        asker.ask([ONE])
        return ("never",)

    context.until_clear(look, "it holds", within=10.0)
    (entry,) = asker.taken()
    assert (entry.repeat.until, entry.repeat.within) == ("it holds", 10.0)


def test_a_named_target_is_itself_and_another_a_placeholder():
    context, _ = paper()
    assert ControlPlaneOutage(context, "rke-cp02").ready() == CP02
    assert ControlPlaneOutage(context).ready().name == word("target")


def test_placeholders_are_shown_for_names_and_addresses():
    node = stand_in("vip-owner")
    said = f"{node.name} {node.address}:2379 {word('run')}-1 @999999999999"
    assert shown(said) == "<vip-owner> <vip-owner>:2379 <run>-1 @<epoch>"


@given(st.text())
def test_other_text_is_shown_as_it_is(text):
    if "xx-" not in text and "203.0.113." not in text and "9" * 12 not in text:
        assert shown(text) == text


def test_a_node_nobody_knows_has_no_stand_in():
    with pytest.raises(KeyError):
        stand_in("anybody")


def test_what_the_api_may_feel_is_remarked():
    context, asker = paper()
    context.log("begin", state="ready", expected=["one gap"])
    assert asker.taken() == [Remark("one gap", outage=True)]


READING = config.reading(CLUSTER)
NODES = KubeGet("/api/v1/nodes", 5)
MADE = KubeChange("POST", "/api/v1/namespaces", 5, "{}")
GONE = KubeChange("DELETE", "/api/v1/namespaces/x", 5)
RUN = KubeExec("kube-system", "etcd-rke-cp01", "etcd", ("etcdctl",), 5)


def test_the_kubeconfig_is_read_once_and_before_what_needs_it():
    asker = PaperAsker(CLUSTER)
    asker.ask([HostCommand("rke-cp01", "true", 1)])
    asker.ask([NODES, RUN])
    asker.refresh([NODES])
    asker.ask([ApiGet("10.72.0.20", "/readyz", 1)])
    first, second, third, fourth = entries(asker)
    assert READING not in first.requests
    assert second.requests == (READING, NODES, RUN)
    assert third.requests == (NODES,)
    assert READING not in fourth.requests


def test_who_asks_for_the_kubeconfig_has_it_for_what_follows():
    assert READING is not None
    asker = PaperAsker(CLUSTER)
    asker.ask([NODES, READING])
    asker.ask([RUN])
    first, second = entries(asker)
    assert set(first.requests) == {NODES, READING}
    assert len(first.requests) == 2
    assert second.requests == (RUN,)


def test_changes_are_marked_and_answered_as_if_they_had_succeeded():
    asker = PaperAsker(CLUSTER)
    answers = asker.ask([NODES, MADE, GONE, RUN])
    assert isinstance(answers[NODES], Silence)
    statuses = [answers[each] for each in (MADE, GONE)]
    assert [each.status for each in statuses if isinstance(each, Response)] == [201, 200]
    assert isinstance(answers[RUN], Executed)
    assert entries(asker)[0].change == "change objects of the API"


def test_what_was_announced_is_the_changes_title():
    asker = PaperAsker(CLUSTER)
    asker.announce("make a namespace", "POST /api/v1/namespaces")
    asker.ask([MADE])
    assert entries(asker)[0].change == "make a namespace"
