"""The controller's side of the lab, judged by the suite's own gates on real commands."""

import json
import stat

import pytest

from machines import dirs, encryption_faults, lab, precondition_faults, topology, workstation
from machines import inventory as lab_inventory
from rke2_acceptance.components.preconditions.ansible_hosts import (
    AnsibleHosts,
    check_ansible_inventory,
)
from rke2_acceptance.components.preconditions.bastion import tools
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
from rke2_acceptance.inventory import loader as inventory_file
from rke2_acceptance.queries.findings import check_all
from rke2_acceptance.queries.requests import WORKSTATION, HostCommand
from rke2_acceptance.transport import workstation as commands
from selftests.components.ceph.real_plans import Commands

TOKEN = "5ea1" * 8
ON_CONTROLLER = [
    fault for fault in precondition_faults.FAULTS if fault.phase is topology.Phase.ZERO
]


def _run(request):
    return commands.run_local_command(request, 1 << 20)


@pytest.fixture
def cluster(state):
    """The laid-out controller of a lab without RKE2, as its inventory tells of it."""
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
    """What speaks against each gate of phase 0 that is asked of the controller alone."""
    client = Commands(_run)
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


def test_nothing_speaks_against_it(gates):
    assert {gate: ask() for gate, ask in gates.items()} == dict.fromkeys(gates, ())


@pytest.mark.parametrize("fault", ON_CONTROLLER, ids=lambda fault: fault.name)
def test_each_fault_is_found_by_its_gate_alone_and_mended(fault, gates):
    fault.activate()
    found = {gate: "; ".join(ask()) for gate, ask in gates.items()}
    ((gate, says),) = [(gate, said) for gate, said in found.items() if said]
    assert (gate, says) == (BY_FAULT[fault.name][0], says)
    assert BY_FAULT[fault.name][1] in says
    fault.deactivate()
    assert not any(ask() for ask in gates.values())


BY_FAULT = {
    "checkout-dirty": ("0.2", "main.yml"),
    "token-readable": ("0.4", "mode 0644"),
    "jump-missing": ("0.5", "rke-cp02"),
}


def test_the_faults_named_here_are_all_there_are():
    assert [fault.name for fault in ON_CONTROLLER] == list(BY_FAULT)


@pytest.mark.usefixtures("cluster")
def test_what_is_private_is_private_from_the_start(state):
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


def test_ansible_tells_the_pinned_version_and_no_more(cluster):
    text = commands.run_local_command(_asked(cluster, "--version"), 1 << 20).text
    assert tools.parse_tool_version(text, "ansible-core") == "2.21.3"
    refused = commands.run_local_command(_asked(cluster, "site.yml"), 1 << 20)
    assert refused.rc == 2
    assert "only tells its version" in refused.stderr_text


def _asked(cluster, argument):
    path = cluster.controller["ansible_playbook"]
    return HostCommand(WORKSTATION, f"{path} {argument}", 5.0)


def test_git_heeds_no_setting_of_the_operator(state, tmp_path, monkeypatch):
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
