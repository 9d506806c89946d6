"""Tests of E.0: the content decides about a file that is only named like a secret."""

import subprocess

import pytest

from rke2_acceptance.cluster.queries.requests import WORKSTATION
from rke2_acceptance.components.preconditions.bastion import Provisioning
from rke2_acceptance.components.preconditions.leftover_files import query_file_contents
from selftests.components.gate_runner import run_gate
from selftests.components.installed import FIND, build_cilium_world, kubeconfigs
from selftests.components.world import Reply


def run_with_file(path):
    """Run E.0 with the result of the real `grep` on this file."""
    world = build_cilium_world()
    world.say(WORKSTATION, FIND, Reply(f"{path}\n"))
    observer = Provisioning(world.cluster, world)
    (request,) = next(query_file_contents(observer, {WORKSTATION: (str(path),)})).values()
    argv = ["/bin/sh", "-c", request.command]
    result = subprocess.run(argv, capture_output=True, text=True, check=False)
    assert result.stdout == ""
    world.say(WORKSTATION, request.command, Reply(stderr=result.stderr, rc=result.returncode))
    return run_gate(world, "E.0")


@pytest.mark.parametrize(
    "content",
    [kubeconfigs()[0], f'{{"client-key-data": "{"A" * 40}"}}', f"token: user-a:{'b' * 40}\r\n"],
    ids=["RKE2", "JSON", "token"],
)
def test_a_copy_under_another_name_fails(tmp_path, content):
    path = tmp_path / "lead's kubeconfig.txt"
    path.write_text(content)
    run_with_file(path).expect("FAIL", "was left behind")


@pytest.mark.parametrize("name", ["fix-kubeconfig.sh", "pre-addons-fase6.sha256"])
def test_a_file_without_a_credential_is_a_warning(tmp_path, name):
    path = tmp_path / name
    path.write_text("grep -v client-key-data: /etc/rancher/rke2/rke2.yaml\n")
    (warning,) = run_with_file(path).expect("PASS").facts["remarks"]
    assert "no credential was found" in warning


@pytest.mark.parametrize("name", ["rke2-admin-kubeconfig.tar.gz", "rke2.yaml.b64"])
def test_a_compressed_or_encoded_copy_fails(tmp_path, name):
    world = build_cilium_world()
    world.say(WORKSTATION, FIND, Reply(f"{tmp_path / name}\n"))
    run_gate(world, "E.0").expect("FAIL", "was left behind")


def test_a_file_that_cannot_be_read_is_inconclusive(tmp_path):
    run_with_file(tmp_path / "kubeconfig").expect("UNKNOWN")
