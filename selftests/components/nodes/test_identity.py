"""Tests of the cluster ID, which is one string, None before phase B, or inconclusive."""

import hashlib

import pytest

from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.nodes.identity import Identity
from selftests.components.texts import CA, CAT_CA, GET_NAMESPACE, TLS, UID
from selftests.components.world import Reply, healthy

FIRST = "rke-cp01"
ABSENT = Reply(stderr=f"cat: {TLS}/server-ca.crt: No such file or directory\n", rc=1)


def identity(world, node=FIRST):
    return Identity(world.cluster, world).cluster_id(world.cluster.node(node))


def test_the_id_is_the_same_on_every_server():
    world = healthy()
    expected = f"{hashlib.sha256(CA.encode()).hexdigest()}:{UID}"
    assert {identity(world, node.name) for node in world.cluster.control_planes} == {expected}


def test_the_id_is_none_before_phase_b():
    assert identity(healthy(["rke-cp02"])) is None


@pytest.mark.parametrize(
    ("command", "reply"),
    [
        (CAT_CA, Reply(stderr="cat: x: Permission denied\n", rc=1)),
        (CAT_CA, Reply(stderr="sudo: a password is required\n", rc=1)),
        (CAT_CA, Reply(silent="rke-cp01: no answer within 15 s")),
        (CAT_CA, Reply("")),
        (CAT_CA, Reply("not a certificate")),
        (CAT_CA, Reply(CA, stderr=ABSENT.stderr, rc=1)),
        (GET_NAMESPACE, Reply(silent="rke-cp01: no answer within 20 s")),
        (GET_NAMESPACE, Reply(stderr="The connection to the server was refused\n", rc=1)),
        (GET_NAMESPACE, Reply('{"kind": "Namespace", "metadata": {"name": "kube-system"}}')),
        (
            GET_NAMESPACE,
            Reply('{"kind":"Namespace","metadata":{"name":"default","uid":"' + UID + '"}}'),
        ),
        (GET_NAMESPACE, Reply('{"kind":"Namespace","metadata":{"name":"kube-system","uid":"x"}}')),
    ],
)
def test_an_unreadable_id_is_inconclusive(command, reply):
    world = healthy()
    world.say(FIRST, command, reply)
    with pytest.raises(InconclusiveError):
        identity(world)
