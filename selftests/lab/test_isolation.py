"""A run with `--lab-inventory` contacts, resolves and reads nothing that the file names."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

COMMAND = Path(sys.executable).with_name("rke2-acceptance")
# Python imports this module in every process of the run: the command, pytest and the lab.
RECORDER = """
import json, os, sys

log = os.open(os.environ["AUDIT_LOG"], os.O_WRONLY | os.O_APPEND | os.O_CREAT)
NETWORK = ("socket.connect", "socket.sendto", "socket.bind")
OTHERS = ("socket.get", "open", "subprocess.Popen", "os.exec", "os.system", "os.posix_spawn")

def record(event, arguments):
    if event.startswith(NETWORK + OTHERS) and event != "socket.gethostname":
        target = arguments[1] if event in (*NETWORK, "subprocess.Popen") else arguments[0]
        target = target[0] if event in NETWORK and isinstance(target, tuple) else target
        os.write(log, json.dumps([os.getpid(), event, str(target)]).encode() + b"\\n")
        if event.startswith("socket.") and target not in ("127.0.0.1", "::1"):
            raise PermissionError("this test allows only loopback")

sys.addaudithook(record)
"""
INVENTORY = """
name: mine
parts: []
ssh:
  user: ops
  key: private/id_ed25519
  known_hosts: private/known_hosts
  config: private/ssh_config
  jump: [outer, {address: inner.example.com, port: 2200}]
bastion: {name: door, alias: door}
network: {endpoint: "k8s.example.com:8443"}
operations: {kubeconfig: ~/.kube/config}
nodes:
  - {name: one, role: server, address: one.example.com}
  - {name: two, role: agent, address: 192.0.2.12, ssh: two}
  - {name: three, role: agent, address: 192.0.2.13, ssh: {address: 203.0.113.13, port: 2022}}
"""


@pytest.mark.thorough
def test_nothing_in_the_file_is_contacted_resolved_read_or_run(tmp_path):
    private, log = tmp_path / "private", tmp_path / "audit.jsonl"
    private.mkdir()
    (private / "ssh_config").write_text(
        f'Match exec "touch {private}/read"\nHost *\n  ProxyCommand touch {private}/ran\n'
    )
    (tmp_path / "sitecustomize.py").write_text(RECORDER)
    (tmp_path / "mine.yaml").write_text(INVENTORY)
    variables = {"PYTHONPATH": str(tmp_path), "AUDIT_LOG": str(log), "RKE2_INVENTORY": "absent"}

    result = subprocess.run(
        [COMMAND, "health", "--lab", "--lab-inventory=mine.yaml", "--reports=reports"],
        cwd=tmp_path,
        env=os.environ | variables,
        capture_output=True,
        text=True,
        check=False,
    )

    assert result.returncode == 0, result.stdout + result.stderr
    events = [json.loads(line) for line in log.read_text().splitlines()]
    network = [(pid, target) for pid, event, target in events if event.startswith("socket.")]
    # The lab binds its port and the suite connects to it, so both processes were recorded.
    assert len({pid for pid, target in network if target == "127.0.0.1"}) >= 2
    # urllib3 binds ::1 when it is imported, to find out whether IPv6 works.
    assert {target for _, target in network} <= {"127.0.0.1", "::1"}
    assert [target for _, _, target in events if str(private) in target] == []
    assert [target for _, event, target in events if event != "open" and "ssh'" in target] == []
    assert [path.name for path in private.iterdir()] == ["ssh_config"]
    assert not (tmp_path / "reports" / "mine").exists()
    assert not (tmp_path / "reports" / "lab").exists()
