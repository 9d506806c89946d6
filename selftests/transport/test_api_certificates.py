"""Whom the API's TLS trusts, and what becomes of the administrator's key."""

import contextlib
import socket
import ssl
import threading
import time

import pytest

from rke2_acceptance.queries.requests import (
    ApiGet,
    CommandResult,
    ConnectionRejected,
    HostCommand,
    HttpResponse,
    NoResponse,
)
from rke2_acceptance.transport.kube.kubeconfig import READ_RKE2_YAML_COMMAND, AdminCertificate
from selftests.transport.pki import DAY, Authority, Pair, kubeconfig
from selftests.transport.stand import VIP, KubeApi, answering, turned_away, unanswered


@pytest.mark.parametrize(
    ("addresses", "start", "end", "word"),
    [
        (["10.72.0.21"], -DAY, DAY, "IP address mismatch"),
        ([], -DAY, DAY, "IP address mismatch"),
        ([VIP], -2 * DAY, -DAY, "certificate has expired"),
        ([VIP], DAY, 2 * DAY, "certificate is not yet valid"),
    ],
    ids=["other address", "no address", "expired", "not yet valid"],
)
def test_a_server_certificate_that_does_not_hold_is_a_refusal(kube, addresses, start, end, word):
    pair = kube.authority.issue("kube-apiserver", addresses, start=start, end=end)
    api = kube.serve(answering(), pair)
    for answer in (kube.check(), kube.get()):
        turned_away(answer, "does not prove that it is this cluster's API", word)
    assert api.asked == []


def test_the_certificate_of_another_authority_is_a_refusal(kube):
    kube.serve(answering())
    kube.authority = Authority()
    kube.give()
    turned_away(kube.check(), "does not prove that it is this cluster's API")
    turned_away(kube.get(), "does not prove", "admin-kubeconfig); next: is that file of another")


@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
def test_a_server_that_does_not_accept_the_admin_is_silence(kube, version):
    context = Authority().server_context(kube.authority.issue("kube-apiserver", [VIP]))
    context.maximum_version = version
    with socket.create_server(("127.0.0.1", 0)) as listener:
        # asyncio drops the alert that tells why, an ordinary server sends it.
        threading.Thread(target=refuse_one, args=(listener, context), daemon=True).start()
        kube.site.bastion.forwards[VIP, 6443] = listener.getsockname()[1]
        answer = kube.check()
    assert isinstance(answer, NoResponse)
    assert "does not accept the admin certificate (tlsv1 alert " in answer.reason


def refuse_one(listener, context):
    connection, _ = listener.accept()
    tls = context.wrap_socket(connection, server_side=True, do_handshake_on_connect=False)
    with tls:
        with contextlib.suppress(ssl.SSLError):
            tls.do_handshake()
        # A close with something unread is a reset, and a reset overtakes the alert.
        with contextlib.suppress(OSError):
            while socket.socket.recv(tls, 65536):
                pass


@pytest.mark.filterwarnings("ignore:ssl.TLSVersion.TLSv1_1:DeprecationWarning")
def test_tls_1_1_is_not_spoken(kube):
    pair = kube.authority.issue("kube-apiserver", [VIP])
    context = kube.authority.server_context(pair)
    context.minimum_version = ssl.TLSVersion.TLSv1_1
    context.maximum_version = ssl.TLSVersion.TLSv1_1
    kube.lead_to(KubeApi(context, answering()))
    assert isinstance(kube.check(), NoResponse | ConnectionRejected)


@pytest.mark.parametrize(
    ("start", "end", "word"), [(-3 * DAY, -DAY, "expired"), (DAY, 3 * DAY, "is not valid yet")]
)
def test_an_admin_certificate_out_of_date_is_silence_with_its_dates(kube, start, end, word):
    kube.admin = kube.authority.issue("system:admin", start=start, end=end)
    kube.give()
    api = kube.serve(answering())
    unanswered(
        kube.check(), f"rke-cp01:/etc/rancher/rke2/rke2.yaml {word} (valid from 20", "RKE2 renews"
    )
    assert api.asked == []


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
    ],
)
def test_an_rke2_yaml_that_is_none_is_silence_and_leaks_nothing(kube, content):
    kube.give(content=content)
    answer = unanswered(kube.check(), "is not the kubeconfig that RKE2 writes")
    assert "hush" not in answer.reason


def test_an_rke2_yaml_that_cannot_be_read_is_silence_with_sudo_s_words(kube):
    kube.site.cp01.answers[READ_RKE2_YAML_COMMAND] = (1, b"", b"sudo: a password is required\n")
    unanswered(kube.check(), "sudo: a password is required")


def test_key_and_certificate_that_do_not_fit_are_silence(kube):
    other = kube.authority.issue("system:admin")
    mixed = Pair(kube.admin.certificate, other.compute_cache_key)
    kube.give(content=kubeconfig(kube.authority.certificate, mixed))
    unanswered(kube.check(), "do not fit together")


def test_rke2_yaml_is_read_once_and_again_only_if_it_was_no_use(kube):
    kube.serve(answering())
    client = kube.client(command=5)
    kube.give(content=b"junk")
    assert isinstance(kube.check(client), NoResponse)
    assert isinstance(kube.check(client, 2.1), NoResponse)
    assert kube.site.cp01.commands == [READ_RKE2_YAML_COMMAND]
    client.clear_cache()
    kube.give()
    client.send([ApiGet(VIP, path, 2) for path in ("/readyz", "/livez", "/version")])
    client.clear_cache()
    assert isinstance(kube.check(client), HttpResponse)
    assert kube.site.cp01.commands == [READ_RKE2_YAML_COMMAND, READ_RKE2_YAML_COMMAND]


def test_the_key_stays_in_memory_and_is_told_to_the_redaction(kube):
    kube.serve(answering())
    client = kube.client(command=5)
    answer = kube.check(client)
    used = client.pop_evidence()
    assert [type(one) for one in used] == [CommandResult, HttpResponse]
    assert [one.request for one in used] == [
        HostCommand("rke-cp01", READ_RKE2_YAML_COMMAND, 5, secret=True),
        answer.request,
    ]
    key = kube.admin.key.decode()
    assert kube.learnt == [key]
    shown = repr(used) + repr(client.send([answer.request])) + repr(vars(client))
    assert "PRIVATE KEY" not in shown
    assert key.splitlines()[1] not in shown


def test_the_certificate_hides_its_key_when_it_is_shown(kube):
    content = kubeconfig(kube.authority.certificate, kube.admin)
    admin = AdminCertificate.from_rke2_yaml(content, "rke-cp01")
    assert "PRIVATE KEY" not in repr(admin)
    assert "PRIVATE KEY" in admin.key


def test_without_memfd_the_key_touches_only_a_private_file_that_is_gone_at_once(
    kube, monkeypatch, tmp_path
):
    monkeypatch.delattr("os.memfd_create")
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    kube.serve(answering())
    assert isinstance(kube.check(), HttpResponse)
    assert not list(tmp_path.glob("rke2-*"))


def test_the_limit_does_not_count_the_reading_of_the_certificate(kube):
    kube.serve(answering())
    started = time.monotonic()
    answer = kube.check(kube.client(command=5), limit=1.5)
    assert isinstance(answer, HttpResponse)
    assert answer.seconds <= time.monotonic() - started
