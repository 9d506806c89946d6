"""Tests of the lab's workstation, using the suite's own checks and real commands."""

import json
import stat

import pytest

from machines import dirs, encryption_faults, lab, precondition_faults, topology, workstation
from machines import inventory as lab_inventory
from rke2_acceptance.cluster.inventory import loader as inventory_file
from rke2_acceptance.cluster.queries.findings import check_all
from rke2_acceptance.cluster.queries.requests import WORKSTATION, HostCommand
from rke2_acceptance.cluster.transport import workstation as commands
from rke2_acceptance.components.preconditions import bastion
from rke2_acceptance.components.preconditions.ansible_hosts import (
    AnsibleHosts,
    check_ansible_inventory,
)
from rke2_acceptance.components.preconditions.checkouts import (
    Checkouts,
    check_infrastructure_checkout,
    check_required_adrs_merged,
)
from rke2_acceptance.components.preconditions.group_variables import (
    AnsibleGroupVariables,
    check_group_vars_match_inventory,
    check_network_settings_consistent,
)
from rke2_acceptance.components.preconditions.token_file import TokenFiles, check_join_token_file
from selftests.components.ceph.real_plans import CommandClient

TOKEN = "5ea1" * 8
WORKSTATION_FAULTS = [
    fault for fault in precondition_faults.FAULTS if fault.phase is topology.Phase.ZERO
]


def _run(request):
    return commands.run_local_command(request, 1 << 20)


@pytest.fixture
def cluster(state):
    """Create the workstation of a lab without RKE2 and return its inventory."""
    dirs.make_private_dir(state)
    commits = workstation.create_workstation(TOKEN)
    lab.LabState(topology.Phase.ZERO, "layers").save()
    text = lab_inventory.render_inventory(
        key="key",
        known_hosts="known_hosts",
        workstation_paths=workstation.INVENTORY_PATHS,
        group_vars=workstation.GROUP_VAR_NAMES,
        commits=commits,
        versions={"ansible-core": workstation.ANSIBLE_VERSION},
    )
    lab.get_inventory_path().write_text(text)
    return inventory_file.load_inventory(lab.get_inventory_path())


@pytest.fixture
def gates(cluster):
    """Return a function for each workstation-only gate of phase 0 that returns its findings."""
    client = CommandClient(_run)
    checkouts = Checkouts(cluster, client)
    return {
        "0.1": lambda: check_required_adrs_merged(checkouts.docs()),
        "0.2": lambda: check_infrastructure_checkout(checkouts.infrastructure()),
        "0.4": lambda: check_join_token_file(TokenFiles(cluster, client).join_token()),
        "0.5": lambda: check_ansible_inventory(
            AnsibleHosts(cluster, client).rendered_inventory(), cluster
        ),
        "0.7": lambda: check_all(
            lambda: check_network_settings_consistent(cluster),
            lambda: check_group_vars_match_inventory(
                AnsibleGroupVariables(cluster, client).configured_variables(), cluster
            ),
        ),
    }


@pytest.mark.thorough
def test_a_healthy_workstation_has_no_findings(gates):
    assert {gate: check() for gate, check in gates.items()} == dict.fromkeys(gates, ())


@pytest.mark.thorough
@pytest.mark.parametrize("fault", WORKSTATION_FAULTS, ids=lambda fault: fault.name)
def test_each_fault_fails_only_its_gate_and_can_be_undone(fault, gates):
    fault.activate()
    messages = {gate: "; ".join(check()) for gate, check in gates.items()}
    ((gate, message),) = [(gate, text) for gate, text in messages.items() if text]
    assert (gate, message) == (BY_FAULT[fault.name][0], message)
    assert BY_FAULT[fault.name][1] in message
    fault.deactivate()
    assert not any(check() for check in gates.values())


BY_FAULT = {
    "checkout-dirty": ("0.2", "main.yml"),
    "token-readable": ("0.4", "mode 0644"),
    "jump-missing": ("0.5", "rke-cp02"),
}


def test_every_workstation_fault_is_covered():
    assert [fault.name for fault in WORKSTATION_FAULTS] == list(BY_FAULT)


@pytest.mark.usefixtures("cluster")
def test_secret_files_are_private_and_not_committed(state):
    modes = {
        name: stat.S_IMODE((state / path).stat().st_mode)
        for name, path in {
            **workstation.INVENTORY_PATHS,
            "folder": workstation.WORKSTATION_DIR,
        }.items()
    }
    assert modes["node_token"] == modes["hosts_json"] == 0o600
    assert modes["ansible_playbook"] == modes["folder"] == 0o700
    assert TOKEN not in workstation.run_git("log", "--all", "--patch")


@pytest.mark.thorough
def test_the_fake_ansible_only_prints_the_pinned_version(cluster):
    text = commands.run_local_command(_build_ansible_command(cluster, "--version"), 1 << 20).text
    assert bastion.parse_tool_version(text, "ansible-core") == "2.21.3"
    refused = commands.run_local_command(_build_ansible_command(cluster, "site.yml"), 1 << 20)
    assert refused.rc == 2
    assert "only prints its version" in refused.stderr_text


def _build_ansible_command(cluster, argument):
    path = cluster.controller["ansible_playbook"]
    return HostCommand(WORKSTATION, f"{path} {argument}", 5.0)


@pytest.mark.thorough
def test_git_ignores_the_user_configuration(state, tmp_path, monkeypatch):
    settings = tmp_path / "gitconfig"
    settings.write_text("[commit]\n\tgpgSign = true\n[init]\n\tdefaultBranch = other\n")
    monkeypatch.setenv("GIT_CONFIG_GLOBAL", str(settings))
    monkeypatch.setenv("GIT_DIR", "/nonexistent")
    dirs.make_private_dir(state)
    workstation.create_workstation(TOKEN)
    assert workstation.run_git("rev-parse", "--abbrev-ref", "HEAD") == "main"


def test_plaintext_first_still_reads_what_was_encrypted():
    keys = {"aescbc": {"keys": [{"name": "aescbckey", "secret": "x"}]}}
    before = {"resources": [{"resources": ["secrets"], "providers": [keys, {"identity": {}}]}]}
    after = json.loads(encryption_faults.put_identity_provider_first(json.dumps(before)))
    assert after["resources"][0]["providers"] == [{"identity": {}}, keys]
