"""Which health findings a maintenance excuses, and the parsers of its checks."""

from contextlib import suppress

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from rke2_acceptance.cluster.queries.findings import Finding, Urgency
from rke2_acceptance.cluster.queries.kube.nodes import parse_node_arguments
from rke2_acceptance.cluster.queries.results import ParseError
from rke2_acceptance.components.nodes.certificates import compute_digest
from rke2_acceptance.components.nodes.setting_values import reduce_settings
from rke2_acceptance.operations.roll_checks.maintenance import is_repaired
from rke2_acceptance.procedures.rolls.events import RollKind
from rke2_acceptance.procedures.rolls.state import NodeProgress, Roll
from selftests.components.nodes.config_text import parse_config


def finding(code, subject, *nodes, **fields):
    causes = tuple(f"node {name}" for name in nodes)
    return Finding("a problem", code=code, where=subject, symptom_of=causes, **fields)


@pytest.mark.parametrize(
    ("kind", "problem", "expected"),
    [
        ("certificates", finding("H1.expiry", "a", urgency=Urgency.NODE_DOWN), True),
        ("certificates", finding("H1.expiry", "b"), False),
        ("certificates", finding("H3.expiry", "a"), False),
        ("upgrade", finding("H1.expiry", "a"), False),
        ("restart", finding("H15.binary", "a"), False),
        ("restart", finding("H29.encryption", "a"), False),
        ("encryption-key", finding("H29.encryption", "encryption"), True),
        ("replace", finding("H16.not-ready", "a"), True),
        ("replace", finding("H16.not-ready", "b"), False),
        ("replace", finding("H30.unavailable", "shop/web", "a"), True),
        ("replace", finding("H30.unavailable", "shop/web", "a", "b"), False),
        ("replace", finding("H10.member", "b", "b", "a", suspects=["a"]), True),
        ("replace", finding("H10.member", "b", "b", "a", "c", suspects=["a", "c"]), False),
        ("replace", finding("H8.no-leader", "a", urgency=Urgency.CLUSTER_DOWN), False),
    ],
    ids=lambda value: (
        " ".join((value.id, *value.symptom_of)) if isinstance(value, Finding) else None
    ),
)
def test_a_roll_over_one_node_excuses_only_what_it_repairs(kind, problem, expected):
    roll = Roll("test", RollKind(kind), None, {"a": NodeProgress()})
    assert is_repaired(problem, roll) is expected


def test_settings_and_arguments_have_the_same_form():
    configured = parse_config("selinux: true\nretention: 5\nkubelet-arg: [--v=2, 'a=1,b=2']")
    running = parse_node_arguments(
        '["agent","--selinux","true","--retention","5",'
        '"--kubelet-arg","--v=2","--kubelet-arg","a=1,b=2"]'
    )
    assert configured == reduce_settings(running)


@settings(max_examples=60, derandomize=True, deadline=None)
@given(st.lists(st.sampled_from([*'[]{}",:- \n&*a1', "--a", "-----BEGIN CERTIFICATE-----"])))
def test_the_parsers_raise_only_parse_errors(parts):
    text = "".join(parts)
    assert compute_digest(text) == ""
    for parse in (parse_config, parse_node_arguments):
        with suppress(ParseError):
            assert isinstance(parse(text), dict)
