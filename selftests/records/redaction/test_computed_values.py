"""Redaction changes what is shown, and never a value that the suite or a custom check acts on."""

import json
import shlex
from contextlib import closing
from types import SimpleNamespace

import pytest

from rke2_acceptance.cluster.queries import secrets as secret_registry
from rke2_acceptance.components.nodes.installation import Installation
from rke2_acceptance.components.nodes.rke2 import Rke2
from rke2_acceptance.components.nodes.setting_values import (
    describe_setting,
    reduce_value,
    reveal_value,
)
from rke2_acceptance.operations.restore.scripts import get_script_path
from rke2_acceptance.records.applylog.redaction.redact import Redactor
from selftests.components.texts import startup_replies
from selftests.components.world import Reply, build_result, wetopi
from selftests.operations.restore.harness import CONFIG, RestoreLab

DIRECTORIES = [
    "/mnt/NAS Backups/etcd",
    "/mnt/two  spaces",
    "/mnt/R&D (old)/Ada's $HOME",
    "/mnt/Sicherung für etcd",
    "/mnt/disk 3f2a9c1e77b04d5a/etcd",
]


@pytest.fixture
def redactor(monkeypatch):
    """Return a new redactor that learns what the parsers register."""
    redactor = Redactor()
    monkeypatch.setattr(secret_registry, "_listeners", {redactor.add_secret})
    return redactor


def observe(observer_class, config):
    """Return an observer of a cluster whose servers have this configuration."""
    (output,) = startup_replies(config).values()

    def send(requests):
        return {request: build_result(request, Reply(output)) for request in requests}

    return observer_class(wetopi(), SimpleNamespace(send=send))


@pytest.mark.parametrize(
    ("config", "expected"),
    [
        ("tls-san: [kubernetesmaster]", {"tls-san": ("kubernetesmaster",)}),
        ("tls-san: [K8s01Prod02Master, a_b]", {"tls-san": ("K8s01Prod02Master", "a_b")}),
        ("tls-san: ['a, b', a]", {"tls-san": ("a", "b", "a")}),
        ("tls-san: []", {"tls-san": ()}),
        ("cni: multus, My_CNI", {"cni": ("multus", "My_CNI")}),
        ("cluster-cidr: 10.42.0.0/33", {"cluster-cidr": ("10.42.0.0/33",)}),
        ("server: https://lb:9345/v1-rke2/", {"server": ("https://lb:9345/v1-rke2/",)}),
        ("etcd-s3: true", {"etcd-s3": ("true",)}),
    ],
)
def test_config_values_are_those_in_the_file(redactor, config, expected):
    assert observe(Rke2, config).config_values(wetopi().nodes[0]) == expected
    assert redactor.redact_text(json.dumps(["kubernetesmaster"])) == '["kubernetesmaster"]'


@pytest.mark.thorough
def test_a_misplaced_secret_can_be_compared_but_is_not_shown(redactor):
    values = observe(Rke2, "cni: none\n  Zq7vKd93mXw2").config_values(wetopi().nodes[0])
    assert values == {"cni": ("none Zq7vKd93mXw2",)}
    assert "Zq7" not in repr(values) + describe_setting("cni", values["cni"])
    assert redactor.redact_text(values["cni"][0]) == "none [redacted]"


@pytest.mark.parametrize("key", ["token", "etcd-s3-secret-key", "datastore-endpoint"])
@pytest.mark.usefixtures("redactor")
def test_a_credential_cannot_be_revealed(key):
    assert "Zq7" not in reveal_value(reduce_value(key, "Zq7vKd93mXw2"))


@pytest.mark.parametrize("directory", DIRECTORIES)
@pytest.mark.usefixtures("redactor")
def test_commands_get_the_snapshot_directory_unchanged(directory):
    config = f"etcd-snapshot-dir: {json.dumps(directory)}"
    word, _ = observe(Installation, config).moved_directories(wetopi().nodes[0])
    assert shlex.split(word) == [directory]


@pytest.mark.parametrize("directory", DIRECTORIES[:-1])
def test_a_directory_with_ordinary_words_is_shown(redactor, directory):
    assert redactor.redact_text(reveal_value(reduce_value("data-dir", directory))) == directory


@pytest.mark.thorough
@pytest.mark.parametrize("directory", [DIRECTORIES[0], DIRECTORIES[-1]])
@pytest.mark.usefixtures("redactor")
def test_a_restore_uses_the_snapshot_directory_and_ends(tmp_path, directory):
    with closing(RestoreLab(tmp_path, "single-server")) as lab:
        server = lab.cluster.first_control_plane.name
        lab.on(server, f"echo 'etcd-snapshot-dir: {directory}' >> {CONFIG}")
        attempt_id = lab.begin()
        lab.finish()
        script = lab.on(server, f"cat {get_script_path(attempt_id, server)}")
        assert f"SNAPSHOT_DIR='{directory}'" in script
        assert "before-restore-" in lab.on(server, f"ls '{directory}'")
