"""Health reads a few of RKE2's settings from a node's files, and keeps no secret."""

import re

import pytest

from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.nodes.installation import Installation
from selftests.components.real_shell import ShellClient
from selftests.components.world import Reply, healthy

CRON = "etcd-snapshot-schedule-cron"


def read_settings(directory, files):
    shell = ShellClient(directory)
    for name, text in files.items():
        shell.write(name, text)
    shell.write_unit(re.sub("^ExecStart=", "ExecStart=\nExecStart=", files.get("unit", "")))
    cluster = healthy().cluster
    settings = Installation(cluster, shell).settings(cluster.first_control_plane)
    assert "CANARY" not in repr(settings)
    return {key: value for key, value in settings.items() if key != "token"}


@pytest.mark.parametrize(
    ("files", "expected"),
    [
        ({}, {}),
        ({"rke2-server.env": 'RKE2_TOKEN=CANARY\nRKE2_DATA_DIR="/a"'}, {"data-dir": "/a"}),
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
            {"etc/config.yaml": f'token: "a\ndata-dir: /CANARY"\n{CRON}:\n  0 1,2 * * *'},
            {CRON: "0 1,2 * * *"},
        ),
        (
            {
                "rke2-server.env": "RKE2_DATA_DIR=/variable",
                "etc/config.yaml": "data-dir: /file\nsecrets-encryption-provider: aescbc",
                "etc/config.yaml.d/a.yml": '{"data-dir": "/drop-in", "token": "CANARY"}',
                "unit": "ExecStart=/bin/rke2 server --secrets-encryption-provider=secretbox",
            },
            {"data-dir": "/drop-in", "secrets-encryption-provider": "secretbox"},
        ),
    ],
)
def test_settings_are_read_in_the_order_of_their_precedence(tmp_path, files, expected):
    assert read_settings(tmp_path, files) == expected


def test_a_file_that_cannot_be_parsed_is_inconclusive(tmp_path):
    with pytest.raises(InconclusiveError, match="not valid YAML at line 1"):
        read_settings(tmp_path, {"etc/config.yaml": 'token: "CANARY\n'})


@pytest.mark.parametrize("output", ["", "rke2 version\n", "rke2 version v1.36.3;reboot\n"])
def test_an_unreadable_version_is_inconclusive(output):
    world = healthy()
    world.say("rke-cp01", "sudo -n /usr/local/bin/rke2 --version", Reply(output))
    with pytest.raises(InconclusiveError, match="no version of RKE2"):
        Installation(world.cluster, world).binary_version(world.cluster.first_control_plane)
