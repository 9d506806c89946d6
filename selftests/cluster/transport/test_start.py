"""A new process loads no more than it needs before it connects."""

import subprocess
import sys
import threading

import pytest

from rke2_acceptance.cluster.queries.requests import KubeGet
from selftests.cluster.transport.conftest import BASTION
from selftests.cluster.transport.kube_api import assert_no_response, responding_with

SCRIPT = """
import gc, sys
import rke2_acceptance.session.connect
assert not {"kubernetes", "cryptography.x509"} & set(sys.modules)
assert gc.isenabled()
"""


@pytest.mark.thorough
def test_slow_imports_are_deferred():
    subprocess.run([sys.executable, "-c", SCRIPT], check=True)


def test_an_early_login_sends_nothing_and_serves_the_first_request(site):
    client = site.client()
    client.start_login()
    wait_for_login()
    assert (len(site.bastion.connections), site.bastion.commands) == (1, [])
    assert site.run_command(client, "exit 0", BASTION).rc == 0
    assert client.bastion.connections == 1


def test_an_early_login_reads_the_credential_once_and_does_not_contact_the_api(kube):
    api = kube.serve(responding_with({}))
    client = kube.client()
    client.start_login(needs_api=True)
    wait_for_login()
    assert (kube.read_count, api.accepted) == (1, 0)
    request = KubeGet("/version", 5)
    assert (client.send([request])[request].status, kube.read_count) == (200, 1)


def test_the_first_request_reports_a_credential_that_the_early_login_could_not_use(kube):
    api = kube.serve(responding_with({}))
    kube.install_kubeconfig(content=b"{")
    client = kube.client()
    client.start_login(needs_api=True)
    wait_for_login()
    result = kube.send(KubeGet("/version", 5), client)
    assert_no_response(result, "is not the kubeconfig that RKE2 writes")
    assert (api.requests, kube.read_count) == ([], 1)


def test_early_logins_to_hosts_send_nothing_and_serve_the_first_requests(site):
    client = site.client(connect=30)
    client.start_host_logins(["rke-cp01", "rke-cp02"])
    wait_for_login()
    for server in (site.cp01, site.cp02):
        assert (len(server.connections), server.commands) == (1, [])
    assert site.run_command(client, "exit 0", "rke-cp01").rc == 0
    assert len(site.cp01.connections) == 1


def wait_for_login():
    for thread in threading.enumerate():
        if thread.name == "start-login":
            thread.join()
