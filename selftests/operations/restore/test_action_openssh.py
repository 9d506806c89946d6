"""The file of an action, run with the real OpenSSH through the embedded lab's jump host."""

import subprocess
from functools import partial

import pytest

from rke2_acceptance.cluster.queries.requests import HostCommand
from rke2_acceptance.cluster.transport.ssh.export import format_ssh_config
from rke2_acceptance.cluster.transport.ssh.sudo import SudoPassword
from rke2_acceptance.operations.restore.attempt import Workspace
from rke2_acceptance.operations.restore.commands import CommandFormatter
from selftests.cluster.transport.hardened import serve_hardened_lab

PASSWORD = b"lab-secret"


@pytest.mark.external
@pytest.mark.parametrize("host", ["rke-cp01", "rke-cp02"], ids=["password", "no password"])
def test_a_download_works_from_a_directory_with_an_awkward_name(tmp_path, monkeypatch, host):
    # Without ~/.ssh, no shared connection outlasts the test.
    monkeypatch.setenv("HOME", str(tmp_path))
    workspace = Workspace(tmp_path / 'Ada\'s  "100%"')
    password_file = workspace.write("password", PASSWORD.decode())
    password = SudoPassword(PASSWORD)
    path = "/etc/rancher/rke2/rke2.yaml"
    with serve_hardened_lab(tmp_path, {"sudo-asks": {"host": "rke-cp01"}}) as connect:
        client = connect(password)
        [expected] = client.send([HostCommand(host, f"sudo -n cat {path}", 30)]).values()
        config = partial(format_ssh_config, client.bastion, [host])
        assert "ProxyJump" in config()
        cluster = client.bastion.cluster
        formatter = CommandFormatter(cluster, workspace, config, password, str(password_file))
        line = formatter.format_download(host, path, workspace.path / "copy")
        subprocess.run(["/bin/sh", "-c", line], check=True, timeout=120)
    assert (workspace.path / "copy").read_bytes() == expected.stdout
