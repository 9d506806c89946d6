"""Tests that a gate claims nothing about a part that the cluster lacks."""

import json
from types import SimpleNamespace

import pytest
import yaml

from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.lab.child_process import LabProcess
from rke2_acceptance.procedures.gates import get_gate
from selftests.components.installed import build_cilium_world
from selftests.session.suite import suite


@pytest.mark.parametrize(
    ("gate_id", "part", "word"),
    [
        ("E.1", Part.KUBE_PROXY, "kube-proxy"),
        ("E.2", Part.HUBBLE, "Hubble"),
        ("E.5", Part.HUBBLE, "4244"),
        ("E.7", Part.HUBBLE, "Hubble"),
        ("E.7", Part.KUBE_PROXY, "kube-proxy"),
    ],
)
def test_a_claim_names_a_part_only_if_the_cluster_has_it(gate_id, part, word):
    gate = get_gate(gate_id)
    restricted = gate.restrict_claim(SimpleNamespace(has=lambda other: other is not part))
    assert word in gate.restrict_claim(build_cilium_world().cluster).title
    assert word not in restricted.title + restricted.short_title


@pytest.mark.thorough
def test_without_hubble_the_log_does_not_claim_it(tmp_path):
    original = LabProcess.write_inventory_only([f"--reports={tmp_path / 'original'}"])
    document = yaml.safe_load(original.read_text())
    document["parts"] = [
        "runbook-site",
        "keepalived",
        "cilium",
        "cilium-cli",
        "ceph",
        "argocd",
        "proxmox",
    ]
    inventory = tmp_path / "cluster.yaml"
    inventory.write_text(yaml.safe_dump(document))
    reports = tmp_path / "reports"
    target = ("--lab", f"--lab-inventory={inventory}", "--scenario=site-with-a-past")

    result = suite("--adopt=b,c,f6,e=Ada: the runbook", *target, f"--reports={reports}")

    assert result.status == 0, result.screen
    (log_file,) = reports.glob("lab*/apply-log.jsonl")
    lines = map(json.loads, log_file.read_text().splitlines())
    (record,) = (line for line in lines if line["kind"] == "gate" and line["gate"] == "E.7")
    assert (
        record["title"] == "Cilium has the pinned chart, VXLAN and no pool outside the pod network"
    )
    assert record["summary"] == record["title"]
    assert record["title"] in result.text
    assert "kube-proxy ran before Cilium" in result.text
