"""A new process loads no more than it needs before it connects."""

import subprocess
import sys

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
