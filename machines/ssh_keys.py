"""Ed25519 keys of hosts and of the client, in OpenSSH's own formats."""

import base64
import hashlib
from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey


@dataclass(frozen=True, slots=True)
class SshKey:
    """A key pair: the private half in OpenSSH PEM, the public half as `ssh-ed25519 AAAA…`."""

    private: str
    public: str

    @property
    def fingerprint(self) -> str:
        """Return the fingerprint as OpenSSH prints it: `SHA256:` and unpadded base64."""
        blob = base64.b64decode(self.public.split()[1])
        digest = base64.b64encode(hashlib.sha256(blob).digest()).decode()
        return f"SHA256:{digest.rstrip('=')}"


def generate_ssh_key() -> SshKey:
    """Return a new key pair without a passphrase."""
    key = Ed25519PrivateKey.generate()
    return SshKey(
        private=key.private_bytes(
            serialization.Encoding.PEM,
            serialization.PrivateFormat.OpenSSH,
            serialization.NoEncryption(),
        ).decode(),
        public=key.public_key()
        .public_bytes(serialization.Encoding.OpenSSH, serialization.PublicFormat.OpenSSH)
        .decode(),
    )


def render_known_hosts(keys: Mapping[str, SshKey], addresses: Mapping[str, Iterable[str]]) -> str:
    """Return a known_hosts file with one line of addresses and key for each machine."""
    return "".join(f"{','.join(addresses[name])} {keys[name].public}\n" for name in keys)
