"""Runs the product's commands with this machine's own shell and tools."""

import os
import subprocess
from datetime import UTC, datetime

from rke2_acceptance.cluster.queries.requests import CommandResult

UNIT = """\
[Service]
EnvironmentFile=-{root}/%N.env
ExecStartPre=/bin/sh -xc '! /usr/bin/systemctl is-enabled --quiet nm-cloud-setup.service'
ExecStart=/usr/bin/rke2 server
"""
SYSTEMCTL = """\
#!/bin/sh
if [ "$1" = cat ]; then cat {root}/unit; else echo '{root}/rke2-server.env (ignore_errors=yes)'; fi
"""


class ShellClient:
    """Runs commands in bash, with a directory in place of RKE2's and with a fake systemctl."""

    def __init__(self, root):
        self.root = root
        self.requests = []
        self.write("bin/sudo", '#!/bin/sh\nshift\nexec "$@"\n').chmod(0o755)
        self.write("bin/systemctl", SYSTEMCTL.format(root=root)).chmod(0o755)
        self.write_unit("")

    def write(self, name, text):
        path = self.root / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(text.encode())
        return path

    def write_unit(self, drop_in):
        self.write("unit", f"{UNIT.format(root=self.root)}\n# local.conf\n{drop_in}")

    def send(self, requests):
        return {request: self._run(request) for request in requests}

    refresh = send

    def _run(self, request):
        directories = {
            "/etc/rancher/rke2": f"{self.root}/etc",
            "/etc/systemd/system": f"{self.root}/systemd",
            "/var/lib/rancher/rke2": f"{self.root}/data",
        }
        command = request.command
        for default, local in directories.items():
            command = command.replace(default, local)
        environment = {"PATH": f"{self.root}/bin:{os.environ['PATH']}", "LC_ALL": "C.UTF-8"}
        ended = subprocess.run(
            ["bash", "-c", command], capture_output=True, env=environment, check=False
        )
        self.requests.append(request)
        recorded = command.encode() + ended.stderr + (b"" if request.secret else ended.stdout)
        assert b"CANARY" not in recorded
        stdout = ended.stdout
        for default, local in directories.items():
            stdout = stdout.replace(local.encode(), default.encode())
        return CommandResult(
            request, ended.returncode, stdout, ended.stderr, datetime.now(UTC), 0.0
        )
