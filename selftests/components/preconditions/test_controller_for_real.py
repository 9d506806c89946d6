"""Phase 0 on other controllers: with real Ansible, with a Mac's tools, with keys left out."""

import json
import os
import sys
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from rke2_acceptance.components.preconditions.ansible_hosts import (
    AnsibleHosts,
    check_ansible_inventory,
)
from rke2_acceptance.components.preconditions.token_file import TokenFiles, check_join_token_file
from rke2_acceptance.drills.plan import PlanningClient
from rke2_acceptance.inventory.cluster import GroupVars
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.host import files
from rke2_acceptance.session.observers import get_observer_class
from selftests.components.preconditions.checkout_stand import Here, made, verdict
from selftests.components.preconditions.test_ansible_hosts import CLUSTER, JUMP, LOCAL, vms
from selftests.components.preconditions.test_proxmox import Answers
from selftests.components.preconditions.test_token_for_real import with_token

PLAYBOOK = Path(sys.executable).with_name("ansible-playbook")
ASTRAY = "ansible_ssh_common_args: -o ProxyJump=root@192.0.2.9"


def reached(folder, client, address="ansible_host", **top):
    path = folder / "hosts.json"
    everyone = {
        "hosts": vms() | {"localhost": LOCAL},
        "vars": {"ansible_ssh_args": f"-F {os.devnull}"},
    }
    path.write_text(json.dumps({"all": everyone, **top}).replace("ansible_host", address))
    path.chmod(0o600)
    cluster = replace(CLUSTER, controller={"hosts_json": path, "ansible_playbook": PLAYBOOK})
    return verdict(
        lambda: check_ansible_inventory(AnsibleHosts(cluster, client).rendered_inventory(), cluster)
    )


@pytest.mark.external
@pytest.mark.parametrize(
    ("file", "text", "expected", "words"),
    [
        ("host_vars/rke-cp01.yml", ASTRAY, "FAIL", "192.0.2.9"),
        ("group_vars/all.yml", ASTRAY, "PASS", ""),
        ("group_vars/all.yml", "ansible_port: 2", "FAIL", "port `2`"),
        ("group_vars/all.yml", "ansible_port: '{{ port }}'", "UNKNOWN", "made of other"),
        ("host_vars/rke-cp01.yml", f"ansible_ssh_common_args: !unsafe {JUMP}", "PASS", ""),
    ],
)
def test_variables_beside_the_file_by_real_ansible(
    file, text, expected, words, *, tmp_path, monkeypatch
):
    monkeypatch.setenv("ANSIBLE_HOME", str(tmp_path / "home"))
    (tmp_path / file).parent.mkdir()
    (tmp_path / file).write_text(text)
    found, said = reached(tmp_path, Here())
    assert (found, words in said) == (expected, True), said


@pytest.mark.parametrize("form", [{"_meta": {"hostvars": {}}}, {"address": "ansible_ssh_host"}])
def test_an_empty_meta_and_the_older_name_of_the_address(form, tmp_path):
    assert reached(tmp_path, Here(), **form) == ("PASS", "")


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

    class Mac(Here):
        def _answer(self, request):
            client = Answers(**bsd) if request.command.startswith(tuple(bsd)) else Here()
            return client.send([request])[request]

    monkeypatch.setattr(files, "sys", SimpleNamespace(platform="darwin"))
    checkout = made(tmp_path / "infrastructure")
    token = TokenFiles(checkout.cluster(node_token=with_token(checkout)), Mac())
    assert verdict(lambda: check_join_token_file(token.join_token()))[0] == expected
    assert reached(tmp_path, Mac())[0] == expected


@pytest.mark.parametrize(
    "name",
    [
        *("checkouts.docs", "checkouts.infrastructure", "checkouts.of_the_plan", "token_file.seen"),
        *("ansible_hosts.rendered", "group_variables.named", "controller.ready"),
    ],
)
def test_a_key_that_is_left_out_is_named_and_stops_no_plan(name):
    noun, question = name.split(".")
    tofu, named = replace(CLUSTER.tofu, on_workstation=True), GroupVars("all.yml", {"vip": "a"})
    cluster = replace(CLUSTER, controller={}, tofu=tofu, group_vars=named)
    getattr(get_observer_class(noun)(cluster, PlanningClient(cluster)), question)()
    with pytest.raises(InconclusiveError, match="add `controller: "):
        getattr(get_observer_class(noun)(cluster, Answers()), question)()
