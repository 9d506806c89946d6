"""Runs one Molecule-style file with plain testinfra and the suite, and compares the results."""

import os
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Final
from xml.etree import ElementTree as ET

from machines import dirs, lab, network, topology
from machines.commands import format_tail
from machines.suite import UnexpectedResultError

_TEST_FILE_SOURCE: Final = """\
import os

import pytest
import testinfra.utils.ansible_runner

testinfra_hosts = testinfra.utils.ansible_runner.AnsibleRunner(
    os.environ["MOLECULE_INVENTORY_FILE"]
).get_hosts("all")


def test_file(host):
    assert host.file("/etc/passwd").mode == 0o644

def test_service(host):
    assert host.service("ssh").is_running

def test_socket(host):
    assert host.socket("tcp://0.0.0.0:22").is_listening

def test_sudo(host):
    with host.sudo():
        assert host.user().name == "root"
        assert not host.exists("no-such-tool")

def test_variables(host):
    assert host.ansible.get_variables()["inventory_hostname"] == "instance"

def test_skip(host):
    pytest.skip("not on this platform")

@pytest.mark.xfail(reason="not deployed yet")
def test_xfail(host):
    assert host.file("/etc/no-such-file").exists

def test_red_missing_file(host):
    assert host.file("/etc/no-such-file").mode == 0o600

def test_red_missing_user(host):
    assert host.user("no-such-user").uid > 0

def test_red_missing_tool(host):
    assert host.run("no-such-tool --check").failed

def test_red_unreadable_directory(host):
    assert not host.file("/var/lib/private/no-such-file").exists
"""
_VERDICTS_BY_OUTCOME: Final = {"passed": "PASS", "failure": "FAIL", "skipped": "DEFERRED"}
# Plain testinfra passes these without having checked anything.
_NOT_CHECKABLE: Final = ("test_red_missing_tool", "test_red_unreadable_directory")


def compare_with_testinfra(directory: Path) -> None:
    """Raise `UnexpectedResultError` unless the suite agrees with plain testinfra.

    Tests that plain testinfra passes without checking anything must be UNKNOWN instead.
    """
    _write_files(dirs.make_private_dir(directory))
    plain_options = [
        "-p",
        "no:rke2_acceptance",
        "--connection=ansible",
        "--ansible-inventory=hosts.ini",
    ]
    suite_options = [f"--inventory={lab.get_inventory_path()}", "--allow-skips"]
    runs = {
        "plain": [*plain_options, f"--ssh-config={directory / 'ssh_config'}"],
        "suite": [*suite_options, "--reports=suite"],
        "green": [*suite_options, "--reports=green", "-k", "not test_red"],
    }
    with ThreadPoolExecutor() as pool:
        statuses = list(pool.map(lambda name: _run_pytest(directory, name, runs[name]), runs))
    expected, observed = _read_verdicts(directory, "plain"), _read_verdicts(directory, "suite")
    problems = [
        f"{name}: plain testinfra no longer passes it"
        for name in _NOT_CHECKABLE
        if expected.get(name) != "PASS"
    ]
    expected |= dict.fromkeys(_NOT_CHECKABLE, "UNKNOWN")
    if observed != expected or len(observed) != _TEST_FILE_SOURCE.count("def test_"):
        problems.append(f"the suite gave {observed}, expected {expected}")
    if statuses != [1, 1, 0]:
        problems.append(f"the runs {', '.join(runs)} exited with {statuses}, expected [1, 1, 0]")
    if problems:
        outputs = (format_tail((directory / f"{name}.txt").read_text(), 25) for name in runs)
        raise UnexpectedResultError("\n".join([*problems, *outputs]))


def _write_files(directory: Path) -> None:
    """Write a sample testinfra test and its pytest, Ansible and SSH configuration files."""
    state, server = lab.get_inventory_path().parent, topology.CONTROL_PLANES[0].address
    files = {
        "test_default.py": _TEST_FILE_SOURCE,
        "pytest.ini": "[pytest]\n",
        "hosts.ini": f"instance ansible_host={server} ansible_user={topology.SSH_USER}\n",
        "ssh_config": (
            f"Host {server}\n  ProxyJump {topology.WAN_BASTION.ip}\n"
            f"Host *\n  User {topology.SSH_USER}\n  IdentityFile {state}/keys/id_ed25519\n"
            f"  UserKnownHostsFile {state}/known_hosts\n  BatchMode yes\n"
            "  ControlPath ssh-%h\n"
        ),
    }
    for name, text in files.items():
        (directory / name).write_text(text)


def _run_pytest(directory: Path, name: str, arguments: list[str]) -> int:
    """Run the sample test, save `<name>.txt` and `<name>.xml`, and return the exit status."""
    command = [sys.executable, "-m", "pytest", "-p", "no:cacheprovider", f"--junitxml={name}.xml"]
    environment = os.environ | {
        "MOLECULE_INVENTORY_FILE": "hosts.ini",
        "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}",
        "LC_ALL": "C.UTF-8",
    }
    with (directory / f"{name}.txt").open("w") as output:
        try:
            return subprocess.run(
                [
                    *network.build_nsenter_prefix(network.WORKSTATION_NAMESPACE),
                    *command,
                    *arguments,
                    "test_default.py",
                ],
                cwd=directory,
                env=environment,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=subprocess.STDOUT,
                timeout=180,
                check=False,
            ).returncode
        except subprocess.TimeoutExpired as error:
            raise UnexpectedResultError(
                f"the {name} run timed out after {error.timeout} s"
            ) from None


def _read_verdicts(directory: Path, name: str) -> dict[str, str]:
    """Return each test's verdict, or the verdict that corresponds to plain pytest's outcome."""
    results, report = {}, directory / f"{name}.xml"
    for case in ET.parse(report).iter("testcase") if report.exists() else ():  # noqa: S314
        outcome = next((child.tag for child in case if child.tag != "properties"), "passed")
        verdict = case.find("properties/property[@name='verdict']")
        test = case.attrib["name"].partition("[")[0]
        results[test] = (
            _VERDICTS_BY_OUTCOME.get(outcome, outcome)
            if verdict is None
            else verdict.attrib["value"]
        )
    return results
