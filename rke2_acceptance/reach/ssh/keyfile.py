"""Private key files: permissions, encryption, every type and format that OpenSSH writes."""

from __future__ import annotations

import base64
import binascii
import io
import os
import re
from typing import TYPE_CHECKING

import paramiko
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from paramiko.message import Message
from paramiko.pkey import OPENSSH_AUTH_MAGIC

from rke2_acceptance.inventory import small_file
from rke2_acceptance.reach.errors import RejectedError

if TYPE_CHECKING:
    from pathlib import Path

_TYPES: tuple[tuple[type, type[paramiko.PKey]], ...] = (
    (ed25519.Ed25519PrivateKey, paramiko.Ed25519Key),
    (ec.EllipticCurvePrivateKey, paramiko.ECDSAKey),
    (rsa.RSAPrivateKey, paramiko.RSAKey),
)
_ARMOUR = re.compile(rb"-----BEGIN OPENSSH PRIVATE KEY-----(.*?)-----END", re.DOTALL)


class EncryptedKeyError(Exception):
    """The file needs a passphrase, or another one than was given."""


def read(path: Path) -> bytes:
    """The bytes of a private key file that only its owner can read.

    Raises:
        RejectedError: missing, unreadable, or readable by others.
    """
    try:
        found = small_file.read(path)
    except small_file.UnreadableError as error:
        raise RejectedError(
            f"the private key {path} {error}: correct bastion.key in the inventory, or leave it "
            "out to use the keys of your SSH agent"
        ) from None
    if found.owner == os.getuid() and found.mode & 0o077:
        raise RejectedError(
            f"the private key {path} has mode {found.mode:04o}, others can read it, so it is not "
            f"used: run `chmod 600 {path}` (and replace the key if others had access)"
        )
    return found.data


def parse(data: bytes, passphrase: str | None) -> paramiko.PKey:
    """The key in `data`, decrypted in memory.

    Raises:
        EncryptedKeyError: a passphrase is needed, or this one is wrong.
        ValueError: not a private key of a known type.
    """
    secret = None if passphrase is None else passphrase.encode()
    load = (
        serialization.load_ssh_private_key
        if b"BEGIN OPENSSH" in data
        else serialization.load_pem_private_key
    )
    try:
        loaded = load(data, secret)
    except TypeError:
        # cryptography: "encrypted and no password", and also "password but not encrypted".
        if secret is None:
            raise EncryptedKeyError from None
        return parse(data, None)
    except UnsupportedAlgorithm:
        raise ValueError("its type is not supported") from None
    except ValueError:
        if secret is None:
            raise ValueError("it is not a private key") from None
        raise EncryptedKeyError from None
    for kind, key_class in _TYPES:
        if isinstance(loaded, kind):
            plain = loaded.private_bytes(
                serialization.Encoding.PEM,
                serialization.PrivateFormat.OpenSSH,
                serialization.NoEncryption(),
            )
            return key_class.from_private_key(io.StringIO(plain.decode("ascii")))
    raise ValueError("its type is not supported")


def public_part(path: Path, data: bytes) -> bytes | None:
    """The public key that belongs to a private key file, without its passphrase, if it can be had.

    OpenSSH's format carries it in clear; for the others there may be a `.pub` file beside it.
    """
    armoured = _ARMOUR.search(data)
    try:
        if armoured:
            decoded = base64.b64decode(b"".join(armoured[1].split()), validate=True)
            if decoded.startswith(OPENSSH_AUTH_MAGIC):
                message = Message(decoded[len(OPENSSH_AUTH_MAGIC) :])
                for _ in ("cipher", "kdf", "kdf options"):
                    message.get_binary()
                message.get_int()
                return message.get_binary() or None
        return base64.b64decode(small_file.read(path.with_name(f"{path.name}.pub")).data.split()[1])
    except (small_file.UnreadableError, binascii.Error, IndexError, ValueError):
        return None
