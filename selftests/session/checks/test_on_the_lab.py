"""What a user sees who tries their own checks and the runbook on the lab."""

import html
import re

import pytest

from selftests.advice.commands import status
from selftests.session.suite import suite

pytestmark = pytest.mark.thorough

CHECKS = """
pytestmark = pytest.mark.nodes("server")

def test_file(host):
    assert host.file("/etc/ours.conf").exists

def test_package(host):
    assert host.package("ours").is_installed

def test_tool(host):
    assert host.check_output("our-tool --version") == "1"

def test_tool_exists(host):
    assert host.exists("our-tool")

def test_process(host):
    assert host.process.filter()
"""


def test_an_unsimulated_argument_names_its_program_once(folder):
    folder.write("def test_parameter(host):\n    assert host.sysctl('vm.ours') == 1\n")
    console = " ".join(folder.run("--lab", "--reports=reports", "test_mine.py").text.split())
    assert "not simulated: sysctl: the lab does not support vm.ours" in console


def test_a_missing_mount_gets_the_note_and_no_fragment_of_pytest_is_shown(folder):
    folder.write(
        """
        pytestmark = pytest.mark.nodes("rke-cp01")
        def test_mount(host):
            assert host.mount_point("/var/lib/ours").exists
        def test_tool(host):
            assert host.exists("our-tool")
        """
    )
    result = folder.run("--lab", "--reports=reports", "test_mine.py")
    assert "the lab simulates only RKE2" in result.text
    assert "not true: host.exists(...)" in result.text
    assert "where False" not in result.text


def test_health_checks_are_not_counted_as_custom_ones(folder):
    folder.write("def test_nodes(cluster):\n    assert cluster.nodes\n")
    result = folder.run("--lab", "--reports=reports", "-m", "health", "--check=H16", "test_mine.py")
    assert result.status == 0
    assert "| health, 2 checks |" in result.text
    assert "custom check" not in result.text.lower()


def test_a_directory_without_a_test_file_says_how_to_name_one(folder):
    folder.write("def test_nodes(cluster):\n    assert cluster.nodes\n", name="servers.py")
    result = folder.run("--lab", "--reports=reports", ".")
    assert result.status == 5
    assert "Name your files like `test_servers.py`" in result.text
    assert "rootdir" not in result.text


def test_a_failed_check_is_retired_as_the_manual_says(folder):
    options = ("--lab", "--reports=reports", "test_mine.py")
    folder.write("def test_ours(host):\n    assert host.file('/etc/ours').exists\n")
    folder.run(*options)
    assert "test_ours" in status(folder.path / "reports")

    folder.write("def test_ours(host):\n    pytest.skip('retired: we no longer use it')\n")
    assert folder.run(*options, "--allow-skips").status == 0
    assert "test_ours" not in status(folder.path / "reports")


def test_checks_say_what_the_lab_lacks_and_the_runbook_can_follow(folder):
    # With this many checks, the rows do not fit on the screen and are only counted.
    passing = [f"test_root_{number}" for number in range(12)]
    sources = [f"def {name}(host):\n    assert host.file('/etc').exists\n" for name in passing]
    folder.write("\n".join([CHECKS, *sources]))
    result = folder.run("--lab", "--reports=reports", "test_mine.py")
    verdicts = {name.partition("[")[0]: verdict for name, verdict in folder.verdicts.items()}
    assert verdicts == {
        **dict.fromkeys(passing, "PASS"),
        "test_file": "FAIL",
        "test_package": "FAIL",
        "test_tool": "UNKNOWN",
        "test_tool_exists": "FAIL",
        "test_process": "UNKNOWN",
    }
    console = " ".join(result.text.split())
    assert console.count("the lab simulates only RKE2") == 1
    assert "the lab does not simulate `our-tool --version`" in console
    assert "the lab does not simulate `ps " in folder.outcomes["test_process[rke-cp01]"][1]
    assert "in total 3 FAIL, 2 UNKNOWN, 12 PASS" in console

    (report,) = (folder.path / "reports" / "lab").glob("2*.html")
    page = html.unescape(report.read_text())
    assert re.search(r"<h1>\s*FAIL at 3 checks\.", page)
    assert "::<wbr>test_<wbr>tool_<wbr>exists" in page

    # The checks have borrowed a complete cluster, whose CA the log now knows.
    options = ("--operator=Ada", "--attest=0.3=main is protected")
    later = suite("--lab", "-m", "gate_0", *options, f"--reports={folder.path / 'reports'}")
    assert "is gone" not in later.text
    assert "restore" not in later.text
    assert "PHASE 0:" in later.text
