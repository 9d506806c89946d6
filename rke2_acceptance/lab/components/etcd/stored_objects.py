"""The keys and values that the API server and RKE2 store in etcd.

Objects are stored as JSON, which a real API server does with `--storage-media-type`.
"""

import hashlib
import json
from base64 import b64encode
from datetime import datetime

from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from rke2_acceptance.lab.api.objects import (
    RESOURCE_TYPES_BY_KIND,
    KubeObject,
    ResourceType,
    format_timestamp,
    get_object_key,
)
from rke2_acceptance.lab.model.pki import Pki

# Every lab has the same key for its invented Secrets, so that a restore needs only the file.
ENCRYPTION_KEY = hashlib.sha256(b"the embedded lab").digest()
ENCRYPTED_PREFIX = b"k8s:enc:aescbc:v1:aescbckey:"
_DIRECTORIES = {"Node": "minions", "Service": "services/specs"}


def get_etcd_key(item: KubeObject) -> str:
    """Return the key of an object. Only that of a custom resource contains its API group."""
    kind, namespace, name = get_object_key(item)
    resource = RESOURCE_TYPES_BY_KIND.get(kind) or ResourceType(kind)
    is_custom = "." in resource.group and not resource.group.endswith(".k8s.io")
    group = resource.group if is_custom else ""
    directory = _DIRECTORIES.get(kind, resource.plural)
    return "/".join(filter(None, ["/registry", group, directory, namespace, name]))


def get_revision(item: KubeObject) -> int:
    """Return the revision of an object's last change."""
    return int(item["metadata"]["resourceVersion"])


def encode_object(item: KubeObject) -> bytes:
    """Return the stored form of an object, which is encrypted for a Secret."""
    value = json.dumps(item, separators=(",", ":"), default=format_timestamp).encode()
    return encrypt_secret(value) if item["kind"] == "Secret" else value


def encrypt_secret(value: bytes) -> bytes:
    """Encrypt a value as the provider `aescbc` does, but with a reproducible IV."""
    vector = hashlib.sha256(value).digest()[:16]
    padding = 16 - len(value) % 16
    encryptor = Cipher(algorithms.AES(ENCRYPTION_KEY), modes.CBC(vector)).encryptor()
    return ENCRYPTED_PREFIX + vector + encryptor.update(value + bytes([padding]) * padding)


def decode_object(value: bytes) -> KubeObject | None:
    """Return the object in a stored value, or None for the bootstrap data."""
    if value.startswith(ENCRYPTED_PREFIX):
        data = value.removeprefix(ENCRYPTED_PREFIX)
        decryptor = Cipher(algorithms.AES(ENCRYPTION_KEY), modes.CBC(data[:16])).decryptor()
        padded = decryptor.update(data[16:])
        value = padded[: -padded[-1]]
    return json.loads(value) if value.startswith(b"{") else None


def list_bootstrap_files(pki: Pki) -> dict[str, bytes]:
    """Return the files that a server saves in the bootstrap data, by RKE2's names for them."""
    authorities = {
        "ServerCA": pki.server_ca,
        "ClientCA": pki.client_ca,
        "RequestHeaderCA": pki.client_ca,
        "ETCDServerCA": pki.etcd_ca,
        "ETCDPeerCA": pki.etcd_ca,
    }
    key = {"name": "aescbckey", "secret": b64encode(ENCRYPTION_KEY).decode()}
    rule = {"resources": ["secrets"], "providers": [{"aescbc": {"keys": [key]}}, {"identity": {}}]}
    return {
        **{name: authority.certificate for name, authority in authorities.items()},
        **{f"{name}Key": authority.key for name, authority in authorities.items()},
        "ServiceKey": pki.client_ca.key,
        "EncryptionConfig": json.dumps({"resources": [rule]}).encode(),
    }


def format_bootstrap_data(files: dict[str, bytes], modified: datetime) -> bytes:
    """Return the plaintext of the bootstrap data."""
    document = {
        name: {"Timestamp": format_timestamp(modified), "Content": b64encode(content).decode()}
        for name, content in files.items()
    }
    return json.dumps(document).encode()


def hash_token(password: str) -> str:
    """Return the short hash that names the bootstrap data, and is recorded for each snapshot."""
    return hashlib.sha256(password.encode()).hexdigest()[:12]


def encrypt_bootstrap_data(plaintext: bytes, password: str) -> tuple[str, bytes]:
    """Return the key and the value of the bootstrap data, with a reproducible salt and nonce."""
    digest = hashlib.sha256(plaintext).digest()
    salt = digest[:8].hex().encode()
    nonce = digest[8:20]
    key = hashlib.pbkdf2_hmac("sha1", password.encode(), salt, 4096, 32)
    sealed = nonce + AESGCM(key).encrypt(nonce, plaintext, None)
    return f"/bootstrap/{hash_token(password)}", salt + b":" + b64encode(sealed)
