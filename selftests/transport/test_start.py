"""A new process loads no more than it needs before it connects."""

import asyncio
import subprocess
import sys
import time

from rke2_acceptance.queries.requests import KubeGet
from rke2_acceptance.transport.kube import api_transport
from selftests.transport.conftest import BASTION
from selftests.transport.kube_api import responding_with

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


def test_an_early_login_can_read_the_credential_once(kube):
    api, interval = kube.serve(responding_with({})), sys.getswitchinterval()
    client = kube.client()
    client.start_login(needs_api=True)
    deadline = time.monotonic() + 10
    while sys.getswitchinterval() != interval and time.monotonic() < deadline:
        time.sleep(0.01)
    assert (kube.read_count, api.requests, sys.getswitchinterval()) == (1, [], interval)
    request = KubeGet("/version", 5)
    assert (client.send([request])[request].status, kube.read_count) == (200, 1)


def test_a_small_first_batch_shares_connections_only_while_the_api_is_quick(kube, monkeypatch):
    async def slow(received):
        await asyncio.sleep(0.1)
        await received.respond(b"{}")

    api = kube.serve(slow)
    requests = [KubeGet(f"/api/v1/nodes/{number}", 5) for number in range(11)]
    monkeypatch.setattr(api_transport, "_SMALL_BATCH_WAIT_SECONDS", 60)
    kube.client(parallel_commands=8).send(requests)
    assert api.accepted == 4
    monkeypatch.setattr(api_transport, "_SMALL_BATCH_WAIT_SECONDS", 0)
    kube.client(parallel_commands=8).send(requests)
    assert api.accepted == 4 + 8
