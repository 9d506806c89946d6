"""Tests that the routing variables are read where and as Ansible reads them, with real Git."""

import json

import pytest

from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.ceph.network.ceph_routing import CephRouting
from selftests.components.ceph.two_checkouts import TwoCheckouts, merge
from selftests.components.preconditions.git_helpers import LocalClient

ON = "natgw_ceph_routing_enabled: true\n"
OFF = "natgw_ceph_routing_enabled: false\n"
INVENTORY = "ansible/inventories/prod"
GROUPS = f"{INVENTORY}/group_vars"
ALL = f"{GROUPS}/all.yml"
MEMBERS = {"hosts": {"wetopi-natgw01": {}}}
HOSTS = json.dumps({"all": {"children": {"gateways": MEMBERS, "edge": MEMBERS, "workers": {}}}})
LAYOUTS = [
    ({ALL: ON, "ansible/roles/nat_gateway/defaults/main.yml": OFF}, True),
    ({ALL: ON, "ansible/roles/nat_gateway/vars/main.yml": OFF}, False),
    ({ALL: ON, f"{GROUPS}/all/vault.yml": "other: 1\n"}, False),
    ({f"{GROUPS}/all/a": OFF, f"{GROUPS}/all/b.yaml": ON, f"{GROUPS}/all/c.bak": OFF}, True),
    ({ALL: OFF, "ansible/playbooks/group_vars/all.yml": ON}, True),
    ({ALL: OFF, f"{GROUPS}/gateways.yml": ON, f"{GROUPS}/workers.yml": OFF}, True),
    ({f"{GROUPS}/gateways.yml": ON, f"{INVENTORY}/host_vars/wetopi-natgw01.yml": OFF}, False),
]


@pytest.fixture
def site(tmp_path):
    checkouts = TwoCheckouts(tmp_path)
    checkouts.workstation.write(f"{INVENTORY}/hosts.json", HOSTS)
    return checkouts


def read_config(site):
    return CephRouting(site.cluster, LocalClient()).config()


@pytest.mark.parametrize(("files", "enabled"), LAYOUTS)
def test_the_file_with_the_highest_precedence_decides(site, files, enabled):
    merge(site.workstation, files)
    assert read_config(site).variables.enabled is enabled


def test_only_a_merged_commit_enables_routing(site):
    commit = site.bastion.commit("Propose routing", **{ALL: ON})
    assert not read_config(site).variables.enabled
    site.bastion.fetch()
    config = read_config(site)
    assert config.variables.enabled
    assert config.commit == commit
    assert "the one on the controller is behind" in config.warnings[0]


@pytest.mark.parametrize(
    ("files", "message"),
    [
        ({ALL: f"{ON}password: [hunter2\n"}, "not a valid YAML"),
        ({ALL: f"{ON}natgw_ceph_address: '{{{{ hunter2 }}}}'\n"}, "not an IPv4 address"),
        ({f"{GROUPS}/gateways.yml": ON, f"{GROUPS}/edge.yml": OFF}, "two groups"),
    ],
)
def test_unclear_variables_are_inconclusive_and_not_quoted(site, files, message):
    merge(site.workstation, files)
    with pytest.raises(InconclusiveError, match=message) as error:
        read_config(site)
    assert "hunter2" not in str(error.value)


def test_the_file_of_a_group_is_not_ignored_if_the_gateway_has_unknown_groups(site):
    merge(site.workstation, {ALL: ON, f"{GROUPS}/gateways.yml": OFF})
    site.workstation.write(f"{INVENTORY}/hosts.json", HOSTS.replace("wetopi-natgw01", "natgw"))
    with pytest.raises(InconclusiveError, match="wetopi-natgw01 is missing"):
        read_config(site)


def test_a_gateway_without_a_group_gets_only_the_common_variables(site):
    merge(site.workstation, {ALL: ON, f"{GROUPS}/gateways.yml": OFF})
    site.workstation.write(f"{INVENTORY}/hosts.json", json.dumps({"all": MEMBERS}))
    assert read_config(site).variables.enabled


def test_diverged_checkouts_that_disagree_are_inconclusive(site):
    merge(site.bastion, {ALL: ON})
    merge(site.workstation, {ALL: OFF})
    with pytest.raises(InconclusiveError, match="their settings differ"):
        read_config(site)
