"""Parses the parts that all kubeconfigs have, whether they come from a host or from the user.

No message quotes the kubeconfig, because any part of it may be a secret.
"""

from __future__ import annotations

import base64
import codecs
from typing import TYPE_CHECKING, Any

from rke2_acceptance.cluster.inventory.document import (
    YAML_ERRORS,
    describe_stray_character,
    load_yaml,
    locate_odd_character,
)
from rke2_acceptance.cluster.queries.x509 import parse_certificate

if TYPE_CHECKING:
    from collections.abc import Callable


class KubeconfigError(Exception):
    """The kubeconfig cannot be used. `problem` completes "The file …"; `fix` may be empty."""

    def __init__(self, problem: str, fix: str = "") -> None:
        super().__init__(problem)
        self.problem = problem
        self.fix = fix


class MalformedKubeconfigError(KubeconfigError):
    """The file is not a valid kubeconfig. `problem` is a whole clause, such as "it is empty"."""


def decode_kubeconfig(content: bytes, errors: str = "strict") -> str:
    """Return the text of a file in UTF-8, or in UTF-16, as PowerShell writes it."""
    is_utf16 = content.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
    return content.decode("utf-16" if is_utf16 else "utf-8-sig", errors)


def describe_odd_character(content: bytes) -> str:
    """Return a clause about a character such as a no-break space, or else an empty string."""
    return locate_odd_character(decode_kubeconfig(content, "replace"))


def parse_document(
    content: bytes, load: Callable[[bytes], object] = load_yaml
) -> dict[str, Any] | None:
    """Return the kubeconfig as a mapping, or None if it is empty."""
    try:
        document = load(content)
    except YAML_ERRORS as error:
        mark = getattr(error, "problem_mark", None)
        line = f" at line {mark.line + 1}" if mark else ""
        stray = describe_stray_character(error)
        if isinstance(error, UnicodeDecodeError):
            stray = f"found the byte 0x{error.object[error.start]:02x}; save the file as UTF-8"
        cause = f": {stray}" if stray else ""
        raise MalformedKubeconfigError(f"it is not valid YAML{line}{cause}") from None
    if document is not None and not isinstance(document, dict):
        raise MalformedKubeconfigError("it is not a YAML mapping")
    return document


def list_named_entries(document: dict[str, Any], kind: str) -> list[tuple[object, dict[str, Any]]]:
    """Return the name and the fields of each context, cluster or user."""
    entries = document.get(f"{kind}s")
    if not isinstance(entries, list):
        return []
    return [
        (entry.get("name"), entry[kind] if isinstance(entry.get(kind), dict) else {})
        for entry in entries
        if isinstance(entry, dict)
    ]


def decode_embedded_data(fields: dict[str, Any], name: str) -> str:
    """Return the base64-decoded field `<name>-data`, or raise if it is missing or invalid."""
    encoded = fields.get(f"{name}-data")
    if not encoded or not isinstance(encoded, str):
        raise MalformedKubeconfigError(f"it has no {name}-data")
    try:
        # kubectl accepts line breaks in base64, and comments in any encoding between PEM blocks.
        return base64.b64decode("".join(encoded.split()), validate=True).decode("ascii", "ignore")
    except ValueError:
        raise MalformedKubeconfigError(f"its {name}-data is not valid base64") from None


def require_certificate(pem: str, field: str) -> str:
    """Return the text of the named field, or raise unless it has a PEM certificate."""
    try:
        parse_certificate(pem)
    except ValueError:
        raise MalformedKubeconfigError(f"its {field} is not a PEM certificate") from None
    return pem


def require_private_key(pem: str, field: str, fix_if_encrypted: str) -> str:
    """Return the text of the named field, or raise unless it has an unencrypted PEM key."""
    if "PRIVATE KEY-----" not in pem:
        raise MalformedKubeconfigError(f"its {field} is not a PEM private key")
    if "ENCRYPTED" in pem:
        # OpenSSL would prompt for the passphrase on the terminal.
        problem = "has an encrypted client key, which is not supported"
        raise KubeconfigError(problem, fix_if_encrypted)
    return pem
