"""Tests that `explain`, `status` and the `nodes` marker follow the cluster's inventory."""

import pytest

from rke2_acceptance.cli import catalog
from rke2_acceptance.cluster.inventory.loader import load_inventory
from rke2_acceptance.common.workstation.installation import EXAMPLES_DIR
from rke2_acceptance.lab.model import layout
from rke2_acceptance.procedures.gates import build_graph
from rke2_acceptance.records.applylog.chain import LOG_FILE
from rke2_acceptance.records.report import command
from rke2_acceptance.session.checks import collection

EXAMPLE = EXAMPLES_DIR / "load-balancer.yaml"
CLUSTER = load_inventory(EXAMPLE)


def test_explain_uses_no_words_of_the_runbook_s_site_for_another_cluster(capsys, monkeypatch):
    monkeypatch.setenv("RKE2_INVENTORY", str(EXAMPLE))
    assert catalog.explain([gate.id for gate in build_graph(CLUSTER).gates]) == 0
    output = capsys.readouterr().out.lower()
    assert "c.6: one server stopped" in output
    for word in ("wetopi", "runbook", "vip", "bastion", "cp0", "10.68.", "platform", "cilium"):
        assert word not in output


def test_explain_says_why_a_gate_or_a_check_is_left_out(capsys):
    assert catalog.explain(["C.5", "keepalived", f"--inventory={EXAMPLE}"]) == 0
    assert capsys.readouterr().out.count("left out    this cluster has no keepalived") == 2


@pytest.mark.parametrize(
    ("role", "nodes"), [("server", CLUSTER.control_planes), ("agent", CLUSTER.workers)]
)
def test_the_nodes_marker_takes_the_roles_of_the_inventory(role, nodes):
    selected = collection._expand_nodes_marker(pytest.mark.nodes(role).mark, CLUSTER)
    assert selected == [node.name for node in nodes]


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ([], CLUSTER.name),
        ([f"--inventory={EXAMPLE}"], CLUSTER.name),
        (["--lab"], "lab"),
        (["--lab", f"--lab-inventory={EXAMPLE}"], layout._derive_name(CLUSTER)),
    ],
)
def test_the_log_is_chosen_like_the_cluster_of_a_run(tmp_path, monkeypatch, options, expected):
    monkeypatch.setenv("RKE2_INVENTORY", str(EXAMPLE))
    for name in {"another", "lab", CLUSTER.name, expected}:
        (tmp_path / name).mkdir()
        (tmp_path / name / LOG_FILE).touch()
    parsed = command.build_parser().parse_args(["status", f"--reports={tmp_path}", *options])
    assert command._find_cluster_directories(parsed) == [tmp_path / expected]
