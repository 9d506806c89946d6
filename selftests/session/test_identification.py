"""A cluster is gone only if every server says so."""

from types import SimpleNamespace

import pytest

from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.nodes.identity import Identity

DOWN = InconclusiveError("down")


def identify(answers, *, expects_cluster=True):
    def read_identity(node):
        if node.answer is DOWN:
            raise DOWN
        return node.answer

    nodes = [
        SimpleNamespace(name=f"s{index}", answer=answer) for index, answer in enumerate(answers, 1)
    ]
    observer = SimpleNamespace(
        cluster=SimpleNamespace(control_planes=nodes), cluster_id=read_identity
    )
    return Identity.identify(observer, expects_cluster=expects_cluster)


@pytest.mark.parametrize(
    ("answers", "expected"),
    [
        ([DOWN, "id", None], ("id", None)),
        ([None, None, None], (None, None)),
        ([None, None, DOWN], (None, "down")),
        ([DOWN, None, None], (None, "down")),
    ],
)
def test_the_cluster_is_gone_only_if_every_server_lacks_a_ca(answers, expected):
    assert identify(answers) == expected


def test_one_server_without_a_ca_leaves_the_cluster_unidentified():
    identity, reason = identify([None, "id", "id"])
    assert identity is None
    assert "s1: has no CA, although s2 has one" in reason


def test_before_there_is_a_cluster_the_first_answer_is_enough():
    assert identify([None, DOWN], expects_cluster=False) == (None, None)
