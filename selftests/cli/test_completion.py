"""Completion offers what the help lists, and its script works in bash."""

import subprocess
import sys
from pathlib import Path

import pytest

from rke2_acceptance.cli.completion import complete
from rke2_acceptance.cli.usage import SUBCOMMANDS
from rke2_acceptance.common.workstation.installation import EXAMPLES_DIR

INVENTORY = EXAMPLES_DIR / "load-balancer.yaml"


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("hea", "health"),
        ("--comp", "--completion"),
        ("--completion ", "bash zsh"),
        ("health --format=", "text json"),
        ("health --fail-on w", "warning"),
        ("health --skip-check=H1,etcd-q", "H1,etcd-quota"),
        ("health --lab-inventory load", "load-balancer"),
        ("health --inventory ", ""),
        ("upgrade -v ab", "abandon"),
        ("upgrade after --t", ""),
        (f"upgrade node --inventory={INVENTORY} serv", "server-1 server-2 server-3"),
        ("upgrade node --inventory=missing.yaml ", ""),
        ("maintenance before rebo", "reboot"),
        ("log verify --anc", "--anchors"),
        ("explain H6.no-c", "H6.no-copy"),
        ("health 'unclosed", ""),
    ],
)
def test_candidates(line, expected):
    assert list(complete(f"rke2-acceptance {line}")) == expected.split()


@pytest.mark.parametrize("name", SUBCOMMANDS)
def test_every_step_and_option_of_the_help_is_offered(name):
    steps = SUBCOMMANDS[name].get_help().step_names
    assert set(steps) <= set(complete(f"rke2-acceptance {name} "))
    for step in steps or [""]:
        options = SUBCOMMANDS[name].get_help([step]).options
        assert {*options, "--help"} == set(complete(f"rke2-acceptance {name} {step} -"))


def test_only_plain_ssh_aliases_are_offered(tmp_path):
    (tmp_path / "config").write_text("Host prod-1 prod-* prod-$(id)\n")
    line = f"rke2-acceptance health --ssh-config {tmp_path}/config --ssh pr"
    assert list(complete(line)) == ["prod-1"]


@pytest.mark.thorough
def test_bash_completes_the_word_before_the_cursor():
    script = """
        eval "$("$0" --completion bash)"
        COMP_LINE='rke2-acceptance hea --lab' COMP_POINT=19
        _rke2_acceptance "$0"
        echo "${COMPREPLY[@]}"
    """
    program = Path(sys.executable).with_name("rke2-acceptance")
    assert subprocess.check_output(["bash", "-c", script, program], text=True) == "health\n"
