"""Tests of the lab's Kubernetes API through the bastion: TLS, certificates and statuses."""

import asyncio
import json
import ssl
import tempfile

import pytest

from selftests.lab.running_lab import connect_to_lab, run

VIP = "10.72.0.20"


async def get(running, path, client=None, *, address=VIP):
    """Send a GET request through the bastion, verifying TLS; return the status and body."""
    context = ssl.create_default_context(
        cadata=running.lab.world.pki.server_ca.certificate.decode()
    )
    if client is not None:
        with tempfile.NamedTemporaryFile() as file:
            file.write(client.certificate + client.key)
            file.flush()
            context.load_cert_chain(file.name)
    listener = await running.bastion.forward_local_port("127.0.0.1", 0, address, 6443)
    try:
        reader, writer = await asyncio.open_connection(
            "127.0.0.1", listener.get_port(), ssl=context, server_hostname=address
        )
        writer.write(f"GET {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n".encode())
        response = await reader.read()
        writer.close()
    finally:
        listener.close()
    head, _, body = response.partition(b"\r\n\r\n")
    return int(head.split()[1]), body


def test_readyz_needs_a_certificate(tmp_path):
    async def test():
        async with connect_to_lab(tmp_path, "c") as running:
            pki = running.lab.world.pki
            assert await get(running, "/readyz", pki.issue_admin_certificate()) == (200, b"ok")
            status, body = await get(running, "/readyz")
            assert status == 401
            assert json.loads(body)["reason"] == "Unauthorized"
            status, _ = await get(running, "/readyz", pki.issue_admin_certificate(expired=True))
            assert status == 401

    run(test())


def test_readyz_fails_when_etcd_is_down(tmp_path):
    async def test():
        async with connect_to_lab(tmp_path, "c", ("api-not-ready", "rke-cp02")) as running:
            admin = running.lab.world.pki.issue_admin_certificate()
            status, body = await get(running, "/readyz", admin, address="10.72.0.22")
            assert status == 500
            assert b"[-]etcd failed" in body
            assert body.rstrip().endswith(b"readyz check failed")
            assert await get(running, "/readyz", admin) == (200, b"ok")

    run(test())


@pytest.mark.parametrize(
    ("fault", "message"),
    [
        (("api-certificate-names", {"node": "rke-cp01", "names": ["127.0.0.1"]}), "mismatch"),
        (("api-certificate-foreign", "rke-cp01"), "unable to get local issuer"),
    ],
)
def test_certificates_that_are_invalid_for_the_vip_are_rejected(tmp_path, fault, message):
    async def test():
        async with connect_to_lab(tmp_path, "c", fault) as running:
            with pytest.raises(ssl.SSLCertVerificationError, match=message):
                await get(running, "/readyz", running.lab.world.pki.issue_admin_certificate())

    run(test())


@pytest.mark.thorough
def test_resources_are_listed_selected_and_fetched(tmp_path):
    async def test():
        async with connect_to_lab(tmp_path, "d") as running:
            admin = running.lab.world.pki.issue_admin_certificate()
            status, body = await get(running, "/api/v1/nodes", admin)
            listed = json.loads(body)
            assert (status, listed["kind"], len(listed["items"])) == (200, "NodeList", 6)
            status, body = await get(running, "/api/v1/nodes/rke-cp01", admin)
            assert json.loads(body)["metadata"]["name"] == "rke-cp01"
            path = "/api/v1/namespaces/kube-system/pods?labelSelector=component%3Detcd"
            status, body = await get(running, path, admin)
            assert len(json.loads(body)["items"]) == 3
            path = "/api/v1/pods?fieldSelector=spec.nodeName%3Drke-platform01"
            status, body = await get(running, path, admin)
            names = {item["spec"]["nodeName"] for item in json.loads(body)["items"]}
            assert names == {"rke-platform01"}
            status, body = await get(running, "/api/v1/nodes/none", admin)
            missing = json.loads(body)
            assert (status, missing["reason"]) == (404, "NotFound")
            assert missing["details"] == {"name": "none", "kind": "nodes"}
            assert (await get(running, "/apis/none/v1/things", admin))[0] == 404
            log = (running.lab.run_directory / "commands.jsonl").read_text()
            assert '"known": false' in log.splitlines()[-1]

    run(test())
