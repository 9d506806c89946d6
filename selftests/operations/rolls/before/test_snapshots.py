"""A roll needs a verified snapshot with a copy before it starts, and a snapshot afterwards."""

import hashlib
import json
import subprocess
import time

import pytest

from rke2_acceptance.cluster.queries.requests import HostCommand
from rke2_acceptance.lab.components.restore.snapshots import build_snapshot
from rke2_acceptance.operations.roll_checks import preflight, snapshots
from rke2_acceptance.procedures.rolls.events import EventType, RollKind
from selftests.components.backup.builder import compress, overwrite
from selftests.operations.health.harness import fault, reply
from selftests.operations.rolls.harness import TARGET

pytestmark = pytest.mark.thorough


GATES = ["before.snapshot", "before.snapshot-copy"]
PAGES = b"snapshot" * 128
CONTENT = PAGES + hashlib.sha256(PAGES).digest()


def save(lab, node, *, age=5, content=CONTENT, prefix="pre-upgrade", suffix=""):
    """Put a snapshot of that age on a node, and return its name."""
    host = lab.lab.world.hosts[node]
    name = f"{prefix}-{node}-{lab.lab.world.now(host).timestamp() - age:.0f}{suffix}"
    host.files.add_file(f"{host.snapshots_dir}/{name}", content, 0o600)
    return name


def copy(lab, host, name, content=CONTENT):
    command = f"mkdir -p ~/rke2-snapshots && cat > ~/rke2-snapshots/{name}"
    request = HostCommand(host, command, 15, stdin=content)
    assert lab.client.refresh([request])[request].rc == 0


def check(lab, **options):
    return lab.run_step("before", gates=GATES, **options)


def test_the_snapshot_must_be_on_demand_recent_and_intact(lab):
    save(lab, "rke-cp01", prefix="etcd-snapshot")
    save(lab, "rke-cp01", age=-7200)
    result = check(lab)
    assert result.verdicts == {GATES[0]: "FAIL", GATES[1]: "BLOCKED"}
    assert "there is no on-demand snapshot" in result.failures[GATES[0]]
    assert "rke2 etcd-snapshot save --name pre-upgrade" in result.failures[GATES[0]]
    save(lab, "rke-cp01", age=3700)
    assert "is 61 minutes old" in check(lab).failures[GATES[0]]
    save(lab, "rke-cp02", age=20, content=b"x" + CONTENT[1:])
    assert "is corrupt" in check(lab).failures[GATES[0]]
    save(lab, "rke-cp03", age=10, content=b"PK", suffix=".zip")
    assert "is truncated" in check(lab).failures[GATES[0]]
    save(lab, "rke-cp03", age=8, content=PAGES + b"PK\5\6" + bytes(18), suffix=".zip")
    assert "is corrupt" in check(lab).failures[GATES[0]]
    save(lab, "rke-cp03", content=compress(CONTENT), suffix=".zip")
    assert check(lab).verdicts[GATES[0]] == "PASS"


@pytest.mark.parametrize("state", ["running", "pending", "both"])
def test_the_advice_avoids_the_prefix_that_retention_deletes(lab, state):
    setting = "etcd-snapshot-name: pre\n"
    files = lab.lab.world.hosts["rke-cp01"].files
    drop_in = "/etc/rancher/rke2/config.yaml.d/20-site.yaml"
    if state == "pending":
        files.add_file(drop_in, setting.encode(), 0o600)
    else:
        lab.apply(fault("config-on-servers", text=setting))
    if state == "running":
        files.remove(drop_in)
    name = save(lab, "rke-cp01")
    failure = check(lab).failures[GATES[0]]
    assert f"retention deletes {name}" in failure
    assert "--name keep-pre-upgrade" in failure
    save(lab, "rke-cp01", age=20, prefix="keep-pre-upgrade")
    assert check(lab).verdicts[GATES[0]] == "PASS"


@pytest.mark.parametrize(("pending", "verdict"), [(0, "PASS"), (5, "FAIL")])
def test_any_name_counts_while_retention_is_off_and_stays_off(lab, pending, verdict):
    setting = "etcd-snapshot-name: pre\netcd-snapshot-retention: {}\n"
    lab.apply(fault("config-on-servers", text=setting.format(0)))
    drop_in = "/etc/rancher/rke2/config.yaml.d/20-site.yaml"
    lab.lab.world.hosts["rke-cp01"].files.add_file(drop_in, setting.format(pending).encode(), 0o600)
    save(lab, "rke-cp01")
    assert check(lab).verdicts[GATES[0]] == verdict


def test_with_a_token_the_snapshot_is_verified_in_full(lab, tmp_path):
    world = lab.lab.world
    content = build_snapshot(world, world.etcd[0])
    saved = {"token_file": lab.client.cluster.controller["node_token"]}
    save(lab, "rke-cp01", age=20, content=overwrite(content, 3 * 4096, bytes(4096)))
    assert check(lab).verdicts[GATES[0]] == "PASS"
    assert "already corrupt" in check(lab, **saved).failures[GATES[0]]
    save(lab, "rke-cp02", content=compress(content), suffix=".zip")
    assert check(lab, **saved).verdicts[GATES[0]] == "PASS"
    (tmp_path / "other").write_text("of-another-cluster-0123")
    result = check(lab, token_file=tmp_path / "other")
    assert "the token does not open" in result.failures[GATES[0]]


def test_the_copy_must_match_and_the_roll_keeps_its_facts(lab):
    name = save(lab, "rke-cp02")
    assert "has no off-node copy" in check(lab).failures[GATES[1]]
    copy(lab, "wetopi-ops01", name, b"x" + CONTENT[1:])
    assert "its copy differ" in check(lab).failures[GATES[1]]
    copy(lab, "wetopi-ops01", name)
    result = check(lab)
    saved = result.saved["snapshot"]
    assert not result.failures
    assert (saved["name"], saved["node"]) == (name, "rke-cp02")
    assert saved["sha256"] == hashlib.sha256(CONTENT).hexdigest()
    assert saved["copy"] == f"~/rke2-snapshots/{name} on wetopi-ops01"
    assert saved["token_sha256"] not in {"", hashlib.sha256().hexdigest()}


def test_a_snapshot_from_before_a_restart_may_be_of_another_version(lab):
    save(lab, "rke-cp01", age=600)
    started = f"process_start_time_seconds {time.time() - 60}\n"
    lab.apply(reply("rke-cp03", "deprecated_apis", started))
    assert "the API server on rke-cp03 started after" in check(lab).failures[GATES[0]]


def test_the_age_is_measured_by_the_clock_of_the_node(lab):
    lab.apply(fault("clock-skew", host="rke-cp01", seconds=-7200))
    copy(lab, "wetopi-ops01", save(lab, "rke-cp01", age=600))
    lab.open_roll(gates=GATES)

    def run_next(**limits):
        return lab.run_step("next", "rke-cp01", gates=["next.snapshot"], limits=limits)

    assert run_next().verdicts == {"next.snapshot": "PASS"}
    assert "minutes old" in run_next(roll_start_max_age=300).failures["next.snapshot"]
    lab.lab.world.hosts["rke-cp01"].files.remove(lab.roll.facts["snapshot"]["path"])
    assert "no longer exists" in run_next().failures["next.snapshot"]


def test_without_a_bastion_the_copy_is_on_another_node(start_lab):
    lab = start_lab("load-balancer")
    name = save(lab, "server-1")
    copy(lab, "server-1", name)
    assert "| ssh" in check(lab).failures[GATES[1]]
    copy(lab, "server-2", name)
    assert not check(lab).failures
    lab.create_roll(RollKind.REPLACE, nodes=["server-2"])
    assert list(check(lab).failures) == [GATES[1]]
    lab.create_roll(RollKind.REPLACE, nodes=["server-1"])
    assert "on server-2: sudo" in check(lab).failures[GATES[0]]
    # Afterwards, it is the rebuilt server that has no snapshot.
    assert "on server-1: sudo" in snapshots._format_save_command(lab.build_context(), "post")


def test_a_single_host_needs_a_copy_on_another_machine(start_lab, tmp_path, monkeypatch):
    lab = start_lab("single-server")
    name = save(lab, "solo")
    assert "on solo: /usr/bin/rke2 " in snapshots._format_save_command(lab.build_context(), "pre")
    (tmp_path / name).write_bytes(CONTENT)
    assert list(check(lab, snapshot_copy=str(tmp_path / "elsewhere")).failures) == [GATES[1]]
    for path in (tmp_path, tmp_path / name):
        assert not check(lab, snapshot_copy=str(path)).failures
    monkeypatch.setattr(preflight, "MACHINE_ID_FILE", tmp_path / "machine-id")
    preflight.MACHINE_ID_FILE.write_text(lab.lab.world.hosts["solo"].machine_id)
    assert "on another machine" in check(lab, snapshot_copy=str(tmp_path)).failures[GATES[1]]


@pytest.mark.parametrize(("size", "failures"), [(len(CONTENT), []), (544, [GATES[1]])])
def test_an_upload_to_s3_counts_if_its_size_matches(lab, size, failures):
    name = save(lab, "rke-cp01")
    directory = lab.lab.world.hosts["rke-cp01"].snapshots_dir
    entries = [
        {"name": name, "nodename": "rke-cp01", "location": f"{location}/{name}", "size": length}
        for location, length in ((f"file://{directory}", len(CONTENT)), ("s3://backups", size))
    ]
    lab.apply(reply("rke-cp01", "etcd-snapshot ls", json.dumps(entries)))
    assert list(check(lab).failures) == failures


@pytest.mark.parametrize(
    "change",
    [fault("node-upgraded", version=TARGET, node="rke-cp01"), fault("host-down", host="rke-cp01")],
    ids=["restarted", "down"],
)
@pytest.mark.parametrize("last_event", [EventType.RESERVED, EventType.NODE_FAILED])
def test_an_old_reservation_needs_a_new_snapshot_until_the_node_has_changed(
    lab, change, last_event
):
    def resume():
        limits = {"roll_start_max_age": 20}
        return lab.run_step("next", "rke-cp01", gates=["next.snapshot"], limits=limits, resume=True)

    copy(lab, "wetopi-ops01", save(lab, "rke-cp01", age=30))
    lab.open_roll(gates=GATES)
    lab.roll.facts["versions"] = {"rke-cp01": lab.lab.world.hosts["rke-cp01"].rke2.api_server}
    lab.record(EventType.RESERVED, "rke-cp01")
    lab.record(last_event, "rke-cp01")
    assert "then run `before` again" in resume().failures["next.snapshot"]
    copy(lab, "wetopi-ops01", name := save(lab, "rke-cp02", age=0))
    assert check(lab, limits={"roll_start_max_age": 20}).saved["snapshot"]["name"] == name
    lab.apply(change)
    assert resume().verdicts == {"next.snapshot": "PASS"}


def test_a_resumed_roll_verifies_its_snapshot_again_even_while_rke2_is_down(lab):
    copy(lab, "wetopi-ops01", name := save(lab, "rke-cp01", age=30))
    lab.open_roll(gates=GATES)
    lab.record(EventType.RESERVED, "rke-cp01")
    lab.apply(reply("rke-cp01", "etcd-snapshot list", "", rc=1))
    assert check(lab).verdicts == dict.fromkeys(GATES, "PASS")

    copy(lab, "wetopi-ops01", name, b"x" + CONTENT[1:])
    assert "its copy differ" in check(lab).failures[GATES[1]]
    host = lab.lab.world.hosts["rke-cp01"]
    host.files.add_file(f"{host.snapshots_dir}/{name}", b"x" + CONTENT[1:], 0o600)
    failure = check(lab).failures[GATES[0]]
    assert "the roll's snapshot has changed" in failure
    assert f"put it back from ~/rke2-snapshots/{name} on wetopi-ops01" in failure


def test_a_started_roll_keeps_its_snapshot_and_ends_with_a_new_one(lab):
    copy(lab, "wetopi-ops01", save(lab, "rke-cp01", age=30))
    lab.open_roll(gates=GATES)
    lab.record(EventType.RESERVED, "rke-cp01")
    save(lab, "rke-cp02", age=10)
    result = check(lab)
    assert (result.failures, result.saved) == ({}, {})
    lab.record(EventType.NODE_PASSED, "rke-cp01")
    assert check(lab).verdicts == {}
    assert lab.run_step("next", "rke-cp02", gates=["next.snapshot"]).verdicts == {}
    gates = ["after.snapshot"]
    assert "--name post-upgrade" in lab.run_step("after", gates=gates).failures[gates[0]]
    save(lab, "rke-cp02", age=-0.5, prefix="post-upgrade")
    assert lab.run_step("after", gates=gates).verdicts == {gates[0]: "PASS"}


@pytest.mark.parametrize("example", [None, "single-server", "split-roles", "hardened"])
def test_the_advice_makes_the_gates_pass(start_lab, example):
    lab = start_lab(example)
    context = lab.build_context()
    (finding,) = context.evaluate(snapshots.check_snapshot_before)
    host, command = finding.hint.removeprefix("on ").split(": ")
    request = HostCommand(host, command, 15, is_literal=True)
    assert lab.client.refresh([request])[request].rc == 0
    (finding,) = lab.build_context().evaluate(snapshots.check_snapshot_copy)
    command = finding.hint.removeprefix("on the workstation: ")
    subprocess.run(["sh", "-c", command], check=True, timeout=60, stdin=subprocess.DEVNULL)
    assert not check(lab).failures


@pytest.mark.parametrize("asks", [False, True])
def test_the_advice_to_copy_supplies_the_sudo_password(lab, tmp_path, asks):
    password = tmp_path / "sudo password"
    password.write_text("lab-secret\n")
    save(lab, "rke-cp01")
    options = {"ask_sudo_password": True} if asks else {"sudo_password_file": str(password)}
    copies = tmp_path / "copies"
    context = lab.build_context(snapshot_copy=str(copies), **options)
    (finding,) = context.evaluate(snapshots.check_snapshot_copy)
    lab.apply(fault("sudo-asks"))
    command = ["sh", "-c", finding.hint.removeprefix("on the workstation: ")]
    # Without a controlling terminal, the prompt reads stdin.
    stdin = password.read_bytes() if asks else b""
    subprocess.run(command, check=True, timeout=60, input=stdin, start_new_session=True)
    assert [path.read_bytes() for path in copies.iterdir()] == [CONTENT]
