"""Tests of the bastion's kubeconfig: when it is accepted and how its key is protected."""

import base64
import textwrap

import pytest
import yaml

from rke2_acceptance.cluster.queries.requests import (
    CommandResult,
    HostCommand,
    HttpResponse,
    KubeGet,
    NoResponse,
)
from rke2_acceptance.cluster.transport.errors import TransportError
from rke2_acceptance.cluster.transport.kube import bastion_kubeconfig
from rke2_acceptance.cluster.transport.kube.bastion_kubeconfig import Kubeconfig
from rke2_acceptance.cluster.transport.kube.kubeconfig import AdminCertificate
from selftests.cluster.transport.kube_api import SERVER, VIP, assert_no_response, responding_with
from selftests.cluster.transport.pki import DAY, Authority, kubeconfig


def get_refusal_reason(kube):
    """Return the reason why no request was sent to the API."""
    api = kube.serve(responding_with())
    result = assert_no_response(kube.get())
    assert api.accepted == 0
    return result.reason


@pytest.mark.parametrize("mode", ["600", "400"])
def test_a_private_mode_is_accepted(kube, mode):
    kube.install_kubeconfig(head=f"{mode} ubuntu regular file\n".encode())
    kube.serve(responding_with())
    assert kube.get().status == 200


@pytest.mark.parametrize("mode", ["644", "640", "440", "0600", "4600", "660", "6"])
def test_any_other_mode_is_refused(kube, mode):
    kube.install_kubeconfig(head=f"{mode} ubuntu regular file\n".encode())
    reason = get_refusal_reason(kube)
    assert f"wetopi-ops01:~/secrets/rke2-admin-kubeconfig has mode {mode}" in reason
    assert "next: on wetopi-ops01: chmod 600 ~/secrets/" in reason


@pytest.mark.parametrize(
    "server",
    [
        "https://127.0.0.1:6443",
        "https://10.72.0.21:6443",
        "https://10.72.0.20",
        "https://10.72.0.20:6443/",
        "http://10.72.0.20:6443",
        "https://10.72.0.200:6443",
    ],
)
def test_the_server_must_be_exactly_the_vip(kube, server):
    kube.install_kubeconfig(server=server)
    assert f"points to {server}, expected the VIP" in get_refusal_reason(kube)


@pytest.mark.parametrize(
    ("start", "end", "message"), [(-3 * DAY, -DAY, "expired"), (DAY, 3 * DAY, "is not valid yet")]
)
def test_an_invalid_certificate_is_reported_with_its_dates(kube, start, end, message):
    kube.admin = kube.authority.issue("system:admin", start=start, end=end)
    kube.install_kubeconfig()
    reason = get_refusal_reason(kube)
    assert f"~/secrets/rke2-admin-kubeconfig {message} (valid from 20" in reason
    assert "copy the kubeconfig from cp01 again" in reason


@pytest.mark.parametrize(
    ("file_options", "message"),
    [
        ({"rc": 1, "head": b"", "content": b"", "stderr": b"cat: No such file"}, "cannot be read"),
        ({"content": b""}, "is not the kubeconfig that RKE2 writes"),
        ({"content": b"hush: ["}, "is not the kubeconfig that RKE2 writes"),
        ({"head": b"hush\n"}, "the mode of"),
        ({"head": b"600 ubuntu directory\n"}, "is not a file but a directory"),
        ({"head": b"600 ubuntu symbolic link\n"}, "is not a file but a symbolic link"),
    ],
    ids=["absent", "empty", "no yaml", "no stat", "folder", "link"],
)
def test_an_invalid_file_is_reported_without_its_content(kube, file_options, message):
    kube.install_kubeconfig(**file_options)
    reason = get_refusal_reason(kube)
    assert message in reason
    assert "hush" not in reason
    assert kube.registered_secrets == []


UNSUPPORTED_FORMS = [
    ("user", {"token": "hush"}, "logs in with a bearer token"),
    ("user", {"tokenFile": "hush"}, "logs in with a token file"),
    ("user", {"exec": {"command": "hush"}}, "logs in with an exec credential plugin"),
    ("user", {"auth-provider": {"name": "hush"}}, "logs in with an auth-provider"),
    ("user", {"username": "hush", "password": "hush"}, "logs in with a username and password"),
    ("user", {"client-certificate": "hush"}, "separate file for client-certificate"),
    ("user", {"client-certificate-data": "hush!"}, "client-certificate-data is not valid base64"),
    ("user", {"client-certificate-data": "hush"}, "client-certificate-data is not a PEM"),
    ("user", {"as": "hush"}, "impersonates another user"),
    ("user", {}, "has no client-certificate-data"),
    ("cluster", {"server": "x", "certificate-authority": "hush"}, "file for certificate-authority"),
    ("cluster", {"server": "x", "insecure-skip-tls-verify": True}, "sets insecure-skip-tls-verify"),
    ("cluster", {"server": "x"}, "has no certificate-authority-data"),
    ("cluster", {}, "has no server"),
    ("context", {"cluster": "hush", "user": "default"}, "not in its list of clusters"),
    ("context", {"cluster": "default", "user": "hush"}, "not in its list of users"),
]


def read(document):
    return AdminCertificate.from_rke2_yaml(yaml.safe_dump(document).encode(), "rke-cp01")


@pytest.fixture
def document():
    authority = Authority()
    return yaml.safe_load(kubeconfig(authority.certificate, authority.issue("system:admin")))


@pytest.mark.parametrize(("kind", "fields", "message"), UNSUPPORTED_FORMS)
def test_each_unsupported_form_has_its_own_message(document, kind, fields, message):
    document[f"{kind}s"][0][kind] = fields
    with pytest.raises(TransportError, match=message) as raised:
        read(document)
    assert "hush" not in str(raised.value)


def test_an_encrypted_key_is_refused_before_openssl_prompts(document):
    key = base64.b64encode(b"-----BEGIN ENCRYPTED PRIVATE KEY-----").decode()
    document["users"][0]["user"]["client-key-data"] = key
    with pytest.raises(TransportError, match="encrypted client key"):
        read(document)


def test_base64_may_have_line_breaks(document):
    user = document["users"][0]["user"]
    expected = read(document)
    user["client-key-data"] = textwrap.fill(user["client-key-data"], 64)
    assert read(document) == expected


@pytest.mark.parametrize("same_ca", [True, False])
def test_an_intermediate_ca_is_trusted_without_its_root(kube, same_ca):
    root = Authority("root")
    trusted_ca, sibling = Authority("ours", root), Authority("sibling", root)
    kube.install_kubeconfig(content=kubeconfig(trusted_ca.certificate, kube.admin, SERVER))
    kube.serve(
        responding_with(), (trusted_ca if same_ca else sibling).issue("kube-apiserver", [VIP])
    )
    assert isinstance(kube.get(), HttpResponse) == same_ca


def test_without_a_kubeconfig_path_the_credential_is_rke2_yaml(kube, monkeypatch):
    monkeypatch.delitem(kube.site.base.operations, bastion_kubeconfig.KUBECONFIG_INVENTORY_KEY)
    kube.serve(responding_with())
    assert kube.get().status == 200
    assert kube.read_count == 0


def test_the_current_context_is_used(kube):
    other = kubeconfig(Authority().certificate, kube.admin, "https://10.72.9.9:6443").decode()
    current = kubeconfig(kube.authority.certificate, kube.admin, "https://10.72.0.20:6443").decode()
    other, current = yaml.safe_load(other.replace("default", "other")), yaml.safe_load(current)
    both = {part: other[part] + current[part] for part in ("clusters", "contexts", "users")}
    kube.install_kubeconfig(content=yaml.safe_dump(current | both).encode())
    kube.serve(responding_with())
    assert isinstance(kube.get(), HttpResponse)


def test_the_file_is_read_again_only_after_a_failure_or_refresh(kube):
    kube.serve(responding_with())
    client = kube.client()
    for _ in range(2):
        kube.get(client=client)
        client.clear_cache()
    assert kube.read_count == 1
    read_request = bastion_kubeconfig.build_kubeconfig_request(client.cluster)
    assert isinstance(client.send([read_request])[read_request], CommandResult)
    assert kube.read_count == 1
    kube.install_kubeconfig(head=b"644 ubuntu regular file\n")
    assert isinstance(client.refresh([read_request])[read_request], CommandResult)
    assert kube.read_count == 2
    assert isinstance(kube.get("/api/v1/pods", client=client), NoResponse)
    kube.install_kubeconfig()
    assert isinstance(kube.get("/api/v1/secrets", client=client), NoResponse)
    request = KubeGet("/api/v1/secrets", 5)
    assert isinstance(client.refresh([request])[request], HttpResponse)
    assert kube.read_count == 3


def test_the_caller_gets_the_content_but_the_evidence_does_not(kube):
    kube.install_kubeconfig(head=b"640 ubuntu regular file\n", server="https://127.0.0.1:6443")
    client = kube.client()
    read_request = bastion_kubeconfig.build_kubeconfig_request(client.cluster)
    output = client.send([read_request])[read_request]
    assert isinstance(output, CommandResult)
    config = Kubeconfig.from_result(output)
    assert (config.mode, config.owner, config.admin.server) == (
        "640",
        "ubuntu",
        "https://127.0.0.1:6443",
    )
    assert config.admin.certificate.encode() == kube.admin.certificate
    assert len(config.admin.authority_digest) == len(config.admin.certificate_digest) == 64
    key = kube.admin.key.decode()
    assert kube.registered_secrets == [key]
    assert key not in repr(client.pop_evidence()) + repr(config) + repr(read_request)


@pytest.mark.thorough
def test_a_timeout_reading_the_file_also_fails_api_requests(kube):
    kube.site.bastion.behaviours[kube.read_command] = lambda: None
    client = kube.client(command=0.3)
    read_request = bastion_kubeconfig.build_kubeconfig_request(client.cluster)
    assert isinstance(read_request, HostCommand)
    results = client.send([read_request, KubeGet("/api/v1/nodes", 5)])
    assert {type(result) for result in results.values()} == {NoResponse}
