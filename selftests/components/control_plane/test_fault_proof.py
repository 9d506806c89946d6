"""Tests of the port checks that confirm a server's stop, and of the mounts that forbid it."""

import pytest

from rke2_acceptance.cluster.inventory.cluster import StopMethod
from rke2_acceptance.cluster.queries.results import ParseError
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.control_plane.outage import (
    Mounts,
    Ports,
    check_no_volumes_mounted,
    check_server_ports_closed,
    check_server_ports_open,
    parse_mounts,
)
from rke2_acceptance.components.nodes.server_ports import parse_listeners
from selftests.components.drill_world import SILENT, build_drill_world, node
from selftests.components.world import Reply

HOST, ADDRESS = "rke-cp02", "10.72.0.22"
SS = "sudo -n ss -Hltn '( sport = :2379 or sport = :2380 or sport = :6443 or sport = :9345 )'"
REFUSED = "Connection refused"
LISTENERS = """LISTEN 0      4096       127.0.0.1:2379       0.0.0.0:*
LISTEN 0      4096      10.72.0.22:2379       0.0.0.0:*
LISTEN 0      4096   10.72.0.22%eth0:2380     0.0.0.0:*
LISTEN 0      4096               *:6443             *:*
LISTEN 0      4096            [::]:9345          [::]:*
"""


def world(etcd="open", api="open", sockets=None):
    world = build_drill_world()
    world.doors = {(ADDRESS, 2379): etcd, (ADDRESS, 6443): api}
    world.say(HOST, SS, sockets or Reply(LISTENERS))
    return world


def query_ports(world):
    return Ports(world.cluster, world).for_node(node())


def test_open_ports_before_the_fault():
    assert check_server_ports_open(query_ports(world())) == ()


@pytest.mark.parametrize("error", [REFUSED, "No route to host"])
def test_a_port_that_was_closed_before_proves_nothing(error):
    (finding,) = check_server_ports_open(query_ports(world(etcd=error)))
    assert "rke-cp02: port 2379 is" in finding
    assert f"`{error}`" in finding


def test_port_without_response_before_the_fault_is_inconclusive():
    with pytest.raises(InconclusiveError, match=r"no answer from 10\.72\.0\.22:6443"):
        check_server_ports_open(query_ports(world(api=SILENT)))


def test_refused_ports_without_listeners_confirm_the_stop():
    assert check_server_ports_closed(query_ports(world(REFUSED, REFUSED, Reply("")))) == ()


@pytest.mark.parametrize(
    ("etcd", "api", "sockets", "expected_text"),
    [
        ("open", "open", Reply(LISTENERS), "port 2379 still accepts connections"),
        (REFUSED, "open", Reply(""), "port 6443 still accepts connections"),
        (REFUSED, REFUSED, Reply(LISTENERS), "127.0.0.1:2379"),
        (REFUSED, REFUSED, Reply("LISTEN 0 4096 *:9345 *:*\n"), "*:9345"),
        ("open", SILENT, Reply(silent="x"), "port 2379 still accepts connections"),
    ],
)
def test_open_or_listening_port_fails(etcd, api, sockets, expected_text):
    findings = check_server_ports_closed(query_ports(world(etcd, api, sockets)))
    assert any(expected_text in finding and "KillMode=process" in finding for finding in findings)


def test_killall_is_not_advised_after_it_has_run():
    ports = query_ports(world("open", "open", Reply(LISTENERS)))
    text = " ".join(check_server_ports_closed(ports, StopMethod.KILLALL))
    assert "has survived rke2-killall.sh" in text
    assert "stop_method" not in text


@pytest.mark.parametrize(
    ("etcd", "api", "sockets", "expected_text"),
    [
        (SILENT, REFUSED, Reply(""), "no answer from 10.72.0.22:2379"),
        (REFUSED, "No route to host", Reply(""), "not a refusal by the node itself"),
        (REFUSED, "Connection timed out", Reply(""), "not a refusal by the node itself"),
        (REFUSED, REFUSED, Reply(silent="rke-cp02: no answer"), "rke-cp02: no answer"),
        (
            REFUSED,
            REFUSED,
            Reply(stderr="ss: command not found\n", rc=127),
            "command missing",
        ),
        (REFUSED, REFUSED, Reply("State Recv-Q\n"), "not a listening TCP socket"),
    ],
)
def test_unobservable_ports_are_inconclusive(etcd, api, sockets, expected_text):
    with pytest.raises(InconclusiveError, match=expected_text):
        check_server_ports_closed(query_ports(world(etcd, api, sockets)))


def test_parse_listeners():
    assert [str(listener) for listener in parse_listeners(LISTENERS)] == [
        "127.0.0.1:2379",
        "10.72.0.22:2379",
        "10.72.0.22%eth0:2380",
        "*:6443",
        "[::]:9345",
    ]
    for text in ("ESTAB 0 0 1.1.1.1:22 2.2.2.2:5\n", "LISTEN 0 1 nowhere *:*\n"):
        with pytest.raises(ParseError):
            parse_listeners(text)


ROOT = "/dev/vda1 / ext4 rw,relatime 0 0\n"
KUBELET = "/var/lib/kubelet"


@pytest.mark.parametrize(
    "line",
    [
        f"/dev/rbd0 {KUBELET}/plugins/kubernetes.io/csi/rbd/a/globalmount/b ext4 rw 0 0",
        f"/dev/sdb {KUBELET}/pods/u/volumes/kubernetes.io~csi/pvc-1/mount xfs rw 0 0",
        "/dev/nbd3 /mnt ext4 rw 0 0",
        "10.0.0.1:6789:/ /data ceph rw 0 0",
        "admin@cluster.cephfs=/ /data ceph rw 0 0",
    ],
)
def test_a_volume_forbids_the_stop(line):
    world = build_drill_world()
    world.say(HOST, "cat /proc/mounts", Reply(f"{ROOT}{line}\n"))
    mounted = Mounts(world.cluster, world).for_node(node())
    (finding,) = check_no_volumes_mounted(mounted)
    assert line.partition(" ")[0] in finding
    assert "refusing to run rke2-killall.sh on a node with 1 volume" in finding


@pytest.mark.parametrize(
    "line",
    [
        "tmpfs /var/lib/kubelet/pods/u/volumes/kubernetes.io~projected/x tmpfs rw 0 0",
        "/dev/rbdx /mnt ext4 rw 0 0",
        r"/dev/vda2 /mnt/with\040space ext4 rw 0 0",
        "overlay /run/k3s/containerd/x overlay rw 0 0",
    ],
)
def test_other_mounts_allow_the_stop(line):
    world = build_drill_world()
    world.say(HOST, "cat /proc/mounts", Reply(f"{ROOT}{line}\n"))
    assert check_no_volumes_mounted(Mounts(world.cluster, world).for_node(node())) == ()


def test_a_space_in_a_path_is_read():
    (_, mount) = parse_mounts(ROOT + r"/dev/vda2 /mnt/with\040space ext4 rw 0 0" + "\n")
    assert mount.target == "/mnt/with space"


@pytest.mark.parametrize("text", ["", "x\n", "/dev/vda1 /mnt ext4 rw 0 0\n", f"{ROOT}half of\n"])
def test_malformed_mount_list_is_inconclusive(text):
    world = build_drill_world()
    world.say(HOST, "cat /proc/mounts", Reply(text))
    with pytest.raises(InconclusiveError):
        Mounts(world.cluster, world).for_node(node())


def test_a_mount_with_an_empty_field_is_malformed():
    with pytest.raises(ParseError, match="six fields"):
        parse_mounts(f"{ROOT}/dev/rbd0  ext4 rw 0 0\n")
