"""How a plan is made: the asker that only writes down, the context that goes on, what stands in."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rke2_acceptance.components.control_plane.outage import (
    ControlPlaneOutage,
    build_server_start_step,
    build_server_stop_steps,
)
from rke2_acceptance.components.nodes.rke2 import Rke2
from rke2_acceptance.components.workers.drain_drill import WorkerDrain
from rke2_acceptance.components.workers.reboot_drill import WorkerReboot
from rke2_acceptance.drills.dry_run import DryRunContext, DryRunMonitor
from rke2_acceptance.drills.placeholders import (
    make_placeholder,
    make_placeholder_node,
    render_placeholders,
)
from rke2_acceptance.drills.plan import PlannedRequests, PlanningClient, PlanNote
from rke2_acceptance.drills.run_drill import run_drill
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.host.machine import Machines
from rke2_acceptance.queries.not_queried import NotQueried
from rke2_acceptance.queries.requests import (
    ApiGet,
    ExecResult,
    HostCommand,
    HttpResponse,
    KubeChange,
    KubeExec,
    KubeGet,
    NoResponse,
)
from rke2_acceptance.session.changes.health import DRILL_HEALTH_CHECKS
from rke2_acceptance.transport.kube import bastion_kubeconfig
from selftests.components.world import wetopi

CLUSTER = wetopi()
CP02 = CLUSTER.node("rke-cp02")
ONE, TWO = (HostCommand("rke-cp01", name, 1.0) for name in ("one", "two"))


def entries(client):
    return [entry for entry in client.pop_entries() if isinstance(entry, PlannedRequests)]


def sent(client):
    requests = (each for entry in entries(client) for each in entry.requests)
    return [each.command for each in requests if isinstance(each, HostCommand)]


def paper():
    client = PlanningClient(CLUSTER)
    return DryRunContext(CLUSTER, client, "C.6"), client


def changes(drill, gate):
    """Title and host of each change that a drill on a worker certainly makes, in order."""
    client = PlanningClient(CLUSTER)
    run_drill(
        drill(
            DryRunContext(CLUSTER, client, gate, DRILL_HEALTH_CHECKS), lambda _name, _value: None
        ),
        DryRunMonitor(CLUSTER, client),
    )
    asked = [each for each in entries(client) if not each.only_if]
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
    client = PlanningClient(CLUSTER)
    client.send([ONE])
    client.send([ONE, TWO])
    client.refresh([ONE])
    client.clear_cache()
    client.send([TWO])
    assert sent(client) == ["one", "two", "one", "two"]


def test_the_administrator_s_certificate_is_read_once():
    client = PlanningClient(CLUSTER)
    for path in ("/readyz", "/livez"):
        client.send([ApiGet("10.72.0.20", path, 1.0)])
    assert sent(client) == ["sudo -n cat /etc/rancher/rke2/rke2.yaml"]


def test_observations_are_blank_and_looks_go_on():
    context, client = paper()
    machines = Machines(CLUSTER, client)

    def look():
        first, second = machines.identity(CP02), machines.etcd_remnants(CP02)
        assert isinstance(first, NotQueried)
        return (str(len(second.processes) / 0),)

    assert context.evaluate(look) == ()
    context.require(look)
    assert sent(client)[-1] == "pgrep -a etcd"


def test_what_may_be_asked_next_is_conditional():
    _, client = paper()
    Rke2(CLUSTER, client).configuration()
    sure, maybe, _ = entries(client)
    assert sure.only_if is None
    assert maybe.only_if == "earlier answers call for it"


def test_a_value_stands_for_what_would_be_learnt():
    context, _ = paper()

    def ask():
        raise InconclusiveError("nothing answers")

    assert context.or_placeholder(ask, "stand-in") == "stand-in"


def test_an_undo_is_planned_beside_what_it_undoes():
    context, client = paper()

    def undo(_failure):
        context.change(build_server_start_step(CP02, CLUSTER), recovering=True)

    with context.undo_on_error(undo, "it fails"):
        context.change_all(build_server_stop_steps(CP02, CLUSTER))
    context.change(build_server_start_step(CP02, CLUSTER))
    changes = [each for each in entries(client) if each.change]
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
    context, client = paper()

    def look():
        client.send([ONE])
        return ("never",)

    context.wait_until_passes(look, "it holds", within=10.0)
    (entry,) = client.pop_entries()
    assert (entry.repeat.until, entry.repeat.within) == ("it holds", 10.0)


def test_a_named_target_is_itself_and_another_a_placeholder():
    context, _ = paper()
    assert ControlPlaneOutage(context, "rke-cp02").prepare() == CP02
    assert ControlPlaneOutage(context).prepare().name == make_placeholder("target")


def test_placeholders_are_shown_for_names_and_addresses():
    node = make_placeholder_node("vip-owner")
    said = f"{node.name} {node.address}:2379 {make_placeholder('run')}-1 @999999999999"
    assert render_placeholders(said) == "<vip-owner> <vip-owner>:2379 <run>-1 @<epoch>"


@given(st.text())
def test_other_text_is_shown_as_it_is(text):
    if "xx-" not in text and "203.0.113." not in text and "9" * 12 not in text:
        assert render_placeholders(text) == text


def test_a_node_nobody_knows_has_no_stand_in():
    with pytest.raises(KeyError):
        make_placeholder_node("anybody")


def test_what_the_api_may_feel_is_remarked():
    context, client = paper()
    context.log("begin", state="ready", expected=["one gap"])
    assert client.pop_entries() == [PlanNote("one gap", outage=True)]


READING = bastion_kubeconfig.build_kubeconfig_request(CLUSTER)
NODES = KubeGet("/api/v1/nodes", 5)
MADE = KubeChange("POST", "/api/v1/namespaces", 5, "{}")
GONE = KubeChange("DELETE", "/api/v1/namespaces/x", 5)
RUN = KubeExec("kube-system", "etcd-rke-cp01", "etcd", ("etcdctl",), 5)


def test_the_kubeconfig_is_read_once_and_before_what_needs_it():
    client = PlanningClient(CLUSTER)
    client.send([HostCommand("rke-cp01", "true", 1)])
    client.send([NODES, RUN])
    client.refresh([NODES])
    client.send([ApiGet("10.72.0.20", "/readyz", 1)])
    first, second, third, fourth = entries(client)
    assert READING not in first.requests
    assert second.requests == (READING, NODES, RUN)
    assert third.requests == (NODES,)
    assert READING not in fourth.requests


def test_who_asks_for_the_kubeconfig_has_it_for_what_follows():
    assert READING is not None
    client = PlanningClient(CLUSTER)
    client.send([NODES, READING])
    client.send([RUN])
    first, second = entries(client)
    assert set(first.requests) == {NODES, READING}
    assert len(first.requests) == 2
    assert second.requests == (RUN,)


def test_changes_are_marked_and_answered_as_if_they_had_succeeded():
    client = PlanningClient(CLUSTER)
    answers = client.send([NODES, MADE, GONE, RUN])
    assert isinstance(answers[NODES], NoResponse)
    statuses = [answers[each] for each in (MADE, GONE)]
    assert [each.status for each in statuses if isinstance(each, HttpResponse)] == [201, 200]
    assert isinstance(answers[RUN], ExecResult)
    assert entries(client)[0].change == "change objects of the API"


def test_what_was_announced_is_the_changes_title():
    client = PlanningClient(CLUSTER)
    client.announce_change("make a namespace", "POST /api/v1/namespaces")
    client.send([MADE])
    assert entries(client)[0].change == "make a namespace"
