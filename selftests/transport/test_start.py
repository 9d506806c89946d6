"""A new process loads no more than it needs before it connects."""

import asyncio
import subprocess
import sys
import threading
import time

import pytest

from rke2_acceptance.queries.requests import KubeGet
from rke2_acceptance.transport.kube import warm_up
from selftests.transport.conftest import BASTION
from selftests.transport.kube_api import VIP, assert_no_response, assert_rejected, responding_with
from selftests.transport.pki import Authority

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


@pytest.mark.parametrize(("sharing_seconds", "connections"), [(60, 4), (0, 8)])
def test_the_first_requests_share_the_early_connections_only_for_a_moment(
    kube, monkeypatch, sharing_seconds, connections
):
    async def slow(received):
        await asyncio.sleep(0.3)
        await received.respond(b"{}")

    api, client = kube.serve(slow), kube.client(parallel_commands=8)
    monkeypatch.setattr(warm_up, "_SHARING_SECONDS", sharing_seconds)
    client.start_login(needs_api=True)
    wait_for_warm_up()
    assert api.requests == []
    results = client.send([KubeGet(f"/api/v1/nodes/{number}", 5) for number in range(11)])
    assert ({result.status for result in results.values()}, api.accepted) == ({200}, connections)


def test_a_failed_warm_up_leaves_the_report_to_the_first_request(kube):
    api = kube.serve(responding_with({}))
    kube.install_kubeconfig(content=b"{")
    client, request = kube.client(), KubeGet("/version", 5)
    client.start_login(needs_api=True)
    wait_for_warm_up()
    assert_no_response(kube.send(request, client), "is not the kubeconfig that RKE2 writes")
    assert (api.requests, kube.read_count) == ([], 1)


@pytest.mark.parametrize("is_other_ca", [True, False], ids=["another CA", "another address"])
def test_an_early_handshake_verifies_the_server(kube, is_other_ca):
    authority, address = (Authority(), VIP) if is_other_ca else (kube.authority, "192.0.2.9")
    api = kube.serve(responding_with({}), authority.issue("kube-apiserver", [address]))
    client = kube.client()
    client.start_login(needs_api=True)
    wait_for_warm_up()
    assert_rejected(kube.get(client=client), "does not prove that it is this cluster's API")
    assert api.requests == []


def test_an_early_handshake_presents_the_admin_certificate(kube):
    async def echo_subject(received):
        await received.respond(received.writer.get_extra_info("peercert")["subject"])

    api, client = kube.serve(echo_subject), kube.client()
    client.start_login(needs_api=True)
    wait_for_warm_up()
    assert b"system:admin" in kube.get("/version", client=client).body
    assert api.accepted == warm_up.MAX_CONNECTIONS


def wait_for_warm_up():
    for thread in threading.enumerate():
        if thread.name in {"warm-up", "start-login"}:
            thread.join(10)
