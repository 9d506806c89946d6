"""Each scenario of maintenance is stopped at its gate, with its cause, by the real commands."""

import json
import re

import pytest

from rke2_acceptance.lab.scenario import load_scenario
from selftests.scenarios.replay import SCENARIOS
from selftests.session.suite import suite

FILES = sorted((SCENARIOS / "rolls" / "maintenance").glob("*.yaml"))
NODE = "--node=rke-cp01"
CAUSES = {
    "config-changed": "kubelet-arg",
    "dead-first-server": "kubectl delete node",
    "encryption-not-declared": "does not have `secrets-encryption: true`",
    "first-server-without-server": "would found a new cluster",
    "key-not-rotated": "no server has a new encryption key",
    "member-left-over": "etcd still has its old member",
    "new-cluster-founded": "has founded a new cluster",
    "not-rebooted": "has not been rebooted",
    "not-restarted": "has not been restarted",
    "old-certificate-served": "the kubelet still serves its old certificate",
    "secrets-unreadable": "cannot read the re-encrypted Secrets",
}


@pytest.mark.thorough
@pytest.mark.parametrize("path", FILES, ids=lambda path: path.stem)
@pytest.mark.extended
def test_a_scenario_is_stopped_at_its_gate(path, tmp_path):
    ((gate, verdict),) = load_scenario(path).expect.items()
    kind = re.search(r"maintenance before (\S+)", path.read_text())[1]
    opening = [f"--kind={kind}", *([NODE] if kind == "replace" else [])]
    for step, options in (("before", opening), ("next", [NODE]), ("node", [NODE])):
        command = "--lab", f"--reports={tmp_path}", "-m", f"maintenance_{step}", *options
        if gate.startswith(step):
            break
        result = suite(*command)
        assert result.status == 0, result.screen

    result = suite(*command, f"--scenario={path}")

    lines = map(json.loads, (tmp_path / "lab" / "apply-log.jsonl").read_text().splitlines())
    verdicts = {line["gate"]: line["verdict"] for line in lines if line["kind"] == "gate"}
    assert verdicts[gate] == verdict, result.screen
    assert {name for name, other in verdicts.items() if other == "FAIL"} <= {gate}, result.screen
    assert result.status == (0 if verdict == "PASS" else 1)
    assert CAUSES[path.stem] in result.text, result.screen


@pytest.mark.thorough
@pytest.mark.parametrize("kind", ["encryption-key", "replace"])
@pytest.mark.extended
def test_a_good_roll_passes_in_separate_processes(kind, tmp_path):
    def run(step, *options):
        result = suite("--lab", f"--reports={tmp_path}", "-m", f"maintenance_{step}", *options)
        assert result.status == 0, result.screen

    run("before", f"--kind={kind}", *([NODE] if kind == "replace" else []))
    for name in ["rke-cp01"] if kind == "replace" else ["rke-cp01", "rke-cp02", "rke-cp03"]:
        run("next", f"--node={name}")
        run("node", f"--node={name}")
    run("after")
