"""`restore before` refuses to stop a node on which RKE2 would not start again."""

import pytest

from rke2_acceptance.components.nodes.setting_values import reduce_settings
from rke2_acceptance.lab.components.nodes.start_faults import inject_closed_port
from rke2_acceptance.lab.components.rolls.installer import install_rke2
from rke2_acceptance.lab.model.host import LinkState
from rke2_acceptance.operations.restore.startup import describe_changes_since_snapshot
from selftests.operations.restore.harness import AGENT, CONFIG, FIRST, SECOND, THIRD, WITHOUT_API
from selftests.operations.rolls.test_gate_refusals import CLUSTER

SECRET = "Zq7vKd93Hn4tRb82Wy6s"


def add_settings(lab, host, text):
    lab.world.hosts[host].files.add_directory(f"{CONFIG}.d", 0o755)
    lab.world.hosts[host].files.add_file(f"{CONFIG}.d/50-later.yaml", text.encode())


def test_the_start_rules_apply_to_every_node_and_can_be_accepted(lab):
    add_settings(lab, FIRST, "etcd-snapshot-retention: 7d")
    add_settings(lab, SECOND, "resolv-conf: /etc/missing.conf\nnode-name: other")
    add_settings(lab, THIRD, "service-cidr: 10.99.0.0/16")
    add_settings(lab, AGENT, f"server: http://rke-cp01:9345\ntoken: {SECRET}")
    lab.on(AGENT, "echo >/etc/rancher/node/password")
    lab.world.hosts[AGENT].mounts.append("/dev/sdb1 /var/lib ext4 rw,noexec 0 0")
    result = lab.before()
    assert result.failures.keys() == {"startup"}
    for problem in (
        "`etcd-snapshot-retention` is not",
        "/etc/missing.conf",
        "another node",
        "password is empty",
        "mounted with noexec",
        "`service-cidr`",
        "URL of a supervisor",
        '--accept="startup: REASON"',
    ):
        assert problem in result.text
    assert SECRET not in result.text
    assert lab.workspace.load() is None
    result = lab.before(accepted={"startup": "I know better"})
    assert not result.failures
    assert result.accepted == ["startup"]


@pytest.mark.thorough
def test_the_start_rules_need_no_api_and_skip_a_server_that_is_off(lab):
    add_settings(lab, THIRD, "etcd-snapshot-retention: 7d")
    lab.disconnect(THIRD)
    lab.on(SECOND, "rke2-killall.sh")
    lab.pass_time()
    options = {"off": {THIRD: "unplugged"}, "accepted": WITHOUT_API}
    lab.begin(**options)
    add_settings(lab, AGENT, "node-label: [")
    assert "50-later.yaml" in lab.before(**options).failures["startup"]


@pytest.mark.thorough
def test_a_rollback_is_checked_against_the_old_version_and_shows_later_settings(lab):
    install_rke2(lab.world, lab.world.hosts[SECOND], "v1.37.0+rke2r1")
    add_settings(lab, SECOND, f"kube-apiserver-arg: [newer-flag={SECRET}]")
    result = lab.before(is_rollback=True)
    assert not result.failures, result.text
    assert f"{SECOND}: `kube-apiserver-arg` (newer-flag)" in result.text
    assert FIRST not in "".join(line for label, line in result.rows if label == "config")
    assert SECRET not in result.text


def test_a_setting_that_the_installed_version_has_removed_is_refused(lab):
    add_settings(lab, AGENT, "kubelet-arg: [pod-infra-container-image=pause]")
    assert "does not start from" in lab.before().failures["startup"]


def test_changes_since_the_snapshot_are_grouped_and_show_no_secret():
    first, second, third = CLUSTER.control_planes[:3]
    old = reduce_settings({"token": ["********"], "kubelet-arg": ["v=2"]})
    new = reduce_settings({"token": [SECRET], "kubelet-arg": ["v=2", SECRET], "cni": ["cilium"]})
    on_disk = dict.fromkeys([first, second, third], new)
    _, cni, flags, missing = describe_changes_since_snapshot(on_disk, {first: old, second: old})
    assert first.name in cni
    assert second.name in cni
    assert "cilium" in cni
    assert "`kubelet-arg`" in flags
    assert SECRET not in flags
    assert third.name in missing
    assert describe_changes_since_snapshot({first: old}, {first: old}) == []


@pytest.mark.parametrize("name", [AGENT, pytest.param(THIRD, marks=pytest.mark.thorough)])
def test_a_node_that_did_not_answer_before_is_checked_before_its_start(lab, name):
    host = lab.world.hosts[name]
    add_settings(lab, name, "resolv-conf: /etc/missing.conf")
    lab.on(name, "rke2-killall.sh")
    lab.disconnect(name)
    lab.begin(off={name: "unplugged"}, accepted={"quorum": "a server may be off"})
    lab.advance("start")
    lab.call(setattr, host, "link", LinkState.UP)
    lab.step("next", back=(name,))
    refusal = lab.advance().failures["action"]
    assert "/etc/missing.conf" in refusal
    assert f'--accept="startup {name}: REASON"' in refusal
    assert {words[0] for words in lab.accept(f"startup {name}").steps} == {name}


@pytest.mark.parametrize(("port", "is_stopped"), [(2379, True), (2380, True), (6443, False)])
def test_a_blocked_port_of_etcd_stops_the_restore_until_it_is_accepted(lab, port, is_stopped):
    lab.set_limits(connect=0.01)
    inject_closed_port(lab.world, SECOND, port)
    result = lab.before()
    assert list(result.failures) == ["startup"] * is_stopped
    if is_stopped:
        assert f"listens on TCP {port}" in result.text
        assert '--accept="startup: REASON"' in result.text
        assert not lab.before(accepted={"startup": "the restart opens it"}).failures
