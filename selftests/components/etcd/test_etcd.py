"""Tests that B.5 and C.1 require one cluster of healthy voters, as seen from every server."""

import pytest

from selftests.components.gate_runner import run_gate
from selftests.components.texts import (
    CPS,
    IDS,
    endpoint_health,
    health,
    listing,
    member,
    member_list,
)
from selftests.components.world import Reply, healthy

NOISE = (
    '{"level":"warn","ts":"2026-11-30T12:24:35.339Z","msg":"retrying of unary invoker failed",'
    '"error":"rpc error: code = DeadlineExceeded"}\n'
)
NOT_EXECUTED = [
    'error: unable to upgrade connection: container not found ("etcd")\n',
    "Error from server: error dialing backend: dial tcp 10.72.0.22:10250: connection refused\n",
    'Error from server (NotFound): pods "etcd-rke-cp02" not found\n',
    'OCI runtime exec failed: exec failed: exec: "env": executable file not found in $PATH\n',
    "The connection to the server 127.0.0.1:6443 was refused - did you specify the right host?\n",
    "error: You must be logged in to the server (Unauthorized)\n",
    f"{NOISE}Error: context deadline exceeded\ncommand terminated with exit code 1\n",
]


def reply_on_all_servers(world, text, health_text=""):
    """Make every server reply with this member list and, if given, this health report."""
    for node in CPS:
        world.say(node, member_list(node), Reply(text))
        if health_text:
            world.say(node, endpoint_health(node), Reply(health_text))
    return world


def test_noise_on_stderr_changes_nothing():
    world = healthy()
    for node in CPS:
        for command in (member_list(node), endpoint_health(node)):
            (reply,) = world.replies[node, command]
            world.say(node, command, Reply(reply.stdout, NOISE))
    assert run_gate(world, "C.1").verdict == "PASS"
    assert run_gate(world, "B.5").verdict == "PASS"


@pytest.mark.parametrize(
    ("members", "expected_text"),
    [
        ([member("rke-cp01"), member("rke-cp02")], "none of them on rke-cp03"),
        ([member("rke-cp01")], "1 started voter, none of them on rke-cp02, rke-cp03"),
        (
            [member("rke-cp01"), member("rke-cp02"), member("rke-cp03", isLearner=True)],
            "is a learner",
        ),
        (
            [
                member("rke-cp01"),
                member("rke-cp02"),
                member("rke-cp03", name=None, clientURLs=None),
            ],
            "has not started",
        ),
        ([member("rke-cp01"), member("rke-cp02"), member("rke-cp03", name="")], "has not started"),
        ([*(member(node) for node in CPS), member("rke-cp02", ID=7)], "rke-cp02 has 2 members"),
        (
            [member("rke-cp01"), member("rke-cp02"), member("rke-cp02", ID=7)],
            "none of them on rke-cp03",
        ),
        (
            [
                *(member(node) for node in CPS),
                member("rke-cp01", ID=9, name="x-00000000", peerURLs=["https://10.72.0.99:2380"]),
            ],
            "belongs to no server",
        ),
        (
            [
                member("rke-cp01"),
                member("rke-cp02"),
                member("rke-cp03", peerURLs=["https://10.72.0.22:2380"]),
            ],
            "belongs to rke-cp02 and rke-cp03",
        ),
    ],
)
def test_a_wrong_list_fails(members, expected_text):
    outcome = run_gate(reply_on_all_servers(healthy(), listing(members)), "C.1")
    assert outcome.verdict == "FAIL"
    assert expected_text in outcome.text
    assert run_gate(reply_on_all_servers(healthy(), listing(members)), "B.5").verdict == "FAIL"


def test_a_member_with_a_generic_name_is_matched_by_address():
    members = [member("rke-cp01", name="default"), member("rke-cp02"), member("rke-cp03")]
    assert run_gate(reply_on_all_servers(healthy(), listing(members)), "C.1").verdict == "PASS"


def test_a_shared_name_prefix_does_not_match_a_node():
    """`rke-cp01` must not own `rke-cp01-old-1a2b3c4d`."""
    odd = member("rke-cp01", name="rke-cp01-old-1a2b3c4d", peerURLs=["https://10.72.0.9:2380"])
    outcome = run_gate(
        reply_on_all_servers(healthy(), listing([odd, member("rke-cp02"), member("rke-cp03")])),
        "C.1",
    )
    assert outcome.verdict == "FAIL"


@pytest.mark.parametrize("gate", ["B.5", "C.1"])
def test_a_dead_member_still_prints_started(gate):
    world = healthy()
    dead = health(CPS, dead=["rke-cp03"])
    stderr = f"{NOISE}Error: unhealthy cluster\ncommand terminated with exit code 1\n"
    for node in CPS[:2]:
        world.say(node, endpoint_health(node), Reply(dead, stderr, rc=1))
    for command in (member_list("rke-cp03"), endpoint_health("rke-cp03")):
        world.say("rke-cp03", command, Reply(stderr=NOT_EXECUTED[1], rc=1))
    outcome = run_gate(world, gate)
    assert outcome.verdict == "FAIL"
    assert "rke-cp01 reports that etcd on rke-cp03 is unhealthy" in outcome.text


@pytest.mark.parametrize("gate", ["B.5", "C.1"])
def test_two_clusters_fail(gate):
    world = healthy()
    world.say(
        "rke-cp03",
        member_list("rke-cp03"),
        Reply(listing((member(node) for node in CPS), cluster_id=222)),
    )
    outcome = run_gate(world, gate)
    assert outcome.verdict == "FAIL"
    assert "there are 2 etcd clusters" in outcome.text


@pytest.mark.parametrize("gate", ["B.5", "C.1"])
def test_two_clusters_fail_even_if_the_third_server_is_unreachable(gate):
    world = healthy()
    world.say(
        "rke-cp02",
        member_list("rke-cp02"),
        Reply(listing((member(node) for node in CPS), cluster_id=222)),
    )
    world.silence("rke-cp03")
    assert run_gate(world, gate).verdict == "FAIL"


def test_lists_that_differ_fail():
    world = healthy()
    lagging = listing([member("rke-cp01"), member("rke-cp02"), member("rke-cp03", ID=5)])
    world.say("rke-cp02", member_list("rke-cp02"), Reply(lagging))
    outcome = run_gate(world, "C.1")
    assert outcome.verdict == "FAIL"
    assert "the etcd member lists differ" in outcome.text


def test_member_order_is_ignored():
    world = healthy()
    world.say("rke-cp02", member_list("rke-cp02"), Reply(listing(member(n) for n in CPS[::-1])))
    assert run_gate(world, "C.1").verdict == "PASS"


@pytest.mark.parametrize("stderr", NOT_EXECUTED)
@pytest.mark.parametrize("build_command", [member_list, endpoint_health])
@pytest.mark.parametrize("gate", ["B.5", "C.1"])
def test_a_failed_exec_is_unknown(gate, build_command, stderr):
    assert callable(build_command)
    world = healthy()
    world.say("rke-cp02", build_command("rke-cp02"), Reply(stderr=stderr, rc=1))
    outcome = run_gate(world, gate)
    assert outcome.verdict == "UNKNOWN"
    assert "rke-cp02" in outcome.text
    assert '"level"' not in outcome.text


@pytest.mark.parametrize("gate", ["B.5", "C.1"])
def test_one_unreachable_server_is_unknown(gate):
    world = healthy()
    world.silence("rke-cp02", reason="rke-cp02: no answer within 10 s")
    outcome = run_gate(world, gate)
    assert outcome.verdict == "UNKNOWN"
    assert outcome.text == "rke-cp02: no answer within 10 s"


@pytest.mark.parametrize(
    "text",
    [
        "",
        "null",
        "[]",
        "{}",
        '{"header":{},"members":[]}',
        listing([]),
        listing([member("rke-cp01", ID="ddd67b312462fd7b")], cluster_id="a7ef944b95711739"),
        listing([member("rke-cp01"), member("rke-cp01")]),
        listing([member("rke-cp01", isLearner="false")]),
        listing([member("rke-cp01", ID=True)]),
        listing([member("rke-cp01", ID=2**64)]),
        "{'header': {'cluster_id': 1}, 'members': []}",
        "628170c800dbcee, started, n3, http://127.0.0.1:32380, http://127.0.0.1:32379, false\n",
        f"{NOISE}{listing(member(node) for node in CPS)}",
    ],
)
def test_a_list_that_cannot_be_read_is_unknown(text):
    world = healthy()
    world.say("rke-cp01", member_list("rke-cp01"), Reply(text))
    assert run_gate(world, "C.1").verdict == "UNKNOWN"


def test_health_that_leaves_a_member_out_is_unknown():
    world = healthy()
    world.say("rke-cp01", endpoint_health("rke-cp01"), Reply(health(CPS[:2])))
    outcome = run_gate(world, "C.1")
    assert outcome.verdict == "UNKNOWN"
    assert "does not include member" in outcome.text
    assert f"{IDS['rke-cp03']:x}" in outcome.text


@pytest.mark.parametrize("rc", [0, 1])
def test_health_that_contradicts_the_exit_status_is_unknown(rc):
    world = healthy()
    text = health(CPS) if rc else health(CPS, dead=["rke-cp02"])
    world.say("rke-cp01", endpoint_health("rke-cp01"), Reply(text, rc=rc))
    assert run_gate(world, "C.1").verdict == "UNKNOWN"


def test_an_alarm_is_unhealthy():
    text = (
        '[{"endpoint":"https://10.72.0.21:2379","health":false,"took":"1ms",'
        '"error":"Active Alarm(s): NOSPACE "}]'
    )
    world = healthy()
    world.say("rke-cp01", endpoint_health("rke-cp01"), Reply(text, "Error: unhealthy cluster", 1))
    outcome = run_gate(world, "C.1")
    assert outcome.verdict == "FAIL"
    assert "NOSPACE" in outcome.text


def test_an_etcd_pod_that_a_new_server_has_not_listed_yet_says_to_wait():
    world = healthy()
    world.say("rke-cp02", member_list("rke-cp02"), Reply(stderr=NOT_EXECUTED[2], rc=1))
    outcome = run_gate(world, "B.5")
    assert outcome.verdict == "UNKNOWN"
    assert "if RKE2 has just started there, wait" in outcome.text
