"""The cluster-reset of the lab, and what comes up after it (facts/real-run, Restore)."""

import asyncio

import pytest

from rke2_acceptance.lab.components.etcd import databases
from selftests.lab.lived import lived
from selftests.lab.living import DB, SERVER

ONE, TWO, THREE = "rke-cp01", "rke-cp02", "rke-cp03"
ALL = (THREE, TWO, ONE)
ETCD_LOG = "sudo -n sh -c 'cat /var/log/pods/kube-system_etcd-*/etcd/*.log'"
SENTENCE = (
    'level=error msg="Shutdown request received: \\"Managed etcd cluster membership has been '
    "reset, restart without --cluster-reset flag now. Backup and delete ${datadir}/server/db on "
    'each peer etcd server and rejoin the nodes\\""'
)


async def marker(lab, node, name):
    said = await lab.kubectl(node, f"-n default get configmap {name} -o json")
    assert said.rc == 0 or f'configmaps "{name}" not found' in said.err
    return said.rc == 0


async def stopped_with_a_snapshot(lab):
    for name in ("earlier", "later"):
        words = f"-n default create configmap {name} --from-literal=run=r -o json"
        if name == "later":
            path = await lab.save()
        assert (await lab.kubectl(ONE, words)).rc == 0
    await lab.stop(*ALL)
    return path


async def up(lab, name):
    await lab.start(name)
    await lab.until(lambda: lab.ready(name))


async def dies(lab, name):
    await lab.start(name)
    await lab.until(lambda: lab.world.hosts[name].units[SERVER].restarts > 0)


@lived()
async def test_a_restore_brings_back_the_snapshot_and_peers_rejoin(lab):
    before = lab.world.etcd[0]
    path = await stopped_with_a_snapshot(lab)
    said = await lab.reset(path)
    assert (said.rc, said.out) == (0, "")
    assert SENTENCE in said.err
    names = lab.world.hosts[ONE].files.list_directory(DB)
    assert {"etcd", "reset-flag", "snapshots"} < set(names)
    assert any(name.startswith("etcd-old-") for name in names)
    await up(lab, ONE)
    assert await marker(lab, ONE, "earlier")
    assert not await marker(lab, ONE, "later")
    for peer in (TWO, THREE):
        await lab.must(peer, f"sudo -n mv -T {DB} {DB}.before-r")
        await lab.start(peer)
        await lab.until(lambda peer=peer: lab.world.hosts[peer].active(SERVER))
    after = lab.world.etcd[0]
    assert after.id != before.id
    assert [member.learner for member in after.members] == [False] * 3
    assert not {m.name for m in after.members} & {m.name for m in before.members}
    assert await marker(lab, THREE, "earlier")
    assert lab.holders() == [ONE]
    await lab.until(lambda: "reset-flag" not in lab.world.hosts[ONE].files.list_directory(DB))


@lived()
async def test_a_second_restore_keeps_the_cluster_id(lab):
    path = await stopped_with_a_snapshot(lab)
    ids, names = [], []
    for _ in range(2):
        assert (await lab.reset(path)).rc == 0
        cluster = lab.world.etcd[0]
        ids.append((cluster.id, cluster.members[0].id))
        names.append(cluster.members[0].name)
    assert ids[0] == ids[1]
    assert names[0] != names[1]


@lived()
async def test_a_bare_reset_says_the_same_loses_nothing_and_runs_once(lab):
    await stopped_with_a_snapshot(lab)
    number = lab.world.etcd[0].id
    said = await lab.ask(ONE, "sudo -n rke2 server --cluster-reset")
    assert (said.rc, SENTENCE in said.err) == (0, True)
    again = await lab.ask(ONE, "sudo -n rke2 server --cluster-reset")
    assert again.rc == 1
    assert "was previously reset" in again.err
    assert lab.world.etcd[0].id == number
    await up(lab, ONE)
    assert await marker(lab, ONE, "later")
    await dies(lab, TWO)
    assert "permanently removed" in await lab.must(TWO, ETCD_LOG)


@pytest.mark.parametrize(
    ("path", "said", "moved"),
    [
        (f"{DB}/snapshots/nope", "etcd: snapshot path does not exist: ", False),
        (f"{DB}/snapshots", "etcd: snapshot path must be a file, not a directory: ", False),
        ("before-rke-cp01-1", "etcd: snapshot path does not exist: before-rke-cp01-1", False),
        (f"{DB}/snapshots/x.zip", f"open {DB}/snapshots{DB}/snapshots/x.zip: no such", False),
        (f"{DB}/snapshots/zero", f"seek {DB}/snapshots/zero: invalid argument", True),
        (f"{DB}/snapshots/rawdb", "snapshot missing hash but --skip-hash-check=false", True),
    ],
)
@lived()
async def test_a_restore_that_is_refused(lab, path, said, moved):
    files = lab.world.hosts[ONE].files
    for name, content in (("zero", b""), ("x.zip", b"PK"), ("rawdb", b"\0" * 4096)):
        files.add_file(f"{DB}/snapshots/{name}", content)
    await lab.stop(*ALL)
    answer = await lab.reset(path)
    assert answer.rc == 1
    assert f"start managed database: {said}" in answer.err.splitlines()[-1]
    assert any(name.startswith("etcd-old-") for name in files.list_directory(DB)) == moved


@lived()
async def test_a_reset_needs_a_token_no_server_url_and_its_flag(lab):
    await lab.stop(*ALL)
    restore = "--cluster-reset-restore-path=/x"
    for host, words, said in (
        (ONE, restore, "--cluster-reset required with --cluster-reset-restore-path"),
        (TWO, f"--cluster-reset {restore}", "cannot perform cluster-reset while server URL"),
    ):
        answer = await lab.ask(host, f"sudo -n rke2 server {words}")
        assert (answer.rc, said in answer.err) == (1, True)
    lab.world.hosts[ONE].files.remove("/var/lib/rancher/rke2/server/token")
    answer = await lab.reset("/x")
    assert (answer.rc, "please pass --token" in answer.err) == (1, True)


@lived()
async def test_beside_a_healthy_server_a_reset_harms_nothing(lab):
    answer = await lab.reset(await lab.save())
    assert answer.rc == 1
    assert "listen tcp 127.0.0.1:6444: bind: address already in use" in answer.err
    assert all(lab.ready(name) for name in ALL)


@lived()
async def test_beside_a_server_without_quorum_a_reset_hangs(lab):
    path = await lab.save()
    await lab.stop(TWO, THREE)
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(lab.reset(path), 0.3)


@pytest.mark.parametrize("how", ["file-empty", "file-truncated", "file-damaged"])
@lived("cluster-reset")
async def test_a_normal_start_after_a_failed_restore(lab, how):
    assert (await lab.reset(await stopped_with_a_snapshot(lab))).rc == 1
    if how == "file-empty":
        await up(lab, ONE)
        assert not await marker(lab, ONE, "earlier")
    elif how == "file-truncated":
        await dies(lab, ONE)
    else:
        await lab.start(ONE)
        await lab.world.timeline.sleep(0.2)
        assert lab.world.hosts[ONE].units[SERVER].active == "activating"
    assert lab.ready(ONE) == (how == "file-empty")


@lived()
async def test_peers_on_their_old_databases_are_a_second_cluster_that_looks_healthy(lab):
    await lab.reset(await stopped_with_a_snapshot(lab))
    await up(lab, ONE)
    await lab.start(TWO)
    await lab.world.timeline.sleep(0.1)
    assert not lab.ready(TWO)
    await lab.start(THREE)
    await lab.until(lambda: lab.ready(TWO) and lab.ready(THREE))
    clusters = [lab.world.get_etcd_cluster(lab.world.hosts[name]) for name in (ONE, TWO, THREE)]
    assert [len(cluster.members) for cluster in clusters if cluster] == [1, 3, 3]
    assert clusters[0] is not clusters[1] is clusters[2]
    assert await marker(lab, TWO, "later")
    assert not await marker(lab, ONE, "later")
    assert "cluster ID mismatch" in await lab.must(TWO, ETCD_LOG)


@lived()
async def test_a_database_removed_without_a_restore_finds_its_name_taken(lab):
    await lab.stop(THREE)
    await lab.must(THREE, f"sudo -n rm -rf {DB}")
    await dies(lab, THREE)
    journal = await lab.must(THREE, f"sudo -n journalctl -u {SERVER} --no-pager -o cat")
    assert "duplicate node name found" in journal
    assert databases.read_database(lab.world.hosts[THREE]) is None


@pytest.mark.parametrize(
    ("how", "rc", "sentence"),
    [
        ("old-wording", 0, 'level=info msg="Managed etcd cluster membership has been reset'),
        ("errors-first", 0, SENTENCE),
        ("no-message", 0, ""),
        ("other-token", 1, "encrypted with different token"),
        ("cleanup-timeout", 1, "static pod cleanup timed out"),
        ("dies-late", 1, 'level=fatal msg="context canceled"'),
    ],
)
@lived("cluster-reset")
async def test_a_reset_with_another_end(lab, how, rc, sentence):
    said = await lab.reset(await stopped_with_a_snapshot(lab))
    assert said.rc == rc
    assert sentence in said.err
    if not sentence:
        assert "has been reset" not in said.err


@lived()
async def test_a_reset_in_a_transient_unit_writes_into_its_files(lab):
    path = await stopped_with_a_snapshot(lab)
    folder = "/var/lib/rancher/rke2-acceptance"
    await lab.must(ONE, f"sudo -n mkdir -p -m 700 {folder}")
    await lab.must(
        ONE,
        "sudo -n systemd-run --quiet --no-block --unit=rke2-reset-r --property=Type=oneshot "
        "--property=RemainAfterExit=yes --property=TimeoutStartSec=infinity "
        f"--property=StandardOutput=append:{folder}/r.out "
        f"--property=StandardError=append:{folder}/r.err -- "
        f"/bin/sh -c 'touch {folder}/latch && exec /usr/local/bin/rke2 server --cluster-reset "
        f"--cluster-reset-restore-path={path}'",
    )
    unit = "rke2-reset-r.service"
    assert lab.world.hosts[ONE].units[unit].active == "activating"
    await lab.until(lambda: lab.world.hosts[ONE].units[unit].sub == "exited")
    assert SENTENCE in await lab.must(ONE, f"sudo -n tail -c 2000000 {folder}/r.err")
    assert "latch" in await lab.must(ONE, f"sudo -n ls -1 {folder}")
