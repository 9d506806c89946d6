"""The usual mistakes with a kubeconfig each get their own cause and repair."""

import ssl

import pytest

from rke2_acceptance.cluster.transport.errors import EndpointError, UntrustedCertificateError
from rke2_acceptance.cluster.transport.kube.direct_failures import describe_server_failure
from rke2_acceptance.cluster.transport.kube.direct_http_client import ForeignReplyError
from rke2_acceptance.cluster.transport.kube.direct_stream import ConnectError
from rke2_acceptance.cluster.transport.kube.http_client import HttpReply
from rke2_acceptance.records.applylog.redaction.redact import redact

RANCHER = "https://rancher.example/k8s/clusters/c-m-1"
REFUSED = ConnectError("Connection refused")


@pytest.fixture(autouse=True)
def without_proxy(monkeypatch):
    monkeypatch.setenv("NO_PROXY", "*")


def build_reply_error(status, body):
    return ForeignReplyError(HttpReply(status, body, ()))


def build_certificate_error(reason):
    error = UntrustedCertificateError()
    error.__cause__ = ssl.SSLCertVerificationError()
    error.__cause__.verify_message = reason
    return error


MISMATCH = build_certificate_error("IP address mismatch")
SET_SERVER = 'config set-cluster default --server=https://"${SERVER:?}":6443'


@pytest.mark.parametrize(
    ("server", "error", "expected", "misleading"),
    [
        ("https://127.0.0.1:6443", REFUSED, SET_SERVER, "VPN"),
        ("https://[::1]:6443", REFUSED, SET_SERVER, "VPN"),
        ("https://localhost:6443", build_certificate_error("self-signed"), SET_SERVER, "tls-san"),
        ("https://192.0.2.1:6443", REFUSED, "VPN", "rke2.yaml"),
        ("https://192.0.2.1:6443", MISMATCH, "--tls-server-name=kubernetes", "rke2.yaml"),
        ("https://192.0.2.1:9345", EndpointError("reset"), "=https://192.0.2.1:6443", "listens"),
        (RANCHER, MISMATCH, "new kubeconfig", "--tls-server-name"),
        (RANCHER, build_reply_error(500, b"cluster agent disconnected"), "agent", "`server`"),
        (RANCHER, build_reply_error(503, b"no healthy upstream"), "RKE2 runs", "`server`"),
        (RANCHER, build_reply_error(404, b"not found"), "`server`", "agent"),
    ],
)
def test_a_mistake_gets_its_repair(kubeconfig_site, server, error, expected, misleading):
    kubeconfig = kubeconfig_site.load({"server": server})
    finding = describe_server_failure(kubeconfig, kubeconfig.credentials.initial, error)
    assert expected in redact("\n".join(finding.fix))
    # The path has a random part, which may contain any short word.
    assert misleading not in finding.replace(kubeconfig.where, "")
