"""A new process loads no more than it needs before it connects."""

import subprocess
import sys
import time

from selftests.transport.conftest import BASTION

SCRIPT = """
import gc, sys
import rke2_acceptance.session.connect
assert not {"invoke", "cryptography.x509"} & set(sys.modules)
assert gc.isenabled()

import paramiko
config = paramiko.SSHConfig.from_text("Match exec true\\n  User matched")
assert config.lookup("host")["user"] == "matched"
"""


def test_slow_imports_are_deferred_and_paramiko_can_still_use_invoke():
    subprocess.run([sys.executable, "-c", SCRIPT], check=True)


def test_an_early_login_sends_nothing_and_serves_the_first_request(site):
    client = site.client()
    client.start_login()
    deadline = time.monotonic() + 10
    while not site.bastion.connections and time.monotonic() < deadline:
        time.sleep(0.01)
    assert (len(site.bastion.connections), site.bastion.commands) == (1, [])
    assert site.run_command(client, "exit 0", BASTION).rc == 0
    assert client.bastion.connections == 1
