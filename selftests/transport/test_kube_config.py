"""The kubeconfig on the bastion: what is asked with it, what is not, and where its key is."""

import base64
import textwrap

import pytest
import yaml

from rke2_acceptance.queries.requests import (
    CommandResult,
    HostCommand,
    HttpResponse,
    KubeGet,
    NoResponse,
)
from rke2_acceptance.transport.errors import TransportError
from rke2_acceptance.transport.kube import bastion_kubeconfig
from rke2_acceptance.transport.kube.bastion_kubeconfig import Kubeconfig
from rke2_acceptance.transport.kube.kubeconfig import AdminCertificate
from selftests.transport.pki import DAY, Authority, kubeconfig
from selftests.transport.stand import SERVER, VIP, answering, unanswered


def refused(kube):
    """Why nothing was asked of the API."""
    api = kube.serve(answering())
    answer = unanswered(kube.get())
    assert api.accepted == 0
    return answer.reason


@pytest.mark.parametrize("mode", ["644", "640", "400", "0600", "4600", "660", "6"])
def test_only_mode_600_will_do(kube, mode):
    kube.give(head=f"{mode} ubuntu regular file\n".encode())
    reason = refused(kube)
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
def test_it_must_lead_to_the_vip_to_the_letter(kube, server):
    kube.give(server=server)
    assert f"leads to {server}, it must lead to the VIP" in refused(kube)


@pytest.mark.parametrize(
    ("start", "end", "word"), [(-3 * DAY, -DAY, "expired"), (DAY, 3 * DAY, "is not valid yet")]
)
def test_an_outdated_certificate_is_said_with_its_dates(kube, start, end, word):
    kube.admin = kube.authority.issue("system:admin", start=start, end=end)
    kube.give()
    reason = refused(kube)
    assert f"~/secrets/rke2-admin-kubeconfig {word} (valid from 20" in reason
    assert "bring it over from cp01 again" in reason


@pytest.mark.parametrize(
    ("given", "word"),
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
def test_what_is_no_kubeconfig_is_said_without_its_content(kube, given, word):
    kube.give(**given)
    reason = refused(kube)
    assert word in reason
    assert "hush" not in reason
    assert kube.learnt == []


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
    ours, sibling = Authority("ours", root), Authority("sibling", root)
    kube.give(content=kubeconfig(ours.certificate, kube.admin, SERVER))
    kube.serve(answering(), (ours if same_ca else sibling).issue("kube-apiserver", [VIP]))
    assert isinstance(kube.get(), HttpResponse) == same_ca


def test_an_inventory_that_names_none(kube, monkeypatch):
    monkeypatch.delitem(kube.site.base.operations, bastion_kubeconfig.KUBECONFIG_INVENTORY_KEY)
    assert "the inventory does not say where" in refused(kube)


def test_the_current_context_counts(kube):
    other = kubeconfig(Authority().certificate, kube.admin, "https://10.72.9.9:6443").decode()
    mine = kubeconfig(kube.authority.certificate, kube.admin, "https://10.72.0.20:6443").decode()
    other, mine = yaml.safe_load(other.replace("default", "other")), yaml.safe_load(mine)
    both = {part: other[part] + mine[part] for part in ("clusters", "contexts", "users")}
    kube.give(content=yaml.safe_dump(mine | both).encode())
    kube.serve(answering())
    assert isinstance(kube.get(), HttpResponse)


def test_it_is_read_once_and_again_only_when_it_failed_or_is_asked_for(kube):
    kube.serve(answering())
    client = kube.client()
    for _ in range(2):
        kube.get(client=client)
        client.clear_cache()
    assert kube.readings == 1
    reading = bastion_kubeconfig.build_kubeconfig_request(client.cluster)
    assert isinstance(client.send([reading])[reading], CommandResult)
    assert kube.readings == 1
    kube.give(head=b"644 ubuntu regular file\n")
    assert isinstance(client.refresh([reading])[reading], CommandResult)
    assert kube.readings == 2
    assert isinstance(kube.get("/api/v1/pods", client=client), NoResponse)
    kube.give()
    assert isinstance(kube.get("/api/v1/secrets", client=client), NoResponse)
    request = KubeGet("/api/v1/secrets", 5)
    assert isinstance(client.refresh([request])[request], HttpResponse)
    assert kube.readings == 3


def test_who_asks_for_the_file_sees_it_all_and_evidence_does_not(kube):
    kube.give(head=b"640 ubuntu regular file\n", server="https://127.0.0.1:6443")
    client = kube.client()
    reading = bastion_kubeconfig.build_kubeconfig_request(client.cluster)
    output = client.send([reading])[reading]
    assert isinstance(output, CommandResult)
    found = Kubeconfig.from_result(output)
    assert (found.mode, found.owner, found.admin.server) == (
        "640",
        "ubuntu",
        "https://127.0.0.1:6443",
    )
    assert found.admin.certificate.encode() == kube.admin.certificate
    assert len(found.admin.authority_digest) == len(found.admin.certificate_digest) == 64
    key = kube.admin.key.decode()
    assert kube.learnt == [key]
    assert key not in repr(client.pop_evidence()) + repr(found) + repr(reading)


def test_a_bastion_that_does_not_answer_is_silence_for_the_file_too(kube):
    kube.site.bastion.behaviours[kube.reading] = lambda: None
    client = kube.client(command=0.3)
    reading = bastion_kubeconfig.build_kubeconfig_request(client.cluster)
    assert isinstance(reading, HostCommand)
    answers = client.send([reading, KubeGet("/api/v1/nodes", 5)])
    assert {type(answer) for answer in answers.values()} == {NoResponse}
