"""Tests of the manual's upgrade playbook and its page that need no machines."""

import json
import os
import re
import subprocess
import sys
from pathlib import Path

import pytest
import yaml

from machines import dirs
from machines.upgrade_playbook import PLAYBOOK

PAGE = (dirs.PROJECT_ROOT / "docs" / "upgrades.md").read_text("utf-8")
TEXT = PLAYBOOK.read_text("utf-8")


def list_modules(tasks):
    for task in tasks:
        yield from list_modules(task.get("block", ()))
        yield from (key for key in task if "." in key)


def test_the_playbook_stops_at_an_error_and_needs_only_ansible_core():
    plays = yaml.safe_load(TEXT)
    assert all("serial" in play for play in plays[1:-1])
    assert plays[1]["serial"] == plays[-2]["serial"] == 1
    assert all(play["any_errors_fatal"] for play in plays)
    modules = {module for play in plays for module in list_modules(play["tasks"])}
    assert {module.rpartition(".")[0] for module in modules} == {"ansible.builtin"}
    # Ubuntu 22.04 has ansible-core 2.12, in which this module has only its old name.
    assert "ansible.builtin.systemd_service" not in modules


def list_variables(text):
    return set(re.findall(r"\brke2_[a-z_]+", text))


def test_the_opening_comment_explains_every_setting_of_the_playbook():
    comment, _, plays = TEXT.partition("\n---\n")
    internal_groups = {"rke2_remaining", "rke2_alone", "rke2_upgraded"}
    assert list_variables(comment) == list_variables(plays) - internal_groups


def test_the_page_names_only_settings_that_the_playbook_has():
    assert {"rke2_version"} <= list_variables(PAGE) <= list_variables(TEXT)


@pytest.mark.external
def test_check_mode_reads_the_roll_and_connects_to_no_node(tmp_path):
    # Any task on a node would fail, because its SSH client is `false`.
    hosts = "[rke2_servers]\nrke-cp01 ansible_ssh_executable=/bin/false\n"
    (tmp_path / "hosts.ini").write_text(hosts)
    # The playbook always names an inventory, which the suite refuses beside --lab.
    command = tmp_path / "without-inventory"
    command.write_text(
        "#!/bin/sh\n"
        'for word; do shift; [ "$word" = --inventory=unused.yaml ] || set -- "$@" "$word"; done\n'
        'exec rke2-acceptance "$@"\n'
    )
    command.chmod(0o755)
    variables = {
        "rke2_acceptance_command": str(command),
        "rke2_version": "v1.36.4+rke2r1",
        "rke2_inventory": "unused.yaml",
        "rke2_acceptance_options": ["--lab", "--reports=reports"],
    }
    programs = Path(sys.executable).parent
    result = subprocess.run(
        ["ansible-playbook", "-i", "hosts.ini", "--check", PLAYBOOK, "-e", json.dumps(variables)],
        cwd=tmp_path,
        env=os.environ
        | {
            "PATH": f"{programs}:{os.environ['PATH']}",
            "PWD": str(tmp_path),
            "ANSIBLE_HOME": str(tmp_path / "ansible"),
            "LC_ALL": "C.UTF-8",
        },
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=120,
        check=False,
    )
    assert result.returncode == 0, result.stdout + result.stderr
    assert "No roll is open" in result.stdout
    assert (tmp_path / "reports").is_dir()
