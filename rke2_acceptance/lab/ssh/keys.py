"""The lab's SSH keys: ed25519, derived from the seed, in OpenSSH's text forms."""

from cryptography.hazmat.primitives import serialization as forms
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from rke2_acceptance.lab.model.seed import Seed


def derive_ssh_key_pair(seed: Seed, host: str = "", generation: int = 0) -> tuple[bytes, str]:
    """Return the private and public key of a host, or of the operator if `host` is empty."""
    names = ("host", host, str(generation)) if host else ("user",)
    key = Ed25519PrivateKey.from_private_bytes(seed.derive_bytes("ssh", *names))
    return (
        key.private_bytes(forms.Encoding.PEM, forms.PrivateFormat.OpenSSH, forms.NoEncryption()),
        key.public_key().public_bytes(forms.Encoding.OpenSSH, forms.PublicFormat.OpenSSH).decode(),
    )
