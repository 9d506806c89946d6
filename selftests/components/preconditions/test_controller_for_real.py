"""Tests of phase 0 on other workstations: real Ansible, macOS tools and missing inventory keys."""

import json
import os
import sys
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from rke2_acceptance.cluster.inventory.cluster import GroupVars
from rke2_acceptance.cluster.queries.host import files
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.preconditions.ansible_hosts import (
    AnsibleHosts,
    check_ansible_inventory,
)
from rke2_acceptance.components.preconditions.token_file import TokenFiles, check_join_token_file
from rke2_acceptance.drills.plan import PlanningClient
from rke2_acceptance.session.observers import get_observer_class
from selftests.components.preconditions.git_helpers import LocalClient, get_outcome, make_checkout
from selftests.components.preconditions.test_ansible_hosts import CLUSTER, JUMP, LOCAL, vms
from selftests.components.preconditions.test_proxmox import CannedClient
from selftests.components.preconditions.test_token_for_real import with_token

PLAYBOOK = Path(sys.executable).with_name("ansible-playbook")
WRONG_JUMP = "ansible_ssh_common_args: -o ProxyJump=root@192.0.2.9"


def check_hosts_file(directory, client, address="ansible_host", **top):
    path = directory / "hosts.json"
    everyone = {
        "hosts": vms() | {"localhost": LOCAL},
        "vars": {"ansible_ssh_args": f"-F {os.devnull}"},
    }
    path.write_text(json.dumps({"all": everyone, **top}).replace("ansible_host", address))
    path.chmod(0o600)
    cluster = replace(CLUSTER, controller={"hosts_json": path, "ansible_playbook": PLAYBOOK})
    return get_outcome(
        lambda: check_ansible_inventory(AnsibleHosts(cluster, client).rendered_inventory(), cluster)
    )


@pytest.mark.external
@pytest.mark.parametrize(
    ("file", "text", "expected", "message"),
    [
        ("host_vars/rke-cp01.yml", WRONG_JUMP, "FAIL", "192.0.2.9"),
        ("group_vars/all.yml", WRONG_JUMP, "PASS", ""),
        ("group_vars/all.yml", "ansible_port: 2", "FAIL", "port `2`"),
        ("group_vars/all.yml", "ansible_connection: '{{ type }}'", "UNKNOWN", "is a template"),
        ("group_vars/all.yml", "$ANSIBLE_VAULT;1.1;AES256\n3030\n", "PASS", ""),
        ("host_vars/rke-cp01.yml", f"ansible_ssh_common_args: !unsafe {JUMP}", "PASS", ""),
    ],
)
def test_variables_beside_the_file_by_real_ansible(
    file, text, expected, message, *, tmp_path, monkeypatch
):
    monkeypatch.setenv("ANSIBLE_HOME", str(tmp_path / "home"))
    (tmp_path / file).parent.mkdir()
    (tmp_path / file).write_text(text)
    observed, output = check_hosts_file(tmp_path, LocalClient())
    assert (observed, message in output) == (expected, True), output


@pytest.mark.parametrize("form", [{"_meta": {"hostvars": {}}}, {"address": "ansible_ssh_host"}])
def test_an_empty_meta_and_the_older_name_of_the_address(form, tmp_path):
    assert check_hosts_file(tmp_path, LocalClient(), **form) == ("PASS", "")


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("stat", "expected"),
    [
        ((b"600 ada staff Regular File\n", b"", 0), "PASS"),
        ((b"644 ada staff Regular File\n", b"", 0), "FAIL"),
        ((b"600 ada staff Symbolic Link\n", b"", 0), "FAIL"),
        ((b"", b"stat: x: stat: No such file or directory\n", 1), "FAIL"),
        ((b"", b"stat: x: stat: Permission denied\n", 1), "UNKNOWN"),
    ],
)
def test_token_and_hosts_with_a_macs_tools(stat, expected, tmp_path, monkeypatch):
    bsd = {
        "/usr/bin/stat -f '%Lp %Su %Sg %HT' ": stat,
        "stat -c": (b"", b"stat: illegal option -- c\n", 1),
        "wc -lc": (b"       1      33\n", b"", 0),
    }

    class Mac(LocalClient):
        def _answer(self, request):
            client = (
                CannedClient(**bsd) if request.command.startswith(tuple(bsd)) else LocalClient()
            )
            return client.send([request])[request]

    monkeypatch.setattr(files, "sys", SimpleNamespace(platform="darwin"))
    checkout = make_checkout(tmp_path / "infrastructure")
    token = TokenFiles(checkout.cluster(node_token=with_token(checkout)), Mac())
    assert get_outcome(lambda: check_join_token_file(token.join_token()))[0] == expected
    assert check_hosts_file(tmp_path, Mac())[0] == expected


@pytest.mark.parametrize(
    "name",
    [
        *("checkouts.docs", "checkouts.infrastructure", "checkouts.tofu_plan_checkout"),
        *("token_file.join_token", "ansible_hosts.rendered_inventory"),
        *("group_variables.configured_variables", "controller.state"),
    ],
)
def test_a_missing_key_is_named_and_does_not_stop_a_dry_run(name):
    fixture_name, query_name = name.split(".")
    tofu, group_vars = (
        replace(CLUSTER.tofu, on_workstation=True),
        GroupVars("all.yml", {"vip": "a"}),
    )
    cluster = replace(CLUSTER, controller={}, tofu=tofu, group_vars=group_vars)
    getattr(get_observer_class(fixture_name)(cluster, PlanningClient(cluster)), query_name)()
    with pytest.raises(InconclusiveError, match="add `controller: "):
        getattr(get_observer_class(fixture_name)(cluster, CannedClient()), query_name)()
