"""The commands that a restore prints name the cluster in a way that the suite accepts."""

from pathlib import Path
from types import SimpleNamespace

from rke2_acceptance.session.restore.target import list_target_options
from rke2_acceptance.session.state import CLIENT


def test_the_drafted_inventory_also_replaces_a_file_of_settings():
    config = SimpleNamespace(
        invocation_params=SimpleNamespace(args=["--ssh=a", "--inventory", "b.yaml", "--reports=r"]),
        option=SimpleNamespace(lab=False, sudo_password_file=None),
        stash={CLIENT: SimpleNamespace(bastion=SimpleNamespace(sudo_password=None))},
    )
    options = list_target_options(config, Path("draft.yaml"))
    assert options == ["--inventory=draft.yaml", "--reports=r"]
