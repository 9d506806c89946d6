"""Checks that do not apply to a cluster, in whole runs."""

import json
from pathlib import Path

import pytest
import yaml

from rke2_acceptance.lab.child_process import LabProcess
from selftests.session.suite import ROOT, suite

REASON = "this cluster has no keepalived"


@pytest.mark.thorough
def test_a_check_is_left_out_everywhere_once_its_failure_has_been_reported(tmp_path):
    scenario, metrics = tmp_path / "scenario.yaml", tmp_path / "health.prom"
    scenario.write_text("name: stopped\nfaults: [{keepalived-stopped: node2.example.com}]\n")
    example = ROOT / "inventories/examples/dual-stack.yaml"
    lab = LabProcess.start([f"--reports={tmp_path}", f"--lab-inventory={example}"])

    def run(*options):
        target = f"--inventory={lab.inventory}", f"--reports={tmp_path}/reports"
        return suite("-m", "health", *target, *options)

    try:
        lab.apply_scenario(scenario)
        assert run("--check=H24", f"--prometheus={metrics}").status == 1
        document = yaml.safe_load(lab.inventory.read_text())
        document["parts"].remove("keepalived")
        document["network"]["endpoint"] = document["network"].pop("vip").partition("/")[0]
        lab.inventory.write_text(yaml.safe_dump(document))
        first = run("--check=H24", f"--prometheus={metrics}")
        second = run("--check=H12,H24", "--format=json", f"--prometheus={metrics}")
    finally:
        lab.stop()

    assert (first.status, "H24.left-out" in first.text) == (1, True), first.text
    assert second.status == 0, second.text
    result, _ = json.JSONDecoder().raw_decode(second.screen, second.screen.index("{\n"))
    assert [check["id"] for check in result["checks"]] == ["H12"]
    (entry,) = result["left_out"]
    assert (entry["check"], entry["portion"]) == ("H24", "")
    assert entry["reason"].startswith(f"{REASON} (its last result was FAIL")
    assert REASON in Path(result["report"]).read_text()
    (sample,) = (line for line in metrics.read_text().splitlines() if 'check="H24"' in line)
    assert sample.startswith("rke2_health_left_out{")

    refused = run("--check=H24")
    assert (refused.status, f"H24 keepalived: {REASON}" in refused.text) == (4, True), refused.text
