"""Private key files: permissions, encryption, every type and format that OpenSSH writes."""

from __future__ import annotations

import base64
import io
import os
import re
from contextlib import suppress
from typing import TYPE_CHECKING

import paramiko
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    load_pem_private_key,
    load_ssh_private_key,
)
from paramiko.message import Message
from paramiko.pkey import OPENSSH_AUTH_MAGIC

from rke2_acceptance.inventory import small_file
from rke2_acceptance.transport.errors import AuthenticationError

if TYPE_CHECKING:
    from pathlib import Path

_KEY_CLASSES: tuple[tuple[type, type[paramiko.PKey]], ...] = (
    (ed25519.Ed25519PrivateKey, paramiko.Ed25519Key),
    (ec.EllipticCurvePrivateKey, paramiko.ECDSAKey),
    (rsa.RSAPrivateKey, paramiko.RSAKey),
)
_OPENSSH_KEY_PATTERN = re.compile(rb"-----BEGIN OPENSSH PRIVATE KEY-----(.*?)-----END", re.DOTALL)


def read_private_key_file(path: Path) -> bytes:
    """The bytes of a private key file that only its owner can read; else `AuthenticationError`."""
    try:
        found = small_file.read_small_file(path)
    except small_file.UnreadableFileError as error:
        look = "correct bastion.key in the inventory, or leave it out to use your SSH agent"
        raise AuthenticationError(f"the private key {path} {error}", hint=look) from None
    if found.owner == os.getuid() and found.mode & 0o077:
        seen, risk = f"{path} has mode {found.mode:04o}", "replace the key if others had access"
        raise AuthenticationError(seen, risk, expected="must be 0600", hint=f"chmod 600 {path}")
    return found.data


def parse_private_key(
    path: Path, data: bytes, passphrase: bytes | None = None
) -> paramiko.PKey | None:
    """The key, decrypted in memory; None if it needs a passphrase, or another one."""
    load = load_ssh_private_key if b"BEGIN OPENSSH" in data else load_pem_private_key
    why = "its type is not supported"
    try:
        loaded = load(data, passphrase)
    except (TypeError, ValueError) as error:
        # cryptography says "encrypted, and no password" with a TypeError.
        if passphrase is not None or isinstance(error, TypeError):
            return None
        why = "it is not a private key"
    except UnsupportedAlgorithm:
        pass
    else:
        for key_class in (each for kind, each in _KEY_CLASSES if isinstance(loaded, kind)):
            # OpenSSH has no form for every curve.
            with suppress(ValueError):
                plain = loaded.private_bytes(Encoding.PEM, PrivateFormat.OpenSSH, NoEncryption())
                return key_class.from_private_key(io.StringIO(plain.decode("ascii")))
    look = "correct bastion.key in the inventory"
    raise AuthenticationError(f"the private key {path} cannot be used", why, hint=look)


def find_public_key(path: Path, data: bytes) -> bytes | None:
    """The public key that belongs to a private key file, without its passphrase, if it can be had.

    OpenSSH's format carries it in clear; for the others there may be a `.pub` file beside it.
    """
    armoured = _OPENSSH_KEY_PATTERN.search(data)
    try:
        if armoured:
            decoded = base64.b64decode(b"".join(armoured[1].split()), validate=True)
            if decoded.startswith(OPENSSH_AUTH_MAGIC):
                message = Message(decoded[len(OPENSSH_AUTH_MAGIC) :])
                for _ in ("cipher", "kdf", "kdf options"):
                    message.get_binary()
                message.get_int()
                return message.get_binary() or None
        return base64.b64decode(
            small_file.read_small_file(path.with_name(f"{path.name}.pub")).data.split()[1]
        )
    except (small_file.UnreadableFileError, IndexError, ValueError):
        return None
