"""Tests of the lab's cluster reset and of how the servers start after it."""

import asyncio

import pytest

from rke2_acceptance.lab.components.etcd import membership
from rke2_acceptance.lab.contents.node_passwords import register_password
from selftests.lab.live_faults import live_fault_test
from selftests.lab.live_world import DB, SERVER

ONE, TWO, THREE = "rke-cp01", "rke-cp02", "rke-cp03"
ALL = (THREE, TWO, ONE)
ETCD_LOG = "sudo -n sh -c 'cat /var/log/pods/kube-system_etcd-*/etcd/*.log'"
SUCCESS_MESSAGE = (
    'level=error msg="Shutdown request received: \\"Managed etcd cluster membership has been '
    "reset, restart without --cluster-reset flag now. Backup and delete ${datadir}/server/db on "
    'each peer etcd server and rejoin the nodes\\""'
)


async def has_configmap(lab, node, name):
    """Return whether the API server on the node has the named ConfigMap."""
    result = await lab.kubectl(node, f"-n default get configmap {name} -o json")
    assert result.rc == 0 or f'configmaps "{name}" not found' in result.err
    return result.rc == 0


async def save_snapshot_and_stop(lab):
    """Save a snapshot between two ConfigMaps, stop all servers and return its path."""
    for name in ("earlier", "later"):
        arguments = f"-n default create configmap {name} --from-literal=run=r -o json"
        if name == "later":
            path = await lab.save_snapshot()
        assert (await lab.kubectl(ONE, arguments)).rc == 0
    await lab.stop(*ALL)
    return path


async def start_until_ready(lab, name):
    await lab.start(name)
    await lab.wait_until(lambda: lab.is_api_ready(name))


async def start_until_crash(lab, name):
    await lab.start(name)
    await lab.wait_until(lambda: lab.world.hosts[name].units[SERVER].restarts > 0)


@live_fault_test()
async def test_a_restore_brings_back_the_snapshot_and_peers_rejoin(lab):
    before = lab.world.etcd[0]
    path = await save_snapshot_and_stop(lab)
    result = await lab.reset_cluster(path)
    assert (result.rc, result.out) == (0, "")
    assert SUCCESS_MESSAGE in result.err
    names = lab.world.hosts[ONE].files.list_directory(DB)
    assert {"etcd", "reset-flag", "snapshots"} < set(names)
    assert any(name.startswith("etcd-old-") for name in names)
    await start_until_ready(lab, ONE)
    assert await has_configmap(lab, ONE, "earlier")
    assert not await has_configmap(lab, ONE, "later")
    for peer in (TWO, THREE):
        await lab.run_checked(peer, f"sudo -n mv -T {DB} {DB}.before-r")
        await lab.start(peer)
        await lab.wait_until(lambda peer=peer: lab.world.hosts[peer].is_unit_active(SERVER))
    after = lab.world.etcd[0]
    assert after.id != before.id
    assert [member.learner for member in after.members] == [False] * 3
    assert not {member.name for member in after.members} & {
        member.name for member in before.members
    }
    assert await has_configmap(lab, THREE, "earlier")
    assert lab.vip_holders() == [ONE]
    await lab.wait_until(lambda: "reset-flag" not in lab.world.hosts[ONE].files.list_directory(DB))


@live_fault_test()
async def test_the_start_after_a_reset_replaces_only_that_server_s_password_secret(lab):
    def get_uid(name):
        store = lab.world.get_host_store(lab.world.hosts[ONE])
        secret = store.peek("Secret", "kube-system", f"{name}.node-password.rke2")
        return secret["metadata"]["uid"]

    for name in (ONE, TWO):
        register_password(lab.world, lab.world.hosts[name])
    before = {name: get_uid(name) for name in (ONE, TWO)}
    await lab.reset_cluster(await save_snapshot_and_stop(lab))
    await start_until_ready(lab, ONE)
    assert [name for name, uid in before.items() if get_uid(name) != uid] == [ONE]


@live_fault_test()
async def test_a_second_restore_keeps_the_cluster_id(lab):
    path = await save_snapshot_and_stop(lab)
    ids, names = [], []
    for _ in range(2):
        assert (await lab.reset_cluster(path)).rc == 0
        cluster = lab.world.etcd[0]
        ids.append((cluster.id, cluster.members[0].id))
        names.append(cluster.members[0].name)
    assert ids[0] == ids[1]
    assert names[0] != names[1]


@live_fault_test()
async def test_a_reset_without_a_snapshot_keeps_the_data_and_runs_only_once(lab):
    await save_snapshot_and_stop(lab)
    cluster_id = lab.world.etcd[0].id
    result = await lab.run(ONE, "sudo -n rke2 server --cluster-reset")
    assert (result.rc, SUCCESS_MESSAGE in result.err) == (0, True)
    second_result = await lab.run(ONE, "sudo -n rke2 server --cluster-reset")
    assert second_result.rc == 1
    assert "was previously reset" in second_result.err
    assert lab.world.etcd[0].id == cluster_id
    await start_until_ready(lab, ONE)
    assert await has_configmap(lab, ONE, "later")
    await start_until_crash(lab, TWO)
    assert "permanently removed" in await lab.run_checked(TWO, ETCD_LOG)


@pytest.mark.parametrize(
    ("path", "message", "moved"),
    [
        (f"{DB}/snapshots/nope", "etcd: snapshot path does not exist: ", False),
        (f"{DB}/snapshots", "etcd: snapshot path must be a file, not a directory: ", False),
        ("before-rke-cp01-1", "etcd: snapshot path does not exist: before-rke-cp01-1", False),
        (f"{DB}/snapshots/x.zip", f"open {DB}/snapshots{DB}/snapshots/x.zip: no such", False),
        (f"{DB}/snapshots/zero", f"seek {DB}/snapshots/zero: invalid argument", True),
        (f"{DB}/snapshots/rawdb", "snapshot missing hash but --skip-hash-check=false", True),
    ],
)
@live_fault_test()
async def test_a_restore_that_is_refused(lab, path, message, moved):
    files = lab.world.hosts[ONE].files
    for name, content in (("zero", b""), ("x.zip", b"PK"), ("rawdb", b"\0" * 4096)):
        files.add_file(f"{DB}/snapshots/{name}", content)
    await lab.stop(*ALL)
    result = await lab.reset_cluster(path)
    assert result.rc == 1
    assert f"start managed database: {message}" in result.err.splitlines()[-1]
    assert any(name.startswith("etcd-old-") for name in files.list_directory(DB)) == moved


@live_fault_test()
async def test_a_reset_needs_a_token_no_server_url_and_its_flag(lab):
    await lab.stop(*ALL)
    restore = "--cluster-reset-restore-path=/x"
    for host, arguments, message in (
        (ONE, restore, "--cluster-reset required with --cluster-reset-restore-path"),
        (TWO, f"--cluster-reset {restore}", "cannot perform cluster-reset while server URL"),
    ):
        result = await lab.run(host, f"sudo -n rke2 server {arguments}")
        assert (result.rc, message in result.err) == (1, True)
    lab.world.hosts[ONE].files.remove("/var/lib/rancher/rke2/server/token")
    result = await lab.reset_cluster("/x")
    assert (result.rc, "please pass --token" in result.err) == (1, True)


@live_fault_test()
async def test_a_reset_fails_harmlessly_while_the_server_is_healthy(lab):
    result = await lab.reset_cluster(await lab.save_snapshot())
    assert result.rc == 1
    assert "listen tcp 127.0.0.1:6444: bind: address already in use" in result.err
    assert all(lab.is_api_ready(name) for name in ALL)


@live_fault_test()
async def test_a_reset_hangs_while_the_server_runs_without_quorum(lab):
    path = await lab.save_snapshot()
    await lab.stop(TWO, THREE)
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(lab.reset_cluster(path), 0.3)


@pytest.mark.parametrize("how", ["file-empty", "file-truncated", "file-damaged"])
@live_fault_test("cluster-reset")
async def test_a_normal_start_after_a_failed_restore(lab, how):
    assert (await lab.reset_cluster(await save_snapshot_and_stop(lab))).rc == 1
    if how == "file-empty":
        await start_until_ready(lab, ONE)
        assert not await has_configmap(lab, ONE, "earlier")
    elif how == "file-truncated":
        await start_until_crash(lab, ONE)
    else:
        await lab.start(ONE)
        await lab.world.timeline.sleep(0.2)
        assert lab.world.hosts[ONE].units[SERVER].active == "activating"
    assert lab.is_api_ready(ONE) == (how == "file-empty")


@live_fault_test()
async def test_peers_on_their_old_databases_are_a_second_cluster_that_looks_healthy(lab):
    await lab.reset_cluster(await save_snapshot_and_stop(lab))
    await start_until_ready(lab, ONE)
    await lab.start(TWO)
    await lab.world.timeline.sleep(0.1)
    assert not lab.is_api_ready(TWO)
    await lab.start(THREE)
    await lab.wait_until(lambda: lab.is_api_ready(TWO) and lab.is_api_ready(THREE))
    clusters = [lab.world.get_etcd_cluster(lab.world.hosts[name]) for name in (ONE, TWO, THREE)]
    assert [len(cluster.members) for cluster in clusters if cluster] == [1, 3, 3]
    assert clusters[0] is not clusters[1] is clusters[2]
    assert await has_configmap(lab, TWO, "later")
    assert not await has_configmap(lab, ONE, "later")
    assert "cluster ID mismatch" in await lab.run_checked(TWO, ETCD_LOG)


@live_fault_test()
async def test_a_database_removed_without_a_restore_finds_its_name_taken(lab):
    await lab.stop(THREE)
    await lab.run_checked(THREE, f"sudo -n rm -rf {DB}")
    await start_until_crash(lab, THREE)
    journal = await lab.run_checked(THREE, f"sudo -n journalctl -u {SERVER} --no-pager -o cat")
    assert "duplicate node name found" in journal
    assert membership.read_database(lab.world.hosts[THREE]) is None


@pytest.mark.parametrize(
    ("how", "rc", "message"),
    [
        ("old-wording", 0, 'level=info msg="Managed etcd cluster membership has been reset'),
        ("errors-first", 0, SUCCESS_MESSAGE),
        ("no-message", 0, ""),
        ("other-token", 1, "encrypted with different token"),
        ("cleanup-timeout", 1, "static pod cleanup timed out"),
        ("dies-late", 1, 'level=fatal msg="context canceled"'),
    ],
)
@live_fault_test("cluster-reset")
async def test_reset_faults_give_their_status_and_message(lab, how, rc, message):
    result = await lab.reset_cluster(await save_snapshot_and_stop(lab))
    assert result.rc == rc
    assert message in result.err
    if not message:
        assert "has been reset" not in result.err


@live_fault_test()
async def test_a_reset_in_a_transient_unit_writes_into_its_files(lab):
    path = await save_snapshot_and_stop(lab)
    directory = "/var/lib/rancher/rke2-acceptance"
    await lab.run_checked(ONE, f"sudo -n mkdir -p -m 700 {directory}")
    await lab.run_checked(
        ONE,
        "sudo -n systemd-run --quiet --no-block --unit=rke2-reset-r --property=Type=oneshot "
        "--property=RemainAfterExit=yes --property=TimeoutStartSec=infinity "
        f"--property=StandardOutput=append:{directory}/r.out "
        f"--property=StandardError=append:{directory}/r.err -- "
        f"/bin/sh -c 'touch {directory}/latch && exec /usr/local/bin/rke2 server --cluster-reset "
        f"--cluster-reset-restore-path={path}'",
    )
    unit = "rke2-reset-r.service"
    assert lab.world.hosts[ONE].units[unit].active == "activating"
    await lab.wait_until(lambda: lab.world.hosts[ONE].units[unit].sub == "exited")
    assert SUCCESS_MESSAGE in await lab.run_checked(
        ONE, f"sudo -n tail -c 2000000 {directory}/r.err"
    )
    assert "latch" in await lab.run_checked(ONE, f"sudo -n ls -1 {directory}")
