"""Commands are adapted to a node's paths and login on every way to the node."""

from dataclasses import replace

import pytest

from rke2_acceptance.cluster.inventory.access import Login, Rke2Paths
from rke2_acceptance.cluster.queries.requests import WORKSTATION, HostCommand
from rke2_acceptance.cluster.transport.adaptation import adapt_command, adapt_request
from rke2_acceptance.cluster.transport.host import ClusterHost
from selftests.cluster.transport.conftest import BASTION
from selftests.cluster.transport.shapes import build_cluster, connect, direct

MOVED = Rke2Paths("/opt/rke2", "/data/rke2", "/data/admin.yaml")


def with_first_node(cluster, **changes):
    return replace(cluster, nodes=(replace(cluster.nodes[0], **changes), *cluster.nodes[1:]))


@pytest.mark.parametrize(
    ("command", "expected"),
    [
        ("/usr/local/bin/rke2 --version", "/opt/rke2/bin/rke2 --version"),
        (
            "sudo -n /var/lib/rancher/rke2/bin/kubectl --kubeconfig /etc/rancher/rke2/rke2.yaml",
            "sudo -n /data/rke2/bin/kubectl --kubeconfig /data/admin.yaml",
        ),
        (
            "/usr/local/bin/rke2 certificate check --output json",
            "/opt/rke2/bin/rke2 certificate check --data-dir /data/rke2 --output json",
        ),
        (
            "/usr/local/bin/rke2 secrets-encrypt status --data-dir /var/lib/rancher/rke2",
            "/opt/rke2/bin/rke2 secrets-encrypt status --data-dir /data/rke2",
        ),
        (
            "systemd-run --quiet -- /usr/local/bin/rke2-killall.sh",
            "systemd-run --quiet -- env RKE2_DATA_DIR=/data/rke2 /opt/rke2/bin/rke2-killall.sh",
        ),
        (
            "sh -c '/usr/local/bin/rke2-killall.sh; ls /var/lib/rancher/rke2'",
            "sh -c 'env RKE2_DATA_DIR=/data/rke2 /opt/rke2/bin/rke2-killall.sh; ls /data/rke2'",
        ),
        ("test -x /usr/local/bin/rke2-killall.sh", "test -x /opt/rke2/bin/rke2-killall.sh"),
        ("ls /var/lib/rancher/rke2-acceptance /usr/local/bin/helm", None),
        ("ls /backup/var/lib/rancher/rke2 /etc/rancher/rke2/rke2.yaml.old", None),
    ],
)
def test_default_paths_become_those_of_the_node(wetopi, command, expected):
    cluster = with_first_node(wetopi, paths=MOVED)
    assert adapt_command(cluster, "rke-cp01", command) == (expected or command)
    assert adapt_command(cluster, "xx-target-xx", command) == (expected or command)
    for other in ("rke-cp02", BASTION, WORKSTATION):
        assert adapt_command(cluster, other, command) == command


def test_a_data_directory_inside_the_default_one_is_replaced_only_once(wetopi):
    cluster = with_first_node(wetopi, paths=Rke2Paths(data_dir="/var/lib/rancher/rke2/data"))
    once = adapt_command(cluster, "rke-cp01", "ls /var/lib/rancher/rke2/server")
    assert once == "ls /var/lib/rancher/rke2/data/server"
    assert adapt_command(cluster, "rke-cp01", once) == once


@pytest.mark.parametrize(
    ("command", "expected"),
    [
        ("sudo -n cat /a", "cat /a"),
        ("a=$({ sudo -n sh -c 'id'; }); sudo -n id", "a=$({ sh -c 'id'; }); id"),
        ("sudo -n -u keepalived /check", "runuser -u keepalived -- /check"),
        ("on a: sudo ls && x=$(sudo id); `sudo id`", "on a: ls && x=$(id); `id`"),
        ("sudo -n usermod -aG sudo ada", "usermod -aG sudo ada"),
        ("sudo -n grep 'sudo failed' /log", "grep 'sudo failed' /log"),
        ("cat /etc/sudo /etc/sudoers; visudo -c", "cat /etc/sudo /etc/sudoers; visudo -c"),
    ],
)
def test_root_needs_no_sudo(wetopi, command, expected):
    cluster = with_first_node(wetopi, login=Login(sudo=False))
    assert adapt_command(cluster, "rke-cp01", command) == expected


def test_a_request_that_needs_no_change_is_returned_as_it_is(wetopi):
    request = HostCommand("rke-cp01", "sudo -n /usr/local/bin/rke2 certificate check", 1)
    assert adapt_request(with_first_node(wetopi, paths=Rke2Paths()), request) is request


@pytest.fixture
def client(site):
    cluster = build_cluster(site, direct(site, site.cp01, sudo=False))
    return connect(site, with_first_node(cluster, paths=MOVED))


def test_single_bundled_and_streamed_commands_are_adapted(site, client):
    request = HostCommand("rke-cp01", "sudo -n ls /var/lib/rancher/rke2", 5)
    client.prefetch([request])
    result = client.refresh([request])[request]
    client.stream(request, lambda _line: None)
    assert [line.partition(";")[0] for line in site.cp01.commands] == ["ls /data/rke2"] * 3
    assert result.request.command == "ls /data/rke2"


def test_a_custom_check_keeps_its_paths_and_becomes_root_without_sudo(site, client):
    expected = [
        "/bin/sh -c 'ls /var/lib/rancher/rke2'",
        "runuser -u etcd -- /bin/sh -c 'ls /var/lib/rancher/rke2'",
    ]
    site.cp01.answers = dict.fromkeys(expected, (0, b"", b""))
    host = ClusterHost(client, "rke-cp01")
    for user in (None, "etcd"):
        with host.sudo(user):
            host.run("ls /var/lib/rancher/rke2")
    assert site.cp01.commands == expected
