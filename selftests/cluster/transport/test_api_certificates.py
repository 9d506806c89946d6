"""Tests of TLS verification for the API, and of how the admin key is protected."""

import contextlib
import socket
import ssl
import threading

import pytest

from rke2_acceptance.cluster.queries.requests import (
    ApiGet,
    CommandResult,
    ConnectionRejected,
    HostCommand,
    HttpResponse,
    NoResponse,
)
from rke2_acceptance.cluster.transport.kube.kubeconfig import (
    READ_RKE2_YAML_COMMAND,
    AdminCertificate,
)
from selftests.cluster.transport.kube_api import (
    VIP,
    KubeApi,
    assert_no_response,
    assert_rejected,
    responding_with,
)
from selftests.cluster.transport.pki import DAY, Authority, Pair, kubeconfig


@pytest.mark.parametrize(
    ("addresses", "start", "end", "message"),
    [
        (["10.72.0.21"], -DAY, DAY, "IP address mismatch"),
        ([], -DAY, DAY, "IP address mismatch"),
        ([VIP], -2 * DAY, -DAY, "certificate has expired"),
        ([VIP], DAY, 2 * DAY, "certificate is not yet valid"),
    ],
    ids=["other address", "no address", "expired", "not yet valid"],
)
def test_an_invalid_server_certificate_is_rejected(kube, addresses, start, end, message):
    pair = kube.authority.issue("kube-apiserver", addresses, start=start, end=end)
    api = kube.serve(responding_with(), pair)
    for result in (kube.check(), kube.get()):
        assert_rejected(result, "does not prove that it is this cluster's API", message)
    assert api.requests == []


def test_the_certificate_of_another_authority_is_a_refusal(kube):
    kube.serve(responding_with())
    kube.authority = Authority()
    kube.install_kubeconfig()
    assert_rejected(kube.check(), "does not prove that it is this cluster's API")
    assert_rejected(
        kube.get(), "does not prove", "admin-kubeconfig); next: is that file from another"
    )


@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
def test_a_rejected_admin_certificate_is_reported(kube, version):
    context = Authority().server_context(kube.authority.issue("kube-apiserver", [VIP]))
    context.maximum_version = version
    with socket.create_server(("127.0.0.1", 0)) as listener:
        # asyncio drops the TLS alert that gives the reason, so this uses a blocking server.
        threading.Thread(target=refuse_one, args=(listener, context), daemon=True).start()
        kube.site.bastion.forwards[VIP, 6443] = listener.getsockname()[1]
        result = kube.check()
    assert isinstance(result, NoResponse)
    assert "does not accept the admin certificate (tlsv1 alert " in result.reason


def refuse_one(listener, context):
    connection, _ = listener.accept()
    tls = context.wrap_socket(connection, server_side=True, do_handshake_on_connect=False)
    with tls:
        with contextlib.suppress(ssl.SSLError):
            tls.do_handshake()
        # Closing with unread data sends a reset, which would overtake the alert.
        with contextlib.suppress(OSError):
            while socket.socket.recv(tls, 65536):
                pass


@pytest.mark.filterwarnings("ignore:ssl.TLSVersion.TLSv1_1:DeprecationWarning")
def test_tls_1_1_is_rejected(kube):
    pair = kube.authority.issue("kube-apiserver", [VIP])
    context = kube.authority.server_context(pair)
    context.minimum_version = ssl.TLSVersion.TLSv1_1
    context.maximum_version = ssl.TLSVersion.TLSv1_1
    kube.forward_vip_to(KubeApi(context, responding_with()))
    assert isinstance(kube.check(), NoResponse | ConnectionRejected)


@pytest.mark.parametrize(
    ("start", "end", "message"), [(-3 * DAY, -DAY, "expired"), (DAY, 3 * DAY, "is not valid yet")]
)
def test_an_invalid_admin_certificate_is_reported_with_its_dates(kube, start, end, message):
    kube.admin = kube.authority.issue("system:admin", start=start, end=end)
    kube.install_kubeconfig()
    api = kube.serve(responding_with())
    assert_no_response(
        kube.check(),
        f"rke-cp01:/etc/rancher/rke2/rke2.yaml {message} (valid from 20",
        "RKE2 renews",
    )
    assert api.requests == []


@pytest.mark.parametrize(
    "content",
    [
        b"",
        b"\xff\xfe",
        b"clusters: [",
        b"clusters: []\nusers: []\n",
        b"clusters: hush\nusers: hush\n",
        b"[hush]",
        b"&a [*a]",
        b"users: !!bool hush",
        b"users: !!timestamp hush",
    ],
)
def test_a_malformed_rke2_yaml_is_reported_without_its_content(kube, content):
    kube.install_kubeconfig(content=content)
    result = assert_no_response(kube.check(), "is not the kubeconfig that RKE2 writes")
    assert "hush" not in result.reason


def test_an_unreadable_rke2_yaml_is_reported_with_the_sudo_error(kube):
    kube.site.cp01.answers[READ_RKE2_YAML_COMMAND] = (1, b"", b"sudo: a password is required\n")
    assert_no_response(kube.check(), "sudo: a password is required")


def test_a_mismatched_key_and_certificate_are_reported(kube):
    other = kube.authority.issue("system:admin")
    mixed = Pair(kube.admin.certificate, other.key)
    kube.install_kubeconfig(content=kubeconfig(kube.authority.certificate, mixed))
    assert_no_response(kube.check(), "do not match")


def test_rke2_yaml_is_read_again_only_if_it_was_unusable(kube):
    kube.serve(responding_with())
    client = kube.client(command=5)
    kube.install_kubeconfig(content=b"junk")
    assert isinstance(kube.check(client), NoResponse)
    assert isinstance(kube.check(client, 2.1), NoResponse)
    assert kube.site.cp01.commands == [READ_RKE2_YAML_COMMAND]
    client.clear_cache()
    kube.install_kubeconfig()
    client.send([ApiGet(VIP, path, 30) for path in ("/readyz", "/livez", "/version")])
    client.clear_cache()
    assert isinstance(kube.check(client), HttpResponse)
    assert kube.site.cp01.commands == [READ_RKE2_YAML_COMMAND, READ_RKE2_YAML_COMMAND]


def test_the_key_stays_in_memory_and_is_registered_for_redaction(kube):
    kube.serve(responding_with())
    client = kube.client(command=5)
    result = kube.check(client)
    used = client.pop_evidence()
    assert [type(entry) for entry in used] == [CommandResult, HttpResponse]
    assert [entry.request for entry in used] == [
        HostCommand("rke-cp01", READ_RKE2_YAML_COMMAND, 5, secret=True),
        result.request,
    ]
    key = kube.admin.key.decode()
    assert kube.registered_secrets == [key]
    reprs = repr(used) + repr(client.send([result.request])) + repr(vars(client))
    assert "PRIVATE KEY" not in reprs
    assert key.splitlines()[1] not in reprs


def test_the_repr_of_the_certificate_hides_its_key(kube):
    content = kubeconfig(kube.authority.certificate, kube.admin)
    admin = AdminCertificate.from_rke2_yaml(content, "rke-cp01")
    assert "PRIVATE KEY" not in repr(admin)
    assert "PRIVATE KEY" in admin.key


def test_the_key_is_loaded_without_a_temporary_file(kube, monkeypatch, tmp_path):
    kube.serve(responding_with())
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path / "missing"))
    assert isinstance(kube.check(), HttpResponse)


@pytest.mark.thorough
def test_the_limit_does_not_count_the_reading_of_the_certificate(kube):
    kube.serve(responding_with())
    # Reading the certificate needs a login, which takes longer than the request may.
    kube.site.cp01.auth_seconds = 3.5
    assert isinstance(kube.check(limit=3), HttpResponse)
