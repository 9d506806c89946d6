"""Tests that a CLI which cannot pass under the CIS profile is named before the test starts."""

import json

import pytest
import yaml

from selftests.session.suite import ROOT, suite

CUSTOM_ADMISSION = {
    "host": "cp-1",
    "path": "/etc/rancher/rke2/config.yaml.d/admission.yaml",
    "text": "pod-security-admission-config-file: /etc/rancher/rke2/rke2-pss.yaml\n",
}
NEWER_CLI = {"host": "*", "command": "cilium version", "stdout": "cilium-cli: v0.19.3\n"}


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("change", "is_refused"),
    [
        ({}, True),
        ({"replies": [NEWER_CLI]}, False),
        pytest.param(
            {"faults": [{"file-on-host": CUSTOM_ADMISSION}]}, False, marks=pytest.mark.extended
        ),
    ],
    ids=["old-cli", "newer-cli", "custom-admission"],
)
def test_only_a_cli_that_cannot_pass_is_refused(tmp_path, change, is_refused):
    document = yaml.safe_load((ROOT / "inventories/examples/hardened.yaml").read_text())
    document["network"]["cni"] = "cilium"
    document["parts"].append("cilium-cli")
    document["operations"] = {"bin": "~/bin", "kubeconfig": "~/kubeconfig"}
    inventory = tmp_path / "inventory.yaml"
    inventory.write_text(yaml.safe_dump(document))
    scenario = tmp_path / "scenario.yaml"
    scenario.write_text(json.dumps({"name": "change", "healthy": True, **change}))

    result = suite(
        "--lab",
        f"--lab-inventory={inventory}",
        f"--scenario={scenario}",
        f"--reports={tmp_path / 'reports'}",
        "--gate=D2.connectivity",
    )

    assert result.status == int(is_refused), result.screen
    assert ("install cilium-cli v0.19.3 or newer" in result.text) is is_refused
