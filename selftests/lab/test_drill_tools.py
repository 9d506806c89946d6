"""Tests of the tools that drills use for copies, flag files, listings and journals."""

import json

import pytest

from selftests.lab.live_world import SERVER, run_live
from selftests.lab.world import ask, world_at

OPS, CP = "wetopi-ops01", "rke-cp01"
FLAGS = "~/.rke2-acceptance/lab"
LOCK = f"umask 077; mkdir -p {FLAGS} && mkdir {FLAGS}/lock && cat > {FLAGS}/lock/owner"


def test_a_lock_is_taken_once_and_kept_private():
    async def test(lab):
        absent = await lab.run(OPS, f"ls -1 {FLAGS}")
        assert (absent.rc, "No such file or directory" in absent.err) == (2, True)
        await lab.run_checked(OPS, LOCK, b'{"run": "r"}')
        taken = await lab.run(OPS, LOCK, b'{"run": "other"}')
        assert (taken.rc, "File exists" in taken.err) == (1, True)
        assert await lab.run_checked(OPS, f"cat {FLAGS}/lock/owner") == '{"run": "r"}'
        modes = await lab.run_checked(OPS, f"stat -c %a {FLAGS} {FLAGS}/lock {FLAGS}/lock/owner")
        assert modes.split() == ["700", "700", "600"]
        await lab.run_checked(OPS, f"rm -r {FLAGS}/lock")
        assert await lab.run_checked(OPS, f"ls -1 {FLAGS}") == ""

    run_live(test)


def test_an_interrupted_copy_can_be_resumed():
    async def test(lab):
        content = bytes(range(256)) * 1024
        lab.world.hosts[CP].files.add_file("/var/lib/snapshot", content, 0o600)
        await lab.run_checked(OPS, "mkdir -m 700 -p ~/rke2-snapshots")
        write = (
            "umask 077; dd of=rke2-snapshots/x.part bs=65536 conv=notrunc oflag=append status=none"
        )
        await lab.run_checked(OPS, write, content[:100_000])
        read = "sudo -n dd if=/var/lib/snapshot bs=65536 skip=100000 iflag=skip_bytes status=none"
        _, rest, _ = await lab.run_raw(CP, read)
        assert rest == content[100_000:]
        await lab.run_checked(OPS, write, rest)
        await lab.run_checked(
            OPS, "sync && mv -T --backup=numbered rke2-snapshots/x.part rke2-snapshots/x"
        )
        facts = await lab.run_checked(OPS, "stat -c '%F %s %a' rke2-snapshots/x")
        assert facts == f"regular file {len(content)} 600\n"
        original = await lab.run_checked(CP, "sudo -n sha256sum /var/lib/snapshot")
        assert (await lab.run_checked(OPS, "sha256sum rke2-snapshots/x"))[:64] == original[:64]

    run_live(test)


@pytest.mark.parametrize(
    ("line", "out"),
    [
        ("printf abc | od -An -tx1", " 61 62 63\n"),
        ("printf abc | xxd -p -c 64", "616263\n"),
        ("df -B1 --output=avail /root 2>&1", "      Avail\n71940702208\n"),
        ("readlink -f /var/lib/rancher/rke2/server/node-token", ""),
        (
            "sudo -n readlink -f /var/lib/rancher/rke2/server/db",
            "/var/lib/rancher/rke2/server/db\n",
        ),
        ("printf 'a\\nb' | { read x; echo $x; }", "a\n"),
        # The expected outputs are those of GNU sed.
        ("printf 'aXbXcX' | sed 's/X/-/2g'", "aXb-c-"),
        ("printf 'aXbXcX' | sed 's/X/-/2'", "aXb-cX"),
        ("printf 'ab\\ncd\\n' | sed -E '/^a/!s/(.)(.)/\\2\\1/; s/b/&&/'", "abb\ndc\n"),
        ("printf 'ab\\ncd\\n' | sed '/a/d;s/c/C/'", "Cd\n"),
    ],
)
def test_tools_print_the_expected_output(line, out):
    result = ask(world_at("c"), CP, line)
    assert (result.out, result.known) == (out, True)


def test_mv_keeps_nonempty_directories_and_numbers_its_backups():
    world, keep = world_at("0"), "mv -T --backup=numbered"
    for line, out in (
        ("mkdir -p a/b c/d && touch a/b/f; mv -T a c; echo $?", "1\n"),
        ("mv -T a c 2>&1 | grep -c 'Directory not empty'; mv -T a e && ls -1 e/b", "1\nf\n"),
        (f"umask 077; for c in a b c; do echo $c > x.part; {keep} x.part ~/x; done", ""),
        ("cat x x.~1~ x.~2~; stat -c %a x x.~1~ x.~2~", "c\na\nb\n600\n600\n600\n"),
        (f"mkdir x.~7~ && echo d > x.part && {keep} x.part x && cat x.~8~", "c\n"),
        (f"mkdir d && touch d/f && {keep} x d && cat d && ls -1 d.~1~", "d\nf\n"),
    ):
        result = ask(world, OPS, line)
        assert (result.rc, result.out, result.known) == (0, out, True), line


def test_the_runtime_knows_static_pods_by_their_manifest():
    async def test(lab):
        crictl = (
            "sudo -n /var/lib/rancher/rke2/bin/crictl --runtime-endpoint "
            "unix:///run/k3s/containerd/containerd.sock pods -o json"
        )
        rows = json.loads(await lab.run_checked(CP, crictl))["items"]
        ready = {row["metadata"]["uid"] for row in rows if row["state"] == "SANDBOX_READY"}
        all_annotations = [
            pod["metadata"].get("annotations")
            for pod in lab.world.objects.select("Pod", node_name=CP)
        ]
        mirrors = {
            annotations["kubernetes.io/config.mirror"]
            for annotations in all_annotations
            if annotations
        }
        assert mirrors <= ready
        await lab.stop(CP)
        result = await lab.run(CP, crictl)
        assert (result.rc, "connection refused" in result.err) == (1, True)

    run_live(test)


def test_journalctl_filters_by_start_time():
    async def test(lab):
        since = (await lab.run_checked(CP, "date -u +%s")).strip()
        command = f"sudo -n journalctl -u {SERVER} --since=@{since} -o json --all --no-pager"
        assert await lab.run_checked(CP, command) == ""
        await lab.stop(CP)
        rows = [json.loads(line) for line in (await lab.run_checked(CP, command)).splitlines()]
        assert rows[-1]["MESSAGE"].startswith("Stopped rke2-server.service")
        assert {row.get("UNIT", row["_SYSTEMD_UNIT"]) for row in rows} == {SERVER}
        assert all(int(row["__REALTIME_TIMESTAMP"]) >= int(since) * 1_000_000 for row in rows)

    run_live(test)


def test_types_come_with_the_phase_that_installs_them():
    async def test(lab):
        result = await lab.kubectl(CP, "get ciliumnodes.cilium.io -o json")
        assert result.rc == 1
        assert result.err == 'error: the server doesn\'t have a resource type "ciliumnodes"\n'
        arguments = "get persistentvolumes,persistentvolumeclaims -A -o json"
        assert json.loads((await lab.kubectl(CP, arguments)).out)["items"] == []
        assert json.loads((await lab.kubectl(CP, "get daemonsets -A -o json")).out)["items"] == []

    run_live(test)
    network = world_at("e").objects
    assert len(network.select("CiliumNode")) == 3
    assert {item["metadata"]["name"] for item in network.select("DaemonSet")} >= {"cilium"}


def test_a_volume_is_listed_in_proc_mounts():
    async def test(lab):
        mounts = await lab.run_checked("rke-cp02", "cat /proc/mounts")
        assert all(len(line.split(" ")) == 6 for line in mounts.splitlines())
        assert "/dev/rbd0 " in mounts
        assert "/dev/rbd0 " not in await lab.run_checked(CP, "cat /proc/mounts")

    run_live(test, "volume-mounted")
