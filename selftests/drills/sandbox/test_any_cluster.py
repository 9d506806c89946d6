"""Tests that the test pods fit clusters with the CIS profile, without agents or without taints."""

import json

from rke2_acceptance.cluster.inventory.loader import load_inventory
from rke2_acceptance.common.workstation.installation import EXAMPLES_DIR
from rke2_acceptance.drills.sandbox.manifests import PodSpec, build_namespace, build_pod


def build_spec(example, **fields):
    cluster = load_inventory(EXAMPLES_DIR / f"{example}.yaml")
    manifest = build_pod("test", PodSpec("web", "nginx", **fields), "run", cluster)
    return json.loads(manifest.body)["spec"]


def test_a_pod_meets_the_restricted_level_under_the_cis_profile():
    spec = build_spec("hardened", writable_paths=("/run",))
    (container,) = spec["containers"]
    assert spec["securityContext"]["runAsNonRoot"] is True
    assert spec["securityContext"]["runAsUser"] > 0
    assert container["securityContext"] == {
        "allowPrivilegeEscalation": False,
        "capabilities": {"drop": ["ALL"]},
        "seccompProfile": {"type": "RuntimeDefault"},
    }
    assert spec["volumes"] == [{"name": container["volumeMounts"][0]["name"], "emptyDir": {}}]
    assert '/enforce": "restricted"' in build_namespace("test", "run", restricted=True).body


def test_only_a_cluster_without_agents_gets_pods_that_tolerate_servers():
    keys = [toleration["key"] for toleration in build_spec("single-server")["tolerations"]]
    assert "CriticalAddonsOnly" in keys
    assert "tolerations" not in build_spec("load-balancer")
