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

_SERVES = x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH])
_ASKS = x509.ExtendedKeyUsage([ExtendedKeyUsageOID.CLIENT_AUTH])
_SIGNS = x509.KeyUsage(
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
class Issued:
    """A certificate (leaf alone) and its key, PEM."""

    certificate: bytes
    key: bytes


@dataclass(frozen=True, slots=True)
class Client:
    """Who a client certificate names, and whether it counts now."""

    user: str
    valid: bool


class Pki:
    """Issues what RKE2 would have issued on the cluster of this seed."""

    def __init__(self, seed: Seed) -> None:
        self._seed = seed

    @cached_property
    def server_ca(self) -> Issued:
        """Signs what the API serves."""
        return self._authority("rke2-server-ca")

    @cached_property
    def client_ca(self) -> Issued:
        """Signs who may ask the API."""
        return self._authority("rke2-client-ca")

    @cached_property
    def etcd_ca(self) -> Issued:
        """Signs etcd's servers and clients."""
        return self._authority("etcd-server-ca")

    @cached_property
    def foreign_ca(self) -> Issued:
        """An authority that is not the cluster's."""
        return self._authority("some-other-ca")

    def serving(self, node: str, names: tuple[str, ...], *, foreign: bool = False) -> Issued:
        """The API's certificate of one control plane, valid for these names and addresses."""
        by = "some-other-ca" if foreign else "rke2-server-ca"
        more = [x509.SubjectAlternativeName(map(_alternative, names))] if names else []
        return self._issue(f"serving {node}", by, "CN=kube-apiserver", _SERVES, *more)

    def admin(self, *, expired: bool = False) -> Issued:
        """system:admin of group system:masters, as in rke2.yaml."""
        return self._client("system:admin", expired=expired)

    def kube_apiserver(self) -> Issued:
        """What client-kube-apiserver.crt holds."""
        return self._client("system:apiserver")

    def etcd_client(self, name: str) -> Issued:
        """A certificate etcd accepts."""
        return self._issue(f"etcd {name}", "etcd-server-ca", f"CN={name}", _ASKS)

    def _client(self, user: str, *, expired: bool = False) -> Issued:
        label, subject = f"client {user} {expired}", f"CN={user},O=system:masters"
        days = 1 / (24 * 60) if expired else 365
        return self._issue(label, "rke2-client-ca", subject, _ASKS, days=days)

    def _authority(self, name: str) -> Issued:
        constraints = x509.BasicConstraints(ca=True, path_length=None)
        return self._issue(name, name, "", constraints, _SIGNS, days=3650)

    def _issue(
        self, label: str, by: str, subject: str, *extensions: x509.ExtensionType, days: float = 365
    ) -> Issued:
        """A certificate signed by the authority of that name; without a subject, its own."""
        seed, issuer = self._seed, f"CN={by}@{int(self._seed.born.timestamp())}"
        key = Ed25519PrivateKey.from_private_bytes(seed.bytes("pki", label))
        signer = Ed25519PrivateKey.from_private_bytes(seed.bytes("pki", by))
        # Issued a day before the cluster came to be: a controller whose clock is behind still
        # accepts it, and a one-minute lifetime is long over.
        begin = seed.born - timedelta(days=1)
        builder = (
            x509.CertificateBuilder()
            .subject_name(x509.Name.from_rfc4514_string(subject or issuer))
            .issuer_name(x509.Name.from_rfc4514_string(issuer))
            .public_key(key.public_key())
            .serial_number(int.from_bytes(seed.bytes("serial", label, size=8), "big"))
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
        return Issued(builder.sign(signer, None).public_bytes(Encoding.PEM), pem)


@lru_cache(maxsize=64)
def client_of(certificate: bytes) -> Client:
    """Who a PEM client certificate names; ValueError if it is none."""
    parsed = x509.load_pem_x509_certificate(certificate)
    user = parsed.subject.get_attributes_for_oid(NameOID.COMMON_NAME)
    valid = parsed.not_valid_before_utc <= datetime.now(UTC) <= parsed.not_valid_after_utc
    return Client(str(user[0].value) if user else "", valid)


def _alternative(name: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ip_address(name))
    except ValueError:
        return x509.DNSName(name)
