"""Real Ansible runs the manual's playbook, and the real suite gates it on the embedded lab.

Ansible's hosts are directories with stand-ins for `systemctl`, `rpm`, `rke2` and the installer,
which record what they are asked to do. The lab itself upgrades its nodes when `node` is run.
`$ANSIBLE_PLAYBOOK` may name another release of `ansible-playbook`.
"""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from machines.upgrade_playbook import PLAYBOOK
from selftests.operations.rolls.cases.player import CLUSTERS, combine_scenarios
from selftests.operations.rolls.harness import TARGET

PROGRAMS = Path(sys.executable).parent
PREFIXES = {
    "server-1": "/usr/local",
    "agent-1": "/opt/rke2",
    "agent-2": "/usr",
    "agent-3": "/usr/local",
    "agent-4": "/usr/local",
    "agent-5": "/usr/local",
}
STAND_INS = {
    "systemctl": """
        case "$*" in
            *ExecStart*) echo "ExecStart={ path=$PREFIX/bin/rke2 ; argv[]=$PREFIX/bin/rke2 }" ;;
            *InvocationID*) echo "InvocationID=$(grep -c "restart $NODE" "$ROOT/actions")" ;;
            *show*) printf 'Id=rke2.service\\nLoadState=loaded\\nActiveState=active\\n' ;;
            *restart*) echo "restart $NODE" >> "$ROOT/actions" ;;
        esac
    """,
    "rpm": 'test "$PREFIX" = /usr',
    "install.sh": """
        test ! -e "$ROOT/broken-$NODE" || exit 1
        echo "install $NODE $INSTALL_RKE2_METHOD $INSTALL_RKE2_TAR_PREFIX" >> "$ROOT/actions"
        if [ "$INSTALL_RKE2_METHOD" = rpm ]; then systemctl try-restart rke2-agent; fi
    """,
    "rke2": """
        echo "Snapshot one saved." >&2
        echo '{"items": [{"spec": {"snapshotName": "one", "location": "file://'"$0"'"}}]}'
    """,
    # The lab has its own option for an inventory, and refuses the one that the playbook passes.
    "suite-on-lab": f"""
        for argument; do
            shift
            case $argument in --inventory=*) argument=--lab-${{argument#--}} ;; esac
            set -- "$@" "$argument"
        done
        exec {PROGRAMS / "rke2-acceptance"} "$@" --lab
    """,
}


def prepare(root):
    """Write the stand-ins, Ansible's inventory and the lab's scenario."""
    (root / "bin").mkdir()
    (root / "actions").touch()
    for name, script in STAND_INS.items():
        (root / "bin" / name).write_text(f"#!/bin/sh\n{script}\n")
        (root / "bin" / name).chmod(0o700)
    groups = {"rke2_servers": {"hosts": {}}, "rke2_agents": {"hosts": {}}}
    for name, prefix in PREFIXES.items():
        python = root / f"python-{name}"
        environment = f"NODE={name} PREFIX={prefix} ROOT={root} PATH={root}/bin:/usr/bin:/bin"
        python.write_text(f'#!/bin/sh\n{environment} exec {sys.executable} "$@"\n')
        python.chmod(0o700)
        variables = {"ansible_connection": "local", "ansible_python_interpreter": str(python)}
        groups[f"rke2_{name.partition('-')[0]}s"]["hosts"][name] = variables
    groups["rke2_servers"]["hosts"]["server-1"]["rke2_prefix"] = str(root)
    groups["all"] = {"vars": {"rke2_parallel": 3}}
    (root / "hosts.json").write_text(json.dumps(groups))
    apps = {"shop/web": {"want": 2, "pods": ["agent-2", "agent-3"]}}
    limits = {"roll_node": 60, "roll_recovery": 30, "roll_settle": 0.001}
    (root / "scenario.yaml").write_text(json.dumps(combine_scenarios([{"apps": apps}], limits)))


def run_playbook(root, status, **variables):
    """Run the playbook, assert its exit status, and return what it has done to the hosts."""
    defaults = {
        "ansible_become": False,
        "installer_path": f"{root}/installer-{{{{ inventory_hostname }}}}",
        "rke2_version": TARGET,
        "rke2_inventory": str(CLUSTERS / "agents.yaml"),
        "rke2_installer_url": f"file://{root}/bin/install.sh",
        "rke2_snapshot_directory": "copies",
        "rke2_accept": ["next.outage: it has one server"],
        "rke2_acceptance_command": f"{root}/bin/suite-on-lab",
        "rke2_acceptance_options": ["--scenario=scenario.yaml", "--reports=reports"],
    }
    program = os.environ.get("ANSIBLE_PLAYBOOK", PROGRAMS / "ansible-playbook")
    result = subprocess.run(
        [program, "-i", "hosts.json", PLAYBOOK, "-e", json.dumps(defaults | variables)],
        cwd=root,
        env=os.environ
        | {
            "PWD": str(root),
            "ANSIBLE_HOME": str(root / "ansible"),
            "ANSIBLE_LOCAL_TEMP": str(root / "ansible"),
            "ANSIBLE_REMOTE_TEMP": str(root / "ansible"),
            "ANSIBLE_PIPELINING": "true",
            "LC_ALL": "C.UTF-8",
        },
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=1200,
        check=False,
    )
    (root / f"output-{status}.txt").write_text(result.stdout + result.stderr)
    assert result.returncode == status, result.stdout[-6000:] + result.stderr
    return [line.strip() for line in (root / "actions").read_text().splitlines()]


def list_events(root):
    paths = sorted((root / "reports").glob(".*/rolls/*/*.json"))
    events = [json.loads(path.read_text())["event"] for path in paths]
    return [f"{event['type'].split()[0]} {event['node'] or ''}".strip() for event in events]


@pytest.mark.external
@pytest.mark.thorough
@pytest.mark.extended
def test_the_playbook_upgrades_in_batches_and_continues_after_a_failure(tmp_path):
    prepare(tmp_path)
    (tmp_path / "broken-agent-4").touch()
    run_playbook(tmp_path, 2)
    # agent-3 has the other replica of agent-2's Deployment, and nothing goes after the failure.
    assert list_events(tmp_path) == [
        *("opened", "reserved server-1", "node-passed server-1"),
        *("reserved agent-1", "node-passed agent-1"),
        *("reserved agent-2", "reserved agent-4", "node-passed agent-2"),
    ]

    (tmp_path / "broken-agent-4").unlink()
    actions = run_playbook(tmp_path, 0, rke2_resume="agent-4")
    events = list_events(tmp_path)[8:]
    assert events[:4] == [
        *("reserved agent-4", "node-passed agent-4"),
        *("reserved agent-3", "reserved agent-5"),
    ]
    assert events[-1] == "completed"
    assert sorted(actions) == sorted(
        [
            *(f"restart {name}" for name in PREFIXES),
            *(f"install {name} tar {path}" for name, path in PREFIXES.items() if path != "/usr"),
            "install agent-2 rpm",
        ]
    )
