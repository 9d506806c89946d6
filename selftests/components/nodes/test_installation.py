"""Health reads a few of RKE2's settings from a node's files, and nothing else leaves the node."""

import pytest

from rke2_acceptance.components.nodes.installation import Installation
from rke2_acceptance.inventory.verdicts import InconclusiveError
from selftests.components.real_shell import run_in_shell
from selftests.components.world import Reply, healthy

CRON = "etcd-snapshot-schedule-cron"


class Shell:
    """A client that runs commands on this machine, with a directory in place of the node's /etc."""

    def __init__(self, directory):
        self.directory = directory

    def send(self, requests):
        results = {}
        for request in requests:
            command = request.command.replace("systemctl cat rke2-server", "cat /etc/unit")
            command = command.replace(" /usr/local/", " /etc/").replace(" /opt/", " /etc/")
            results[request] = run_in_shell(command.replace(" /etc/", f" {self.directory}/"))
            assert b"CANARY" not in results[request].stdout + results[request].stderr
        return results


def read_settings(directory, files):
    for name, text in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(text)
    cluster = healthy().cluster
    return Installation(cluster, Shell(directory)).settings(cluster.first_control_plane)


@pytest.mark.parametrize(
    ("files", "expected"),
    [
        ({}, {}),
        ({"default/rke2-server": 'RKE2_TOKEN=CANARY\nRKE2_DATA_DIR="/a"'}, {"data-dir": "/a"}),
        ({"unit": "Environment=RKE2_DATA_DIR=/a RKE2_TOKEN=CANARY"}, {"data-dir": "/a"}),
        ({"unit": "# ExecStart=/bin/rke2 server --data-dir /CANARY"}, {}),
        (
            {"unit": f"ExecStart=/bin/rke2 server --{CRON} '0 1 * * *' --token CANARY"},
            {CRON: "0 1 * * *"},
        ),
        (
            {"unit": "ExecStart=/bin/rke2 server --etcd-disable-snapshots --token=CANARY"},
            {"etcd-disable-snapshots": "true"},
        ),
        (
            {"rancher/rke2/config.yaml": f'token: "a\ndata-dir: /CANARY"\n{CRON}:\n  0 1,2 * * *'},
            {CRON: "0 1,2 * * *"},
        ),
        (
            {
                "default/rke2-server": "RKE2_DATA_DIR=/variable",
                "rancher/rke2/config.yaml": "data-dir: /file\nsecrets-encryption-provider: aescbc",
                "rancher/rke2/config.yaml.d/a.yml": '{"data-dir": "/drop-in", "token": "CANARY"}',
                "unit": "ExecStart=/bin/rke2 server --secrets-encryption-provider=secretbox",
            },
            {"data-dir": "/drop-in", "secrets-encryption-provider": "secretbox"},
        ),
    ],
)
def test_settings_are_read_in_the_order_of_their_precedence(tmp_path, files, expected):
    assert read_settings(tmp_path, files) == expected


def test_a_file_that_cannot_be_filtered_is_inconclusive(tmp_path):
    with pytest.raises(InconclusiveError, match="without the risk of showing a secret"):
        read_settings(tmp_path, {"rancher/rke2/config.yaml": 'token: "CANARY\n'})


@pytest.mark.parametrize("output", ["", "rke2 version\n", "rke2 version v1.36.3;reboot\n"])
def test_an_unreadable_version_is_inconclusive(output):
    world = healthy()
    world.say("rke-cp01", "sudo -n /usr/local/bin/rke2 --version", Reply(output))
    with pytest.raises(InconclusiveError, match="no version of RKE2"):
        Installation(world.cluster, world).binary_version(world.cluster.first_control_plane)
