"""An inventory that has only settings applies to a discovered cluster."""

from dataclasses import replace

import pytest
import yaml

from rke2_acceptance.cluster.inventory.loader import InventoryError, load_inventory, load_settings
from rke2_acceptance.operations.discovery.discover import build_seed
from rke2_acceptance.operations.discovery.draft import Draft
from rke2_acceptance.records.report import command
from selftests.cluster.inventory.conftest import MINIMAL
from selftests.cluster.inventory.test_json_schema import VALIDATOR

SETTINGS = """
name: prod
limits: {read_cap_bytes: 67108864}
health: {platform_namespaces: [longhorn-system]}
"""


@pytest.fixture
def write(tmp_path):
    def write(text):
        path = tmp_path / "settings.yaml"
        path.write_text(text)
        return path

    return write


def test_the_seed_gets_only_the_name_and_the_stated_limits(write):
    settings = load_settings(write(SETTINGS))
    original = build_seed("server", None)
    seed = settings.apply_to_seed(original)
    assert (seed.name, seed.platform_namespaces) == ("prod", None)
    assert seed.limits.read_cap_bytes == 67108864
    assert seed.limits.parallel_commands == original.limits.parallel_commands
    assert settings.apply(seed).platform_namespaces == ("longhorn-system",)


@pytest.mark.parametrize("text", [MINIMAL, SETTINGS + "ssh: {user: ops}"])
def test_a_file_that_describes_a_cluster_has_more_than_settings(write, text):
    assert load_settings(write(text)) is None


@pytest.mark.parametrize("text", ["limit: {connect: 5}", "limits: {connect: 0}", "[]"])
def test_the_loader_and_the_schema_refuse_wrong_settings(write, text):
    assert not VALIDATOR.is_valid(yaml.safe_load(text))
    with pytest.raises(InventoryError):
        load_settings(write(text))


def test_the_schema_requires_nodes_for_anything_but_settings():
    assert VALIDATOR.is_valid(yaml.safe_load(SETTINGS))
    assert not VALIDATOR.is_valid(yaml.safe_load(SETTINGS + "parts: []"))


def test_settings_alone_name_no_cluster(write):
    with pytest.raises(InventoryError, match="in --inventory with --ssh or --kubeconfig"):
        load_inventory(write(SETTINGS))


@pytest.mark.parametrize("limits", [{"connect": 41}, {"parallel_commands": 2}])
def test_a_draft_keeps_the_limits_of_the_settings(write, limits):
    cluster = replace(load_inventory(write(MINIMAL)), limits=build_seed("server", None).limits)
    settings = load_settings(write(yaml.safe_dump({"limits": limits})))
    draft = Draft(settings.apply(cluster), {}, (), ())
    assert yaml.safe_load(draft.render())["limits"] == limits


def test_status_looks_for_a_log_although_settings_name_no_cluster(write, tmp_path, capsys):
    command.main(["status", f"--inventory={write(SETTINGS)}", f"--reports={tmp_path}"])
    assert "has no apply log" in capsys.readouterr().err
