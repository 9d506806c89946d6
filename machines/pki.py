"""RKE2's certificate authorities and certificates, with RKE2's file names.

Paths are relative to `/var/lib/rancher/rke2`. Keys are EC P-256, as k3s makes them.
"""

import datetime
import ipaddress
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Final

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from machines import topology
lazy from machines.topology import Machine

_YEAR: Final = datetime.timedelta(days=365)
_CLOCK_SKEW_MARGIN: Final = datetime.timedelta(minutes=5)
_API_DNS_NAMES: Final = (
    "kubernetes",
    "kubernetes.default",
    "kubernetes.default.svc",
    "kubernetes.default.svc.cluster.local",
    "localhost",
)


@dataclass(frozen=True, slots=True)
class CertificatePair:
    """A certificate and its private key, both PEM."""

    certificate: str
    key: str


@dataclass(frozen=True, slots=True)
class CertificateAuthority:
    """A self-signed certificate authority."""

    certificate: x509.Certificate
    key: ec.EllipticCurvePrivateKey

    @classmethod
    def create(cls, name: str) -> CertificateAuthority:
        """Return a new CA whose subject is `CN=name`."""
        key = ec.generate_private_key(ec.SECP256R1())
        subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)])
        now = datetime.datetime.now(datetime.UTC)
        certificate = (
            x509.CertificateBuilder()
            .subject_name(subject)
            .issuer_name(subject)
            .public_key(key.public_key())
            .serial_number(x509.random_serial_number())
            .not_valid_before(now - _CLOCK_SKEW_MARGIN)
            .not_valid_after(now + 10 * _YEAR)
            .add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
            .add_extension(_build_key_usage(sign_certificates=True), critical=True)
            .sign(key, hashes.SHA256())
        )
        return cls(certificate, key)

    @classmethod
    def from_pair(cls, pair: CertificatePair) -> CertificateAuthority:
        """Load a CA from its PEM certificate and key."""
        key = serialization.load_pem_private_key(pair.key.encode(), password=None)
        if not isinstance(key, ec.EllipticCurvePrivateKey):
            raise TypeError("the authority's key is not an EC key")
        return cls(x509.load_pem_x509_certificate(pair.certificate.encode()), key)

    @property
    def pair(self) -> CertificatePair:
        """Return the CA's own certificate and key as PEM."""
        return CertificatePair(_encode_certificate(self.certificate), encode_private_key(self.key))

    def issue(
        self,
        name: str,
        *,
        groups: Sequence[str] = (),
        addresses: Sequence[ipaddress.IPv4Address] = (),
        dns: Sequence[str] = (),
        expired: bool = False,
    ) -> CertificatePair:
        """Issue a certificate for `CN=name,O=groups` that both servers and clients can use.

        With `expired`, it was valid for a year and expired yesterday.
        """
        key = ec.generate_private_key(ec.SECP256R1())
        end = datetime.datetime.now(datetime.UTC) + _YEAR
        if expired:
            end -= _YEAR + datetime.timedelta(days=1)
        attributes = [x509.NameAttribute(NameOID.ORGANIZATION_NAME, group) for group in groups]
        attributes.append(x509.NameAttribute(NameOID.COMMON_NAME, name))
        builder = (
            x509.CertificateBuilder()
            .subject_name(x509.Name(attributes))
            .issuer_name(self.certificate.subject)
            .public_key(key.public_key())
            .serial_number(x509.random_serial_number())
            .not_valid_before(end - _YEAR - _CLOCK_SKEW_MARGIN)
            .not_valid_after(end)
            .add_extension(_build_key_usage(sign_certificates=False), critical=True)
            .add_extension(
                x509.ExtendedKeyUsage(
                    [ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH]
                ),
                critical=False,
            )
        )
        names: list[x509.GeneralName] = [x509.IPAddress(address) for address in addresses]
        names += [x509.DNSName(entry) for entry in dns]
        if names:
            builder = builder.add_extension(x509.SubjectAlternativeName(names), critical=False)
        return CertificatePair(
            _encode_certificate(builder.sign(self.key, hashes.SHA256())), encode_private_key(key)
        )


@dataclass(frozen=True, slots=True)
class ClusterPki:
    """The five CAs of one cluster and the key that signs service account tokens."""

    server_ca: CertificateAuthority = field(
        default_factory=lambda: CertificateAuthority.create("rke2-server-ca")
    )
    client_ca: CertificateAuthority = field(
        default_factory=lambda: CertificateAuthority.create("rke2-client-ca")
    )
    request_header_ca: CertificateAuthority = field(
        default_factory=lambda: CertificateAuthority.create("rke2-request-header-ca")
    )
    etcd_server_ca: CertificateAuthority = field(
        default_factory=lambda: CertificateAuthority.create("etcd-server-ca")
    )
    etcd_peer_ca: CertificateAuthority = field(
        default_factory=lambda: CertificateAuthority.create("etcd-peer-ca")
    )
    service_account_key: str = field(
        default_factory=lambda: encode_private_key(ec.generate_private_key(ec.SECP256R1()))
    )

    def issue_admin_certificate(self, *, expired: bool = False) -> CertificatePair:
        """Issue the cluster-admin client certificate for rke2.yaml."""
        return self.client_ca.issue("system:admin", groups=["system:masters"], expired=expired)

    def build_pem_files(self, machine: Machine) -> dict[str, str]:
        """Return the content of every PEM file of one control plane, by relative path."""
        loopback = ipaddress.IPv4Address("127.0.0.1")
        node_addresses = [machine.address, loopback]
        pairs = {
            "server/tls/server-ca": self.server_ca.pair,
            "server/tls/client-ca": self.client_ca.pair,
            "server/tls/request-header-ca": self.request_header_ca.pair,
            "server/tls/serving-kube-apiserver": self.server_ca.issue(
                "kube-apiserver",
                addresses=[
                    *dict.fromkeys([*topology.TLS_SAN, *node_addresses]),
                    topology.API_SERVICE_IP,
                ],
                dns=_API_DNS_NAMES,
            ),
            "server/tls/client-kube-apiserver": self.client_ca.issue(
                "system:apiserver", groups=["system:masters"]
            ),
            "server/tls/client-admin": self.issue_admin_certificate(),
            "server/tls/client-controller": self.client_ca.issue("system:kube-controller-manager"),
            "server/tls/client-scheduler": self.client_ca.issue("system:kube-scheduler"),
            "server/tls/client-auth-proxy": self.request_header_ca.issue("system:auth-proxy"),
            "server/tls/etcd/server-ca": self.etcd_server_ca.pair,
            "server/tls/etcd/peer-ca": self.etcd_peer_ca.pair,
            "server/tls/etcd/server-client": self.etcd_server_ca.issue(
                "etcd-server", addresses=node_addresses, dns=["localhost", machine.name]
            ),
            "server/tls/etcd/client": self.etcd_server_ca.issue("etcd-client"),
            "server/tls/etcd/peer-server-client": self.etcd_peer_ca.issue(
                "etcd-peer", addresses=node_addresses, dns=["localhost", machine.name]
            ),
            "agent/serving-kubelet": self.server_ca.issue(
                machine.name, addresses=node_addresses, dns=["localhost", machine.name]
            ),
            "agent/client-kubelet": self.client_ca.issue(
                f"system:node:{machine.name}", groups=["system:nodes"]
            ),
            "agent/client-kube-proxy": self.client_ca.issue("system:kube-proxy"),
        }
        files = {"server/tls/service.key": self.service_account_key}
        for stem, pair in pairs.items():
            files[f"{stem}.crt"] = pair.certificate
            files[f"{stem}.key"] = pair.key
        for authority in ("server-ca", "client-ca"):
            files[f"agent/{authority}.crt"] = pairs[f"server/tls/{authority}"].certificate
        return files


def encode_private_key(key: ec.EllipticCurvePrivateKey) -> str:
    """Return the key as unencrypted PEM."""
    return key.private_bytes(
        serialization.Encoding.PEM,
        serialization.PrivateFormat.TraditionalOpenSSL,
        serialization.NoEncryption(),
    ).decode()


def _encode_certificate(certificate: x509.Certificate) -> str:
    """Return the certificate as PEM text."""
    return certificate.public_bytes(serialization.Encoding.PEM).decode()


def _build_key_usage(*, sign_certificates: bool) -> x509.KeyUsage:
    """Return the X.509 key usage extension for a CA or for a leaf certificate."""
    return x509.KeyUsage(
        digital_signature=True,
        content_commitment=False,
        key_encipherment=not sign_certificates,
        data_encipherment=False,
        key_agreement=False,
        key_cert_sign=sign_certificates,
        crl_sign=sign_certificates,
        encipher_only=False,
        decipher_only=False,
    )
