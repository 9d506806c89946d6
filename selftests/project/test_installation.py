"""The wheel works in an empty directory, even next to another package named `fixtures`."""

import subprocess
import sysconfig
import venv
import zipfile
from pathlib import Path

import pytest
from hatchling.builders.wheel import WheelBuilder

from selftests.project.tree import ROOT
from selftests.session.suite import environment, log_lines

CUSTOM_CHECKS = """
import fixtures, pytest
from fixtures.session.marks import gate
from helper import running
def test_other_package(): assert fixtures.THEIRS
@pytest.mark.nodes("control-plane")
def test_a(host): running(host, "keepalived")
"""


def install_wheel(wheel, home):
    """Install the wheel into a new environment, and return its `bin` directory.

    The environment links to this one's libraries, so nothing is downloaded, but not to the
    checkout.
    """
    venv.create(home, symlinks=True)
    (site,) = home.glob("lib/*/site-packages")
    for path in Path(sysconfig.get_path("purelib")).iterdir():
        if "rke2_acceptance" not in path.name and path.name != "fixtures":
            (site / path.name).symlink_to(path)
    (site / "fixtures").mkdir()
    (site / "fixtures" / "__init__.py").write_text("THEIRS = True\n")
    pip = [
        home / "bin" / "python",
        "-m",
        "pip",
        "install",
        "--no-index",
        "--no-deps",
        "--no-compile",
        wheel,
    ]
    subprocess.run(pip, cwd=home, check=True, capture_output=True)
    return home / "bin"


@pytest.mark.thorough
def test_the_installed_wheel_runs_gates_and_writes_the_log(tmp_path):
    (wheel,) = WheelBuilder(str(ROOT)).build(directory=str(tmp_path), versions=["standard"])
    with zipfile.ZipFile(wheel) as archive:
        top_level_names = {
            name.partition("/")[0] for name in archive.namelist() if ".dist-info/" not in name
        }
        assert {
            "rke2_acceptance/inventory/schema/inventory.schema.json",
            "rke2_acceptance/suite/inventories/examples/load-balancer.yaml",
        } <= set(archive.namelist())
    assert top_level_names == {"rke2_acceptance"}
    bin_dir, work_dir = install_wheel(wheel, tmp_path / "env"), tmp_path / "empty"
    work_dir.mkdir()

    def run(status, *arguments, program="rke2-acceptance"):
        process = subprocess.run(
            [bin_dir / program, *arguments],
            cwd=work_dir,
            env=environment(),
            capture_output=True,
            text=True,
            timeout=180,
            check=False,
        )
        output = process.stdout + process.stderr
        assert process.returncode == status, output
        assert "Warning" not in output
        return output

    assert "commands:" in run(0, "--help")
    assert run(0, "--version").startswith("rke2-acceptance 0.")
    assert "etcd-quota" in run(0, "list")
    assert "VIP failover" in run(0, "explain", "C.5")
    assert "rke-cp01" in run(0, "ping", "--lab")
    assert "keepalived" in run(0, "plan", "C.5", "--lab")
    assert "no target" in run(4, "-m", "gate_c")
    assert "next    rke2-acceptance -" in run(1, "--lab", "--reports", "other", "tests/phase_b")
    sign_offs = ("--authorize=Ana", "--operator=Ana", "--attest=0.3=it was looked at")
    assert "C.6" in run(0, "run", "0", "b", "c", "--lab", *sign_offs)
    assert "next: rke2-acceptance " in run(0, "status")
    run(0, "log", "verify")
    health = ("health", "--lab", "snapshots", "etcd-quota", "nodes", "--reports=other/health")
    assert "3 of 3 checks PASS" in run(0, *health)
    assert log_lines(work_dir / "reports")[0]["commit"].startswith("rke2-acceptance 0.")
    assert {path.name for path in work_dir.iterdir()} == {".pytest_cache", "other", "reports"}
    assert "ssh-refused" in run(0, "lab", "faults")

    (work_dir / "test_own.py").write_text(CUSTOM_CHECKS)
    (work_dir / "test_twin.py").write_text("def test_other_package(): assert 1 == 2")
    (work_dir / "helper.py").write_text("def running(h, unit): assert h.service(unit).is_running")
    output = run(1, "--lab", "test_own.py", "test_twin.py", "-v")
    assert "5 selected: 1 FAIL, 4 PASS" in output
    assert "4 of 4 checks PASS" in run(0, "-m", "pytest", "--lab", "test_own.py", program="python")
