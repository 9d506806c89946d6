"""The lab's certificate authorities, as RKE2 lays them out: server-ca, client-ca and etcd's own.

All keys are ed25519 and derived from the seed, so every certificate of one seed is the same bytes
and nothing has to be stored.
"""

from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from functools import cache, cached_property, lru_cache
from ipaddress import ip_address

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from rke2_acceptance.lab.model.seed import Seed

_SERVER_AUTH_USAGE = x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH])
_CLIENT_AUTH_USAGE = x509.ExtendedKeyUsage([ExtendedKeyUsageOID.CLIENT_AUTH])
_CA_KEY_USAGE = x509.KeyUsage(
    digital_signature=True,
    key_cert_sign=True,
    key_encipherment=False,
    content_commitment=False,
    data_encipherment=False,
    key_agreement=False,
    crl_sign=False,
    encipher_only=False,
    decipher_only=False,
)


@dataclass(frozen=True, slots=True)
class IssuedCertificate:
    """A certificate without its chain, and its private key, both in PEM format."""

    certificate: bytes
    key: bytes


@dataclass(frozen=True, slots=True)
class ClientIdentity:
    """The user in a client certificate, and whether the certificate is currently valid."""

    user: str
    is_valid: bool


class Pki:
    """Issues the certificates that RKE2 would have issued, derived from the seed."""

    def __init__(self, seed: Seed) -> None:
        self._seed = seed
        # Each simulated `kubectl` or `curl` reads the same certificates again.
        self._issue = cache(self._sign)

    @cached_property
    def server_ca(self) -> IssuedCertificate:
        """Return the CA that signs the API's serving certificates."""
        return self._issue_ca_certificate("rke2-server-ca")

    @cached_property
    def client_ca(self) -> IssuedCertificate:
        """Return the CA that signs the certificates of the API's clients."""
        return self._issue_ca_certificate("rke2-client-ca")

    @cached_property
    def etcd_ca(self) -> IssuedCertificate:
        """Return the CA that signs etcd's server and client certificates."""
        return self._issue_ca_certificate("etcd-server-ca")

    @cached_property
    def foreign_ca(self) -> IssuedCertificate:
        """Return a CA that does not belong to the cluster."""
        return self._issue_ca_certificate("some-other-ca")

    def issue_serving_certificate(
        self, node: str, names: tuple[str, ...], *, use_foreign_ca: bool = False
    ) -> IssuedCertificate:
        """Return a node's API serving certificate, valid for these names and addresses."""
        issuer = "some-other-ca" if use_foreign_ca else "rke2-server-ca"
        extensions = (
            [x509.SubjectAlternativeName(map(_build_subject_alt_name, names))] if names else []
        )
        return self._issue(
            f"serving {node}", issuer, "CN=kube-apiserver", _SERVER_AUTH_USAGE, *extensions
        )

    def issue_admin_certificate(self, *, expired: bool = False) -> IssuedCertificate:
        """Return the certificate in rke2.yaml, for system:admin in the group system:masters."""
        return self._issue_client_certificate("system:admin", expired=expired)

    def issue_apiserver_client_certificate(self) -> IssuedCertificate:
        """Return the certificate in client-kube-apiserver.crt."""
        return self._issue_client_certificate("system:apiserver")

    def issue_etcd_client_certificate(self, name: str) -> IssuedCertificate:
        """Return a client certificate that etcd accepts."""
        return self._issue(f"etcd {name}", "etcd-server-ca", f"CN={name}", _CLIENT_AUTH_USAGE)

    def issue_kubelet_client_certificate(self, node: str, days_left: int) -> IssuedCertificate:
        """Return a kubelet's client certificate, which has expired unless some days are left."""
        subject = f"CN=system:node:{node[:52]},O=system:nodes"  # A common name has 64 characters.
        days = max(days_left + 1, 0)
        return self._issue(
            f"kubelet {node}", "rke2-client-ca", subject, _CLIENT_AUTH_USAGE, days=days
        )

    def _issue_client_certificate(self, user: str, *, expired: bool = False) -> IssuedCertificate:
        """Issue a system:masters client certificate for the user, optionally an expired one."""
        label, subject = f"client {user} {expired}", f"CN={user},O=system:masters"
        days = 1 / (24 * 60) if expired else 365
        return self._issue(label, "rke2-client-ca", subject, _CLIENT_AUTH_USAGE, days=days)

    def _issue_ca_certificate(self, name: str) -> IssuedCertificate:
        """Issue a self-signed CA certificate that is valid for ten years."""
        constraints = x509.BasicConstraints(ca=True, path_length=None)
        return self._issue(name, name, "", constraints, _CA_KEY_USAGE, days=3650)

    def _sign(
        self,
        label: str,
        issuer_name: str,
        subject: str,
        *extensions: x509.ExtensionType,
        days: float = 365,
    ) -> IssuedCertificate:
        """Return a certificate signed by the named CA, or the CA's own if `subject` is empty."""
        seed, issuer = self._seed, f"CN={issuer_name}@{int(self._seed.created_at.timestamp())}"
        key = Ed25519PrivateKey.from_private_bytes(seed.derive_bytes("pki", label))
        signer = Ed25519PrivateKey.from_private_bytes(seed.derive_bytes("pki", issuer_name))
        # Backdate by a day, so that a workstation whose clock is behind accepts the certificate and
        # a one-minute lifetime has already expired.
        begin = seed.created_at - timedelta(days=1)
        builder = (
            x509.CertificateBuilder()
            .subject_name(x509.Name.from_rfc4514_string(subject or issuer))
            .issuer_name(x509.Name.from_rfc4514_string(issuer))
            .public_key(key.public_key())
            .serial_number(int.from_bytes(seed.derive_bytes("serial", label, size=8), "big"))
            .not_valid_before(begin)
            .not_valid_after(begin + timedelta(days=days))
            # OpenSSL 3 in strict mode refuses chains without key identifiers.
            .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), False)
            .add_extension(
                x509.AuthorityKeyIdentifier.from_issuer_public_key(signer.public_key()), False
            )
        )
        for extension in extensions:
            builder = builder.add_extension(extension, critical=not subject)
        pem = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
        return IssuedCertificate(builder.sign(signer, None).public_bytes(Encoding.PEM), pem)


@lru_cache(maxsize=64)
def parse_client_identity(certificate: bytes) -> ClientIdentity:
    """Return the identity in a PEM client certificate; raise ValueError if it is malformed."""
    parsed = x509.load_pem_x509_certificate(certificate)
    user = parsed.subject.get_attributes_for_oid(NameOID.COMMON_NAME)
    valid = parsed.not_valid_before_utc <= datetime.now(UTC) <= parsed.not_valid_after_utc
    return ClientIdentity(str(user[0].value) if user else "", valid)


def _build_subject_alt_name(name: str) -> x509.GeneralName:
    """Return an X.509 subject alternative name for an IP address or a DNS name."""
    try:
        return x509.IPAddress(ip_address(name))
    except ValueError:
        return x509.DNSName(name)
