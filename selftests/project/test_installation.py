"""The wheel, installed beside another package `fixtures`, does the main job in an empty folder."""

import subprocess
import sysconfig
import venv
import zipfile
from pathlib import Path

from hatchling.builders.wheel import WheelBuilder

from selftests.project.tree import ROOT
from selftests.session.suite import environment, log_lines

OWN = """
import fixtures, pytest
from fixtures.session.marks import gate
from helper import running
def test_other_package(): assert fixtures.THEIRS
@pytest.mark.nodes("control-plane")
def test_a(host): running(host, "keepalived")
"""


def installed(wheel, home):
    """An environment with this one's libraries, so that nothing is fetched, but no checkout."""
    venv.create(home, symlinks=True)
    (site,) = home.glob("lib/*/site-packages")
    for each in Path(sysconfig.get_path("purelib")).iterdir():
        if "rke2_acceptance" not in each.name and each.name != "fixtures":
            (site / each.name).symlink_to(each)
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


def test_from_the_wheel_to_the_log(tmp_path):
    (wheel,) = WheelBuilder(str(ROOT)).build(directory=str(tmp_path), versions=["standard"])
    with zipfile.ZipFile(wheel) as archive:
        tops = {name.partition("/")[0] for name in archive.namelist() if ".dist-info/" not in name}
    assert tops == {"rke2_acceptance"}
    programs, folder = installed(wheel, tmp_path / "env"), tmp_path / "empty"
    folder.mkdir()

    def typed(status, *words, program="rke2-acceptance"):
        done = subprocess.run(
            [programs / program, *words],
            cwd=folder,
            env=environment(),
            capture_output=True,
            text=True,
            timeout=180,
            check=False,
        )
        told = done.stdout + done.stderr
        assert done.returncode == status, told
        assert "Warning" not in told
        return told

    assert "no target" in typed(4, "-m", "gate_c")
    assert "next    rke2-acceptance -" in typed(1, "--lab", "--reports", "other", "tests/phase_b")
    by = ("--authorize=Ana", "--operator=Ana", "--attest=0.3=it was looked at")
    assert "C.6" in typed(0, "--lab", "-m", "gate_0 or gate_b or gate_c", *by)
    assert "next: rke2-acceptance -" in typed(0, "log", "status")
    assert log_lines(folder / "reports")[0]["commit"].startswith("rke2-acceptance 0.")
    assert {each.name for each in folder.iterdir()} == {".pytest_cache", "other", "reports"}
    assert "ssh-refused" in typed(0, "lab", "faults")

    (folder / "test_own.py").write_text(OWN)
    (folder / "test_twin.py").write_text("def test_other_package(): assert 1 == 2")
    (folder / "helper.py").write_text("def running(h, unit): assert h.service(unit).is_running")
    told = typed(1, "--lab", "test_own.py", "test_twin.py", "-v")
    assert "5 selected: 1 FAIL, 4 PASS" in told
    assert "4 of 4 checks PASS" in typed(
        0, "-m", "pytest", "--lab", "test_own.py", program="python"
    )
