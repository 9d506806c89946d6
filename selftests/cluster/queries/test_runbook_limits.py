"""A gate's record has the limits that it has really applied, if they exceed the runbook's."""

import re

import pytest

from rke2_acceptance.cluster.inventory.limits import Limits
from rke2_acceptance.cluster.queries.polling import node_join_policy
from rke2_acceptance.cluster.queries.runbook_limits import (
    RAISED_LIMITS_FACT,
    RUNBOOK_LIMITS,
    apply_limit,
    collect_raised_limits,
    format_raised_limits,
)
from selftests.project.tree import ROOT
from selftests.session.suite import log_lines, suite


@pytest.mark.parametrize(
    ("key", "seconds", "is_raised"),
    [("vip_failover", 30, True), ("vip_failover", 10, False), ("pod_ready", 9000, False)],
)
def test_only_a_value_above_the_runbooks_is_raised(key, seconds, is_raised):
    with collect_raised_limits() as raised:
        assert apply_limit(key, seconds) == seconds
        apply_limit(key, 1)
    assert raised == ({key: seconds} if is_raised else {})


def test_a_limit_counts_only_where_it_is_applied():
    limits = Limits(worker_registered=900, pvc_bound=900)
    node_join_policy(limits)
    with collect_raised_limits() as raised:
        assert not raised
        node_join_policy(limits)
    assert format_raised_limits(raised) == "passed with worker_registered raised from 600 to 900 s"


def test_every_timeout_of_the_runbook_is_watched():
    source = (ROOT / "rke2_acceptance/cluster/inventory/limits.py").read_text("utf-8")
    keys = re.findall(r'(\w+): float = \S+\n +"""Runbook', source)
    # A longer wait for the isolated pod is stricter.
    timeouts = {key for key in keys if not key.endswith("_poll")} - {"netpol_probe"}
    assert timeouts == RUNBOOK_LIMITS.keys() - {"outage_longest", "outage_window"}


@pytest.mark.thorough
def test_a_run_logs_the_limit_only_for_the_gates_that_apply_it(tmp_path):
    scenario = tmp_path / "raised.yaml"
    scenario.write_text("name: raised\nfaults:\n  - limit: {name: vip_settle, value: 77}\n")
    options = ("--lab", f"--reports={tmp_path}", f"--scenario={scenario}", "--attest=0.3=seen")
    result = suite("-m", "gate_0 or gate_b", "--operator=Ada", *options)
    deviation = "passed with vip_settle raised from 10 to 77 s"
    assert f"deviation: B.2 {deviation}" in result.text
    facts = {line["gate"]: line["facts"] for line in log_lines(tmp_path) if line["kind"] == "gate"}
    raised = {gate for gate in facts if RAISED_LIMITS_FACT in facts[gate]}
    assert raised == {"B.2", "B.3"}
    assert facts["B.2"][RAISED_LIMITS_FACT] == deviation
