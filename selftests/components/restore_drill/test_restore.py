"""Tests of the checks that verify a restore: markers, identity, members, units and pods."""

import json
from dataclasses import replace
from datetime import UTC, datetime

import pytest

from rke2_acceptance.cluster.queries.kube.pods import Pods
from rke2_acceptance.cluster.queries.results import Unknown
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.etcd.etcd import (
    EndpointHealth,
    Member,
    MemberList,
    Membership,
    NodeEtcdView,
)
from rke2_acceptance.components.nodes.rke2 import AppliedServers
from rke2_acceptance.components.restore_drill import snapshot
from rke2_acceptance.components.restore_drill.snapshot import Marker, Markers
from rke2_acceptance.components.restore_drill.verification import (
    ContainerRuntime,
    check_both_markers_exist,
    check_markers_restored,
    check_members_rejoined,
    check_runtime_matches_api,
    check_same_cluster_identity,
    check_services_unchanged,
    check_single_new_member,
    check_voting_members,
)
from rke2_acceptance.drills.units import parse_server_services
from selftests.components.drill_world import build_drill_world, node
from selftests.components.texts import ADDRESSES, CPS, GET_PODS, KUBECTL, items, pod_object, unit
from selftests.components.world import Reply, wetopi

RUN = "20261130T120000Z-AB12"
NAME = "rke2-acceptance-marker-1-20261130t120000z-ab12"
GET = f"{KUBECTL} -n default get configmap {NAME} -o json"
CREATE = f"{KUBECTL} -n default create configmap {NAME} --from-literal=run={RUN} -o json"
DELETE = f"{KUBECTL} -n default delete configmap {NAME} --ignore-not-found"
ABSENT = f'Error from server (NotFound): configmaps "{NAME}" not found\n'
HOST = "rke-cp02"
OLD = frozenset(f"{name}-{'0' * 8}" for name in CPS)


def config_map(**changes):
    metadata = {"name": NAME, "uid": "u1", "creationTimestamp": "2026-11-30T13:15:09Z"}
    return json.dumps({"kind": "ConfigMap", "data": {"run": RUN}, "metadata": metadata} | changes)


def marker(uid="u1", name=NAME):
    return Marker(name, uid, datetime(2026, 11, 30, 13, 15, 9, tzinfo=UTC), RUN)


def query_marker(reply):
    world = build_drill_world()
    world.say(HOST, GET, reply)
    return Markers(world.cluster, world).marker(node(), RUN, 1)


def test_a_marker_is_made_read_and_removed_by_name():
    world = build_drill_world()
    request = snapshot.build_create_marker_command(world.cluster, node(), RUN, 1)
    assert request.command == CREATE
    world.say(HOST, CREATE, Reply(config_map()))
    assert snapshot.parse_created_marker(world.send([request]), request) == marker()
    assert query_marker(Reply(config_map())) == marker()
    assert snapshot.build_delete_marker_command(world.cluster, node(), RUN, 1).command == DELETE


def test_a_marker_that_the_api_does_not_have():
    assert query_marker(Reply(stderr=ABSENT, rc=1)) is None
    warning = "sudo: unable to resolve host rke-cp02: Name or service not known\n"
    assert query_marker(Reply(stderr=warning + ABSENT, rc=1)) is None


@pytest.mark.parametrize(
    "reply",
    [
        Reply(silent="rke-cp02: no answer"),
        Reply(stderr='Error from server (NotFound): namespaces "default" not found\n', rc=1),
        Reply(stderr="The connection to the server was refused\n", rc=1),
        Reply(stderr="Error from server (ServiceUnavailable): apiserver not ready\n", rc=1),
        Reply("", ABSENT),
        Reply(config_map(), ABSENT, rc=1),
        Reply(config_map(), rc=1),
        Reply(config_map(kind="Secret")),
        Reply(config_map().replace(NAME, "another")),
        Reply(config_map(metadata={"name": NAME, "uid": ""})),
        Reply(config_map().replace('"u1"', '""')),
        Reply(config_map(metadata={"name": NAME, "uid": "u", "creationTimestamp": "today"})),
    ],
)
def test_an_error_is_not_a_missing_marker(reply):
    with pytest.raises(InconclusiveError, match="rke-cp02"):
        query_marker(reply)


@pytest.mark.parametrize("run", ["", "a b", "a;b", "ä"])
def test_invalid_run_id_is_rejected(run):
    with pytest.raises(ValueError, match="not a run id"):
        snapshot.build_create_marker_command(wetopi(), node(), run, 1)


def test_restore_keeps_marker_1_and_removes_marker_2():
    assert check_markers_restored(marker(), marker(), None) == ()


@pytest.mark.parametrize(
    ("first", "second", "expected_text"),
    [
        (None, None, "may have started empty"),
        (marker("other"), None, "has UID `other`, not `u1`"),
        (marker(), marker("u2", "marker-2"), "marker-2 from after the snapshot still exists"),
    ],
)
def test_wrong_markers_fail(first, second, expected_text):
    (finding,) = check_markers_restored(marker(), first, second)
    assert expected_text in finding
    assert "STOP" in finding


def test_both_markers_are_needed_before():
    assert check_both_markers_exist(marker(), marker("u2")) == ()
    assert [finding[:8] for finding in check_both_markers_exist(None, None)] == [
        "marker 1",
        "marker 2",
    ]


@pytest.mark.parametrize(
    ("before", "after", "same"),
    [("a:1", "a:1", True), ("a:1", "a:2", False), ("a:1", None, False), (None, None, False)],
)
def test_cluster_identity_must_be_unchanged(before, after, same):
    assert (check_same_cluster_identity(before, after) == ()) is same


def member(host, suffix="1" * 8, **changes):
    values = {
        "id": CPS.index(host) + 1,
        "name": f"{host}-{suffix}",
        "peer_urls": (f"https://{ADDRESSES[host]}:2380",),
        "client_urls": (f"https://{ADDRESSES[host]}:2379",),
        "learner": False,
    }
    return Member(**(values | changes))


def membership(*members, clusters=(9, 9, 9)):
    health = tuple(
        EndpointHealth(url, healthy=True) for entry in members for url in entry.client_urls
    )
    views = tuple(
        NodeEtcdView(name, MemberList(cluster, members), health)
        for name, cluster in zip(CPS, clusters, strict=True)
    )
    return Membership(views, AppliedServers(frozenset(CPS)))


def test_the_restored_node_is_alone_under_a_new_name():
    assert check_single_new_member(membership(member("rke-cp01")), node("rke-cp01"), OLD) == ()


@pytest.mark.parametrize(
    ("members", "expected_text"),
    [
        ((member("rke-cp01"), member("rke-cp02")), "etcd has 2 members"),
        ((member("rke-cp01", "0" * 8),), "still has its old name"),
        ((member("rke-cp02"),), "not this node's"),
        ((member("rke-cp01", name=""),), "has not started"),
        ((member("rke-cp01", learner=True),), "has not started as a voter"),
    ],
)
def test_unexpected_members_after_the_reset_fail(members, expected_text):
    (finding,) = check_single_new_member(membership(*members), node("rke-cp01"), OLD)
    assert expected_text in finding


def test_unknown_member_list_is_inconclusive():
    view = NodeEtcdView("rke-cp01", Unknown("rke-cp01: no answer"), Unknown("x"))
    with pytest.raises(InconclusiveError, match="rke-cp01: no answer"):
        check_single_new_member(
            Membership((view,), AppliedServers(frozenset())), node("rke-cp01"), OLD
        )
    with pytest.raises(InconclusiveError, match="was not queried"):
        check_single_new_member(Membership((), AppliedServers(frozenset())), node("rke-cp01"), OLD)


def test_a_peer_has_rejoined_only_as_a_voter_and_without_a_third():
    first, second, third = map(member, CPS)
    nodes = [node("rke-cp01"), node()]
    assert check_voting_members(membership(first, second), nodes[0], nodes) == ()
    for others in ([], [third], [member(HOST, learner=True)], [second, member(CPS[2], name="")]):
        assert check_voting_members(membership(first, *others), nodes[0], nodes)


def test_three_new_voters_in_one_cluster():
    assert check_members_rejoined(membership(*map(member, CPS)), OLD, wetopi()) == ()


def test_two_clusters_that_both_look_healthy():
    findings = check_members_rejoined(
        membership(*map(member, CPS), clusters=(9, 8, 8)), OLD, wetopi()
    )
    assert any("there are 2 etcd clusters" in finding for finding in findings)


def test_peers_that_never_left_the_old_cluster():
    members = (member("rke-cp01"), member("rke-cp02", "0" * 8), member("rke-cp03"))
    findings = check_members_rejoined(membership(*members), OLD, wetopi())
    assert any("kept their names" in finding and "rke-cp02" in finding for finding in findings)


def services(**server):
    return parse_server_services(
        unit("keepalived.service") + "\n" + unit("rke2-server.service", **server)
    )


@pytest.mark.parametrize(
    "server",
    [
        {"LoadState": "masked", "UnitFileState": "masked"},
        {"UnitFileState": "disabled"},
        {"ActiveState": "activating", "SubState": "start"},
    ],
)
def test_units_are_put_back_as_they_were(server):
    assert check_services_unchanged(HOST, services(), services()) == ()
    (finding,) = check_services_unchanged(HOST, services(), services(**server))
    assert finding.startswith("rke-cp02: rke2-server.service is ")
    assert "before the drill `loaded, active (running), enabled`" in finding
    assert check_services_unchanged(HOST, services(**server), services(**server)) == ()


CRICTL = (
    "sudo -n /var/lib/rancher/rke2/bin/crictl "
    "--runtime-endpoint unix:///run/k3s/containerd/containerd.sock pods -o json"
)


def sandbox(name, uid, state="SANDBOX_READY"):
    metadata = {"name": name, "uid": uid, "namespace": "kube-system", "attempt": 0}
    return {"id": "x", "metadata": metadata, "state": state, "createdAt": "1"}


def mirror(name, known_as):
    pod = pod_object(name, HOST, mirror=True)
    pod["metadata"]["annotations"]["kubernetes.io/config.mirror"] = known_as
    return pod


PODS = [
    mirror("etcd-rke-cp02", "hash1"),
    pod_object("proxy", HOST),
    pod_object("job", HOST, phase="Succeeded"),
    pod_object("waiting", HOST, phase="Pending"),
    pod_object("elsewhere", "rke-cp03"),
]
SANDBOXES = [
    sandbox("etcd-rke-cp02", "hash1"),
    sandbox("proxy", "uid-kube-system-proxy"),
    sandbox("old", "whatever", "SANDBOX_NOTREADY"),
]


def compare_with_runtime(pods, sandboxes):
    world = build_drill_world()
    world.say("rke-cp01", GET_PODS, Reply(items(pods)))
    world.say(HOST, CRICTL, Reply(json.dumps({"items": sandboxes})))
    running = ContainerRuntime(world.cluster, world).pod_sandboxes(node())
    return check_runtime_matches_api(HOST, running, Pods(world.cluster, world).via_kubectl())


def test_api_and_runtime_agree_by_uid():
    assert compare_with_runtime(PODS, SANDBOXES) == ()


@pytest.mark.parametrize(
    ("pods", "sandboxes", "expected_text"),
    [
        (
            PODS,
            [*SANDBOXES, sandbox("ghost", "g")],
            "does not list on that node (`kube-system/ghost (g)`",
        ),
        (PODS, [*SANDBOXES, sandbox("proxy", "old-uid")], "kube-system/proxy (old-uid)"),
        (PODS, [*SANDBOXES, sandbox("e", "uid-kube-system-elsewhere")], "kube-system/e"),
        (PODS, SANDBOXES[:1], "are not running there (`kube-system/proxy (uid-kube-system-proxy)`"),
        ([*PODS, mirror("kube-scheduler", "hash2")], SANDBOXES, "kube-system/kube-scheduler"),
        (
            PODS,
            [SANDBOXES[0], sandbox("proxy", "uid-kube-system-proxy", "SANDBOX_NOTREADY")],
            "are not running there",
        ),
    ],
)
def test_differences_between_api_and_runtime_fail(pods, sandboxes, expected_text):
    (finding,) = compare_with_runtime(pods, sandboxes)
    assert expected_text in finding


def test_empty_runtime_is_inconclusive():
    with pytest.raises(InconclusiveError, match="lists no running pod"):
        compare_with_runtime(PODS, [])


@pytest.mark.parametrize("text", ["{}", '{"items": 7}', '{"items": [{}]}', "[]", ""])
def test_malformed_sandbox_list_is_inconclusive(text):
    world = build_drill_world()
    world.say(HOST, CRICTL, Reply(text))
    with pytest.raises(InconclusiveError):
        ContainerRuntime(world.cluster, world).pod_sandboxes(node())


def test_the_output_of_a_failed_crictl_is_not_used():
    world = build_drill_world()
    world.say(HOST, CRICTL, Reply(json.dumps({"items": SANDBOXES}), rc=1))
    with pytest.raises(InconclusiveError):
        ContainerRuntime(world.cluster, world).pod_sandboxes(node())


def test_a_pod_that_is_being_deleted_need_not_run():
    pod = pod_object("leaving", HOST)
    pod["metadata"]["deletionTimestamp"] = "2026-11-30T13:15:09Z"
    assert compare_with_runtime([*PODS, pod], SANDBOXES) == ()


def test_a_server_that_lists_no_members_has_not_rejoined():
    known = membership(*map(member, CPS))
    unknown = NodeEtcdView(CPS[2], Unknown("rke-cp03: no answer"), Unknown("rke-cp03: no answer"))
    with pytest.raises(InconclusiveError, match="no answer"):
        check_members_rejoined(replace(known, views=(*known.views[:2], unknown)), OLD, wetopi())
