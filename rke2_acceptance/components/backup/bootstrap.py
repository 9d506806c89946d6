"""Decrypts RKE2's bootstrap data, which holds a cluster's CAs and keys, and checks the CAs."""

import base64
import csv
import hashlib
import re
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Final

import msgspec
from cryptography.exceptions import InvalidTag, UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from rke2_acceptance.cluster.queries import x509
from rke2_acceptance.cluster.queries.findings import Finding, Fix, Level
from rke2_acceptance.components.backup.errors import SnapshotError, UnverifiableError
from rke2_acceptance.components.backup.saved_token import SERVER_TOKEN_PATH, hash_password
lazy from rke2_acceptance.components.backup.keyspace import Keyspace
lazy from rke2_acceptance.components.backup.saved_token import SavedToken

SERVER_CA_PATH: Final = "tls/server-ca.crt"
ENCRYPTION_CONFIG_PATH: Final = "cred/encryption-config.json"
_AUTHORITIES: Final = {
    "ServerCA": "tls/server-ca",
    "ClientCA": "tls/client-ca",
    "RequestHeaderCA": "tls/request-header-ca",
    "ETCDServerCA": "tls/etcd/server-ca",
    "ETCDPeerCA": "tls/etcd/peer-ca",
}
_PATHS: Final = {
    **{name: f"{stem}.crt" for name, stem in _AUTHORITIES.items()},
    **{f"{name}Key": f"{stem}.key" for name, stem in _AUTHORITIES.items()},
    "ServiceKey": "tls/service.key",
    "PasswdFile": "cred/passwd",
    "IPSECKey": "cred/ipsec.psk",
    "EncryptionConfig": ENCRYPTION_CONFIG_PATH,
    "EncryptionHash": "cred/encryption-state.json",
}
_KEY_PREFIX: Final = "/bootstrap/"
_SALT: Final = re.compile(rb"[0-9a-f]{16}")
_NONCE_BYTES: Final = 12


@dataclass(frozen=True, slots=True)
class BootstrapFile:
    """What may be kept of a file in the bootstrap data. The older format has no timestamps."""

    sha256: str = field(repr=False)
    timestamp: datetime | None


class _StoredFile(msgspec.Struct, rename="pascal"):
    content: bytes | None
    timestamp: datetime | None = None


@dataclass(frozen=True, slots=True, repr=False)
class Bootstrap:
    """The decrypted files and their digests, by their path below RKE2's `server` directory."""

    contents: dict[str, bytes]
    files: dict[str, BootstrapFile]


def open_bootstrap(keyspace: Keyspace, token: SavedToken) -> Bootstrap:
    """Return the bootstrap data that the token decrypts, or raise `SnapshotError`."""
    # An empty value is only the lock of a server that is about to write the data.
    keys = [key for key in keyspace.list_keys(_KEY_PREFIX) if keyspace.read(key)]
    if not keys:
        raise SnapshotError(
            "the snapshot has no bootstrap data, so it lacks the CAs and the encryption keys"
        )
    # RKE2 migrates data that early releases encrypted with the whole token, or with none.
    for password in (token.password, token.text, ""):
        if (key := _KEY_PREFIX + hash_password(password)) in keys:
            return _parse_files(decrypt_bootstrap(keyspace.read(key), password))
    if not all(re.fullmatch("[0-9a-f]{12}", key.removeprefix(_KEY_PREFIX)) for key in keys):
        raise UnverifiableError("the name of the bootstrap data has an unknown format")
    raise SnapshotError(
        "the token does not open the snapshot's bootstrap data",
        _explain_wrong_token(token),
        fix=f"Use what {SERVER_TOKEN_PATH} contained when the snapshot was taken.",
    )


def _explain_wrong_token(token: SavedToken) -> str:
    """Return the possible reasons why a token does not fit."""
    if token.user == "node":
        return "this is the token of the agents, but a restore needs that of the servers"
    return (
        "it belongs to another cluster, it was rotated between the snapshot and its saving, or its "
        "file has more than the bare token"
    )


def decrypt_bootstrap(value: bytes, password: str) -> bytes:
    """Decrypt `SALT:BASE64` with the password that its key names, or raise `SnapshotError`."""
    salt, _, encoded = value.partition(b":")
    if not _SALT.fullmatch(salt) or b":" in encoded:
        raise UnverifiableError(
            "the bootstrap data is encrypted in an unknown format",
            "the hash in its name matches the token",
        )
    key = hashlib.pbkdf2_hmac("sha1", password.encode(), salt, 4096, 32)
    try:
        sealed = base64.b64decode(encoded.strip(b"\r\n"), validate=True)
        return AESGCM(key).decrypt(sealed[:_NONCE_BYTES], sealed[_NONCE_BYTES:], None)
    except InvalidTag, ValueError:
        observed = (
            "the bootstrap data is corrupt: it was saved with this token, but does not decrypt"
        )
        raise SnapshotError(observed) from None


def _parse_files(plaintext: bytes) -> Bootstrap:
    """Parse the decrypted JSON, in the format with timestamps or in the older one."""
    bootstrap = Bootstrap({}, {})
    try:
        document = msgspec.json.decode(plaintext, type=dict[str, msgspec.Raw])
        for name in sorted(document.keys() & _PATHS.keys()):
            value = msgspec.json.decode(document[name], type=_StoredFile | bytes | None)
            stored = value if isinstance(value, _StoredFile) else _StoredFile(value)
            if stored.content:
                digest = hashlib.sha256(stored.content).hexdigest()
                bootstrap.contents[_PATHS[name]] = stored.content
                bootstrap.files[_PATHS[name]] = BootstrapFile(digest, stored.timestamp)
    except msgspec.DecodeError, ValueError, RecursionError:
        raise UnverifiableError("the bootstrap data decrypts, but has an unknown format") from None
    return bootstrap


def hash_agent_password(bootstrap: Bootstrap) -> str:
    """Return the SHA-256 of the password that the cluster expects from agents, or ""."""
    lines = bootstrap.contents.get(_PATHS["PasswdFile"], b"").decode(errors="replace").splitlines()
    with suppress(csv.Error):
        for row in csv.reader(lines):
            if row[1:2] == ["node"]:
                return hashlib.sha256(row[0].encode()).hexdigest()
    return ""


def check_authorities(bootstrap: Bootstrap, token: SavedToken) -> Iterator[Finding]:
    """Yield a finding for each CA that is missing, has expired or does not match its key."""
    for stem in _AUTHORITIES.values():
        try:
            chain = _require_authority(bootstrap, stem)
        except SnapshotError as error:
            yield error.finding
            continue
        if f"{stem}.crt" != SERVER_CA_PATH or not token.authority:
            continue
        # If the file holds a chain, a token names its root.
        hashes = [bootstrap.files[SERVER_CA_PATH].sha256, *(ca.fingerprint for ca in chain[1:])]
        if token.authority not in hashes:
            yield Finding(
                "the token names another CA than the snapshot's, so nodes could not join with it",
                hint=Fix("Make sure that the snapshot is from the cluster that you mean."),
                level=Level.WARN,
            )
    # This key signs the tokens of all service accounts.
    _derive_public_key(bootstrap, _PATHS["ServiceKey"])


def _require_authority(bootstrap: Bootstrap, stem: str) -> list[x509.Certificate]:
    """Return a CA's certificate with its chain, or raise unless it can issue certificates."""
    path = f"{stem}.crt"
    pem = _require_file(bootstrap, path).decode(errors="replace")
    try:
        chain = x509.parse_certificates(pem)
    except ValueError:
        raise SnapshotError(f"{path} in the bootstrap data is not a certificate") from None
    if not x509.has_public_key(pem, _derive_public_key(bootstrap, f"{stem}.key")):
        raise SnapshotError(f"the CA {path} does not match its private key")
    if chain[0].not_after < datetime.now(UTC):
        raise SnapshotError(f"the CA {path} expired on {chain[0].not_after:%Y-%m-%d}")
    return chain


def _derive_public_key(bootstrap: Bootstrap, path: str) -> bytes:
    """Return the public key, in DER, of a private key in the bootstrap data."""
    try:
        # Validating a large RSA key takes up to a second, and nothing is signed with it here.
        key = serialization.load_pem_private_key(
            _require_file(bootstrap, path), None, unsafe_skip_rsa_key_validation=True
        )
    except UnsupportedAlgorithm:
        raise UnverifiableError(f"{path} is a key of an unknown type") from None
    except ValueError, TypeError:
        raise SnapshotError(f"{path} in the bootstrap data is not a private key") from None
    return key.public_key().public_bytes(
        serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo
    )


def _require_file(bootstrap: Bootstrap, path: str) -> bytes:
    """Return the content of a file, or raise if the bootstrap data lacks it."""
    if path not in bootstrap.contents:
        raise SnapshotError(f"the bootstrap data lacks {path}")
    return bootstrap.contents[path]
