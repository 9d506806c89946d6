"""Tests that the certificates and SSH keys pass the checks that their consumers make."""

import ipaddress

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import load_ssh_private_key
from cryptography.x509.oid import NameOID

from machines import ssh_keys, topology
from machines.pki import CertificateAuthority, CertificatePair, ClusterPki


@pytest.fixture(scope="module")
def pki():
    """Return the CAs of one cluster."""
    return ClusterPki()


@pytest.fixture(scope="module")
def files(pki):
    """Return the PEM files of the second control plane."""
    return pki.build_pem_files(topology.CONTROL_PLANES[1])


def _certificate(pem):
    return x509.load_pem_x509_certificate(pem.encode())


def _addresses(pem):
    names = _certificate(pem).extensions.get_extension_for_class(x509.SubjectAlternativeName)
    return set(names.value.get_values_for_type(x509.IPAddress))


def test_the_api_s_certificate_is_for_the_vip_every_control_plane_and_loopback(files):
    expected = {*topology.TLS_SAN, ipaddress.IPv4Address("127.0.0.1")}
    assert expected <= _addresses(files["server/tls/serving-kube-apiserver.crt"])


def test_a_member_s_certificates_are_for_its_own_node_alone(files):
    expected = {ipaddress.IPv4Address("10.72.0.22"), ipaddress.IPv4Address("127.0.0.1")}
    assert _addresses(files["server/tls/etcd/server-client.crt"]) == expected
    assert _addresses(files["server/tls/etcd/peer-server-client.crt"]) == expected


@pytest.mark.parametrize(
    ("leaf", "authority"),
    [
        ("server/tls/serving-kube-apiserver", "server/tls/server-ca"),
        ("server/tls/client-kube-apiserver", "server/tls/client-ca"),
        ("server/tls/client-auth-proxy", "server/tls/request-header-ca"),
        ("server/tls/etcd/client", "server/tls/etcd/server-ca"),
        ("server/tls/etcd/server-client", "server/tls/etcd/server-ca"),
        ("server/tls/etcd/peer-server-client", "server/tls/etcd/peer-ca"),
        ("agent/serving-kubelet", "server/tls/server-ca"),
        ("agent/client-kubelet", "server/tls/client-ca"),
    ],
)
def test_each_certificate_is_signed_by_its_own_authority(files, leaf, authority):
    signed = _certificate(files[f"{leaf}.crt"])
    signed.verify_directly_issued_by(_certificate(files[f"{authority}.crt"]))


def test_every_certificate_has_its_key(files):
    for path, content in files.items():
        if path.endswith(".crt") and "agent/" not in path:
            authority = CertificateAuthority.from_pair(
                CertificatePair(content, files[path.removesuffix("crt") + "key"])
            )
            public_key = authority.certificate.public_key()
            assert isinstance(public_key, ec.EllipticCurvePublicKey)
            assert public_key.public_numbers() == authority.key.public_key().public_numbers()


def test_the_admin_is_cluster_admin_and_can_be_expired(pki):
    good, expired = (
        _certificate(pki.issue_admin_certificate(expired=is_expired).certificate)
        for is_expired in (False, True)
    )
    for certificate in (good, expired):
        groups = certificate.subject.get_attributes_for_oid(NameOID.ORGANIZATION_NAME)
        assert [group.value for group in groups] == ["system:masters"]
    assert expired.not_valid_after_utc < good.not_valid_before_utc
    assert expired.not_valid_before_utc < expired.not_valid_after_utc


def test_an_authority_read_back_signs_for_the_same_chain(pki):
    reloaded = CertificateAuthority.from_pair(pki.client_ca.pair)
    leaf = _certificate(reloaded.issue("someone").certificate)
    leaf.verify_directly_issued_by(pki.client_ca.certificate)


def test_ssh_keys_are_openssh_s_and_known_by_every_address():
    keys = {"one": ssh_keys.generate_ssh_key(), "two": ssh_keys.generate_ssh_key()}
    load_ssh_private_key(keys["one"].private.encode(), password=None)
    lines = ssh_keys.render_known_hosts(
        keys, {"one": ["192.0.2.10", "10.72.0.10"], "two": ["10.72.0.21"]}
    )
    assert lines.splitlines() == [
        f"192.0.2.10,10.72.0.10 {keys['one'].public}",
        f"10.72.0.21 {keys['two'].public}",
    ]
    assert keys["one"].public != keys["two"].public


def test_the_fingerprint_is_the_one_openssh_prints():
    public = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIOMqqnkVzrm0SdG6UOoqKLsabgH5C9okWi0dh2l9GKJl"
    key = ssh_keys.SshKey("", public)
    assert key.fingerprint == "SHA256:+DiY3wvvV6TuJJhbpZisF/zLDA0zPMSvHdkr4UvCOqU"
