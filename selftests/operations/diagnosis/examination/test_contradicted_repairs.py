"""A card uses what the same run has read, and gives no advice that contradicts it."""

import json

import pytest

from rke2_acceptance.procedures.gates import Phase
from selftests.operations.health.harness import fault, reply
from selftests.passed import pass_all_before
from selftests.session.suite import suite

pytestmark = pytest.mark.thorough


def run(directory, *arguments, before=None, **scenario):
    """Run the command on the lab, and return its console as one line."""
    reports = directory / "reports"
    if before:
        pass_all_before(reports, before)
    path = directory / "scenario.yaml"
    path.write_text(json.dumps({"name": "test", **scenario}))
    options = ["--lab", f"--scenario={path}", f"--reports={reports}"]
    return " ".join(suite(*arguments, *options, is_command=True).text.split())


def test_servers_whose_ports_are_open_are_not_to_be_started(tmp_path):
    line = {"level": "warn", "msg": "failed", "error": "dial tcp 192.0.2.52:2380: i/o timeout"}
    broken = fault("start-fails", node="rke-cp03", etcd=f"{json.dumps(line)}\n" * 3)
    text = run(tmp_path, "health", "H13", **broken)
    assert "If it is a former server's" in text
    assert "Start the other servers" not in text


@pytest.mark.parametrize("state", ["MASTER", "BACKUP"])
def test_a_master_without_the_vip_is_named(tmp_path, state):
    entry = {"__REALTIME_TIMESTAMP": "1", "MESSAGE": f"(VI_1) Entering {state} STATE"}
    journal = reply("rke-cp01", "journalctl.*keepalived.*-o json", f"{json.dumps(entry)}\n")
    text = run(tmp_path, "health", "H24", **fault("vip-nowhere"), **journal)
    assert ("Restart keepalived on rke-cp01" in text) == (state == "MASTER")
    assert "check script" not in text


def test_the_taint_that_keeps_a_node_plugin_away_is_named(tmp_path):
    taint = fault("node-reserved", node="rke-platform02", key="example.com/hold")
    text = run(tmp_path, "health", "H20", **taint)
    assert "does not tolerate the taint example.com/hold of rke-platform02" in text


@pytest.mark.parametrize(("address", "warns"), [("10.72.0.20", True), ("10.72.0.21", False)])
def test_only_the_vip_is_no_address_to_advertise(tmp_path, address, warns):
    setting = fault("config-drop-in", node="rke-cp01", text=f"advertise-address: {address}\n")
    text = run(tmp_path, "run", "B.8", before=Phase.B, **setting)
    assert "GREEN" in text
    assert ("advertise-address is the VIP" in text) == warns


def test_preflight_names_the_user_of_the_cis_profile_and_the_flags_that_it_leaves_out(tmp_path):
    config = "profile: cis\nkube-scheduler-arg: [address=192.0.2.1]\n"
    path = "/etc/rancher/rke2/config.yaml"
    file = fault("file-on-host", host="rke-cp01", path=path, text=config, mode="0600")
    text = run(tmp_path, "preflight", "--server=rke-cp01", "--to=v1.36.3+rke2r1", **file)
    assert "preflight.etcd-user" in text
    assert "vm.overcommit_memory is" in text
    assert "the flags in kube-scheduler-arg" in text
