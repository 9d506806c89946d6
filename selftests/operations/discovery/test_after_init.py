"""What an operator reads directly after `init`."""

import pytest

from rke2_acceptance.operations.discovery import storage
from rke2_acceptance.records.report import command
from selftests.operations.discovery.test_end_to_end import serve
from selftests.operations.health.harness import load_example


def test_the_inventory_says_what_killall_does(tmp_path):
    path = tmp_path / "cluster.yaml"
    storage.write_inventory(load_example("load-balancer"), {}, path)
    lines = path.read_text().splitlines()
    assert "ends every container" in lines[lines.index("stop_method: killall") - 1]


@pytest.mark.external
def test_status_advises_the_new_inventory_for_as_long_as_it_exists(tmp_path, capsys):
    def read_status():
        assert command.main(["status", "--all", f"--reports={tmp_path / 'reports'}"]) == 0
        return capsys.readouterr().out

    path = tmp_path / "cluster.yaml"
    with serve("load-balancer", tmp_path) as lab:
        lab.health("server-1", "--check=inventory")
        lab.ssh("server-1", f"--write-inventory={path}")
    status = read_status()
    assert status.endswith(f"--inventory={path}\n")
    assert "discovered.json" not in status

    path.unlink()
    assert "next: rke2-acceptance init" in read_status()
