"""A secret in a condition, a pod's log or an Application's status is in no output of a run."""

import json

import pytest

from selftests.session.suite import suite

SECRETS = {name: f"Jm4{name}7Tq2Zx9c" for name in ("node", "passing", "policy", "log", "app")}
AGO = {"lastTransitionTime": "now-1h"}


def set_condition(kind, namespace, name, **condition):
    status = {"conditions": [condition | AGO]}
    return {"kind": kind, "namespace": namespace, "name": name, "merge": {"status": status}}


@pytest.mark.thorough
def test_a_health_run_quotes_them_without_the_secret(tmp_path):
    pods = {"label": "k8s-app=kube-dns"}
    objects = [
        set_condition(
            *("Deployment", "kube-system", "rke2-coredns-rke2-coredns"),
            type="ReplicaFailure",
            status="True",
            message=f"the policy forbids {SECRETS['policy']}",
        ),
        set_condition(
            *("Application", "argocd", "root"),
            type="ComparisonError",
            message=f"the chart rejects {SECRETS['app']}",
        ),
        set_condition(
            *("Node", "", "rke-platform01"),
            type="Ready",
            status="False",
            message=f"the runtime refuses {SECRETS['node']}",
        ),
        set_condition(
            "Node", "", "rke-platform02", type="Ready", status="True", message=SECRETS["passing"]
        ),
    ]
    log = pods | {"text": f"Error: cannot log on with {SECRETS['log']}"}
    faults = [{"pods-crash-loop": pods}, {"pod-log": log}]
    scenario = tmp_path / "scenario.yaml"
    scenario.write_text(json.dumps({"name": "secrets", "faults": faults, "objects": objects}))
    reports = tmp_path / "reports"

    result = suite("--lab", "-m", "health", "-v", f"--scenario={scenario}", f"--reports={reports}")

    assert result.status == 1, result.text
    files = [path for path in reports.rglob("*") if path.is_file()]
    output = "".join([result.text, *(path.read_text("latin-1") for path in files)])
    for words in ("chart rejects", "runtime refuses", "cannot log on with"):
        assert f"{words} [redacted]" in output
    assert [name for name, secret in SECRETS.items() if secret in output] == []
