"""The lab's certificate authorities, as RKE2 lays them out: server-ca, client-ca and etcd's own.

All keys are ed25519 and derived from the seed, so every certificate of one seed is the same bytes
and nothing has to be cached.
"""

from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from functools import cached_property, lru_cache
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
    """A certificate (leaf alone) and its key, PEM."""

    certificate: bytes
    key: bytes


@dataclass(frozen=True, slots=True)
class ClientIdentity:
    """Who a client certificate names, and whether it counts now."""

    user: str
    is_valid: bool


class Pki:
    """Issues what RKE2 would have issued on the cluster of this seed."""

    def __init__(self, seed: Seed) -> None:
        self._seed = seed

    @cached_property
    def server_ca(self) -> IssuedCertificate:
        """Signs what the API serves."""
        return self._issue_ca_certificate("rke2-server-ca")

    @cached_property
    def client_ca(self) -> IssuedCertificate:
        """Signs who may ask the API."""
        return self._issue_ca_certificate("rke2-client-ca")

    @cached_property
    def etcd_ca(self) -> IssuedCertificate:
        """Signs etcd's servers and clients."""
        return self._issue_ca_certificate("etcd-server-ca")

    @cached_property
    def foreign_ca(self) -> IssuedCertificate:
        """An authority that is not the cluster's."""
        return self._issue_ca_certificate("some-other-ca")

    def issue_serving_certificate(
        self, node: str, names: tuple[str, ...], *, use_foreign_ca: bool = False
    ) -> IssuedCertificate:
        """The API's certificate of one control plane, valid for these names and addresses."""
        by = "some-other-ca" if use_foreign_ca else "rke2-server-ca"
        more = [x509.SubjectAlternativeName(map(_build_subject_alt_name, names))] if names else []
        return self._issue(f"serving {node}", by, "CN=kube-apiserver", _SERVER_AUTH_USAGE, *more)

    def issue_admin_certificate(self, *, expired: bool = False) -> IssuedCertificate:
        """system:admin of group system:masters, as in rke2.yaml."""
        return self._issue_client_certificate("system:admin", expired=expired)

    def issue_apiserver_client_certificate(self) -> IssuedCertificate:
        """What client-kube-apiserver.crt holds."""
        return self._issue_client_certificate("system:apiserver")

    def issue_etcd_client_certificate(self, name: str) -> IssuedCertificate:
        """A certificate etcd accepts."""
        return self._issue(f"etcd {name}", "etcd-server-ca", f"CN={name}", _CLIENT_AUTH_USAGE)

    def _issue_client_certificate(self, user: str, *, expired: bool = False) -> IssuedCertificate:
        label, subject = f"client {user} {expired}", f"CN={user},O=system:masters"
        days = 1 / (24 * 60) if expired else 365
        return self._issue(label, "rke2-client-ca", subject, _CLIENT_AUTH_USAGE, days=days)

    def _issue_ca_certificate(self, name: str) -> IssuedCertificate:
        constraints = x509.BasicConstraints(ca=True, path_length=None)
        return self._issue(name, name, "", constraints, _CA_KEY_USAGE, days=3650)

    def _issue(
        self,
        label: str,
        issuer_name: str,
        subject: str,
        *extensions: x509.ExtensionType,
        days: float = 365,
    ) -> IssuedCertificate:
        """A certificate signed by the authority of that name; without a subject, its own."""
        seed, issuer = self._seed, f"CN={issuer_name}@{int(self._seed.created_at.timestamp())}"
        key = Ed25519PrivateKey.from_private_bytes(seed.derive_bytes("pki", label))
        signer = Ed25519PrivateKey.from_private_bytes(seed.derive_bytes("pki", issuer_name))
        # Issued a day before the cluster came to be: a controller whose clock is behind still
        # accepts it, and a one-minute lifetime is long over.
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
    """Who a PEM client certificate names; ValueError if it is none."""
    parsed = x509.load_pem_x509_certificate(certificate)
    user = parsed.subject.get_attributes_for_oid(NameOID.COMMON_NAME)
    valid = parsed.not_valid_before_utc <= datetime.now(UTC) <= parsed.not_valid_after_utc
    return ClientIdentity(str(user[0].value) if user else "", valid)


def _build_subject_alt_name(name: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ip_address(name))
    except ValueError:
        return x509.DNSName(name)
