"""Reads private key files of every type and format that OpenSSH writes."""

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
from rke2_acceptance.queries.findings import Fix
from rke2_acceptance.transport.errors import AuthenticationError

if TYPE_CHECKING:
    from pathlib import Path

_KEY_CLASSES: tuple[tuple[type, type[paramiko.PKey]], ...] = (
    (ed25519.Ed25519PrivateKey, paramiko.Ed25519Key),
    (ec.EllipticCurvePrivateKey, paramiko.ECDSAKey),
    (rsa.RSAPrivateKey, paramiko.RSAKey),
)
_OPENSSH_KEY_PATTERN = re.compile(rb"-----BEGIN OPENSSH PRIVATE KEY-----(.*?)-----END", re.DOTALL)


def read_private_key_file(path: Path, setting: str) -> bytes:
    """Return the content of a private key file. `setting` says where its path was given.

    Raises:
        AuthenticationError: The file cannot be read, or other users have access to it.
    """
    try:
        file = small_file.read_small_file(path)
    except small_file.UnreadableFileError as error:
        hint = Fix(f"correct {setting}, or leave it out to use your SSH agent")
        raise AuthenticationError(f"the private key {path} {error}", hint=hint) from None
    if file.owner == os.getuid() and file.mode & 0o077:
        observed, risk = f"{path} has mode {file.mode:04o}", "replace the key if others had access"
        raise AuthenticationError(
            observed, risk, expected="expected 0600", hint=Fix(f"chmod 600 {path}")
        )
    return file.data


def parse_private_key(
    path: Path, data: bytes, setting: str, passphrase: bytes | None = None
) -> paramiko.PKey | None:
    """Return the key, decrypted in memory, or None if the passphrase is missing or wrong."""
    load = load_ssh_private_key if b"BEGIN OPENSSH" in data else load_pem_private_key
    reason = "its type is not supported"
    try:
        loaded = load(data, passphrase)
    except (TypeError, ValueError) as error:
        # cryptography raises TypeError for an encrypted key without a password.
        if passphrase is not None or isinstance(error, TypeError):
            return None
        reason = "it is not a private key"
    except UnsupportedAlgorithm:
        pass
    else:
        for key_class in (
            candidate for kind, candidate in _KEY_CLASSES if isinstance(loaded, kind)
        ):
            # OpenSSH's format does not support every curve.
            with suppress(ValueError):
                unencrypted = loaded.private_bytes(
                    Encoding.PEM, PrivateFormat.OpenSSH, NoEncryption()
                )
                return key_class.from_private_key(io.StringIO(unencrypted.decode("ascii")))
    hint = Fix(f"correct {setting}")
    raise AuthenticationError(f"the private key {path} cannot be used", reason, hint=hint)


def find_public_key(path: Path, data: bytes) -> bytes | None:
    """Return the public key of a private key file without decrypting it, or None.

    OpenSSH's format contains the public key unencrypted. Other formats need a `.pub` file next to
    the private key.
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
