"""Checks that an API server could read every Secret with the keys in the bootstrap data."""

import re
from collections.abc import Callable, Iterator
from contextlib import suppress
from enum import Enum
from typing import Final

import msgspec
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from nacl.exceptions import CryptoError
from nacl.secret import SecretBox

from rke2_acceptance.common.messages.text import format_count, format_first_names, sanitize
from rke2_acceptance.components.backup.bootstrap import ENCRYPTION_CONFIG_PATH
from rke2_acceptance.components.backup.contents import is_object
from rke2_acceptance.components.backup.errors import SnapshotError, UnverifiableError
from rke2_acceptance.components.backup.keyspace import ENCRYPTED_PREFIX
lazy from rke2_acceptance.cluster.queries.findings import Finding
lazy from rke2_acceptance.components.backup.bootstrap import Bootstrap
lazy from rke2_acceptance.components.backup.image import Progress
lazy from rke2_acceptance.components.backup.keyspace import Keyspace

_SECRETS_PREFIX: Final = "/registry/secrets/"
_RKE2_KEY: Final = re.compile(rb"k8s:enc:(aescbc|secretbox):v1:\1key[-:]")
_ANY_KEY: Final = re.compile(rb"k8s:enc:[\w-]+:v\d+:[ -~]+?:")


class _Problem(Enum):
    """Why a value cannot be read."""

    MISSING_KEY = "the bootstrap data lacks the encryption key"
    WRONG_KEY = "the encryption key of that name does not fit, or the value is damaged"
    DAMAGED = "the stored value is damaged"
    NOT_ENCRYPTED = "the value is not encrypted, and the configuration has no `identity` provider"
    KMS = "the key is in a KMS, outside the snapshot"
    FOREIGN_KEY = "the key is from an encryption configuration that RKE2 does not manage"


class _Key(msgspec.Struct):
    name: str
    secret: bytes


class _Provider(msgspec.Struct):
    keys: list[_Key] = []


class _Rule(msgspec.Struct):
    resources: list[str]
    providers: list[dict[str, _Provider | None]]


class _Configuration(msgspec.Struct):
    resources: list[_Rule]


def _decrypt_aescbc(secret: bytes, data: bytes, _etcd_key: str) -> bytes:
    """Decrypt an IV and a ciphertext with PKCS#7 padding. Nothing authenticates the result."""
    decryptor = Cipher(algorithms.AES(secret), modes.CBC(data[:16])).decryptor()
    padded = decryptor.update(data[16:]) + decryptor.finalize()
    padding = int.from_bytes(padded[-1:])
    if not 1 <= padding <= 16 or not padded.endswith(padded[-1:] * padding):
        raise ValueError("the padding is invalid")
    return padded[:-padding]


def _decrypt_aesgcm(secret: bytes, data: bytes, etcd_key: str) -> bytes:
    """Decrypt a nonce and a ciphertext that is bound to its key in etcd."""
    return AESGCM(secret).decrypt(data[:12], data[12:], etcd_key.encode())


def _decrypt_secretbox(secret: bytes, data: bytes, _etcd_key: str) -> bytes:
    """Decrypt a nonce and a NaCl box."""
    return SecretBox(secret).decrypt(data)


_DECRYPTERS: Final[dict[str, Callable[[bytes, bytes, str], bytes]]] = {
    "aescbc": _decrypt_aescbc,
    "aesgcm": _decrypt_aesgcm,
    "secretbox": _decrypt_secretbox,
}


class _Keyring:
    """The keys of an API server's encryption configuration."""

    def __init__(self, configuration: bytes) -> None:
        try:
            rules = msgspec.json.decode(configuration, type=_Configuration).resources
        except msgspec.DecodeError, ValueError, RecursionError:
            raise UnverifiableError(f"{ENCRYPTION_CONFIG_PATH} has an unknown format") from None
        self._keys: list[tuple[bytes, str, bytes]] = []
        kinds_for_secrets = set()
        for rule in rules:
            for kind, provider in (item for entry in rule.providers for item in entry.items()):
                if provider is None:
                    continue
                if not {"secrets", "*.", "*.*"}.isdisjoint(rule.resources):
                    kinds_for_secrets.add(kind)
                for key in provider.keys if kind in _DECRYPTERS else ():
                    # A rotated key's name contains colons, so only whole prefixes are compared.
                    prefix = ENCRYPTED_PREFIX + f"{kind}:v1:{key.name}:".encode()
                    self._keys.append((prefix, kind, key.secret))
        self._reads_plaintext = not kinds_for_secrets or "identity" in kinds_for_secrets

    def find_problem(self, etcd_key: str, value: bytes) -> _Problem | None:
        """Return why the value is not a readable object, or None if it is one."""
        if not value.startswith(ENCRYPTED_PREFIX):
            if not is_object(value):
                return _Problem.DAMAGED
            return None if self._reads_plaintext else _Problem.NOT_ENCRYPTED
        candidates = [key for key in self._keys if value.startswith(key[0])]
        for prefix, kind, secret in candidates:
            with suppress(ValueError, InvalidTag, CryptoError):
                if is_object(_DECRYPTERS[kind](secret, value[len(prefix) :], etcd_key)):
                    return None
        return _Problem.WRONG_KEY if candidates else _explain_unknown_prefix(value)


def _explain_unknown_prefix(value: bytes) -> _Problem:
    """Return why no key of the configuration has the prefix of this encrypted value."""
    if _RKE2_KEY.match(value):
        return _Problem.MISSING_KEY
    if value.startswith(ENCRYPTED_PREFIX + b"kms:"):
        return _Problem.KMS
    return _Problem.FOREIGN_KEY if _ANY_KEY.match(value) else _Problem.DAMAGED


def check_secrets(
    keyspace: Keyspace, bootstrap: Bootstrap, progress: Progress
) -> Iterator[Finding]:
    """Yield a finding for each reason why Secrets or other encrypted objects cannot be read."""
    keyring = _Keyring(bootstrap.contents.get(ENCRYPTION_CONFIG_PATH, b'{"resources": []}'))
    keys = sorted(keyspace.encrypted_keys.union(keyspace.list_keys(_SECRETS_PREFIX)))
    unreadable: dict[_Problem, list[str]] = {}
    for count, key in enumerate(keys, 1):
        if problem := keyring.find_problem(key, keyspace.read(key)):
            unreadable.setdefault(problem, []).append(key)
        progress("decrypting Secrets", count, len(keys))
    for problem, affected in unreadable.items():
        yield _describe_problem(problem, affected)


def _describe_problem(problem: _Problem, keys: list[str]) -> Finding:
    """Return the finding about the keys whose values have the same problem."""
    noun = "Secret" if all(key.startswith(_SECRETS_PREFIX) for key in keys) else "object"
    subject = format_count(len(keys), noun)
    names = sanitize(
        format_first_names((key.removeprefix(_SECRETS_PREFIX) for key in keys), 4), 400
    )
    if problem in {_Problem.KMS, _Problem.FOREIGN_KEY}:
        observed = f"{subject} cannot be checked, because {problem.value}"
        fix = "Back up that key and the API server's encryption configuration separately."
        return UnverifiableError(observed, names, fix=fix).finding
    observed = f"{subject} cannot be decrypted, because {problem.value}"
    return SnapshotError(observed, names, "the restored API server would not become ready").finding
