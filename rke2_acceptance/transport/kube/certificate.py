"""Reads the validity and the fingerprint of a certificate.

Importing `cryptography.x509` for these two fields would delay the first API request of every run by
about 30 ms. OpenSSL validates the certificate, so this module only has to locate them.
"""

from __future__ import annotations

import base64
import hashlib
import re
import ssl
from datetime import UTC, datetime
from functools import lru_cache
from typing import Final, NamedTuple

_PEM_BLOCK: Final = re.compile(r"-{5}BEGIN CERTIFICATE-{5}([^-]*)-{5}END CERTIFICATE-{5}")
_VERSION_TAG: Final = 0xA0
_UTC_TIME_TAG: Final = 0x17
_LONG_LENGTH_BIT: Final = 0x80
_VALIDITY_INDEX: Final = 3  # It follows the serial number, the signature algorithm and the issuer.


class Certificate(NamedTuple):
    """The period in which a certificate is valid, and its SHA-256 fingerprint in hexadecimal."""

    not_before: datetime
    not_after: datetime
    fingerprint: str


@lru_cache(maxsize=8)
def parse_certificate(pem: str) -> Certificate:
    """Return the first certificate in the PEM text, or raise `ValueError`."""
    if not (block := _PEM_BLOCK.search(pem)):
        raise ValueError("there is no certificate")
    der = base64.b64decode("".join(block[1].split()), validate=True)
    try:
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).load_verify_locations(cadata=der)
        signed_part = _split_der(_split_der(der)[0][1])[0][1]
        fields = [content for tag, content in _split_der(signed_part) if tag != _VERSION_TAG]
        not_before, not_after = (_parse_time(*time) for time in _split_der(fields[_VALIDITY_INDEX]))
    except (ssl.SSLError, IndexError) as error:
        raise ValueError("the certificate is malformed") from error
    return Certificate(not_before, not_after, hashlib.sha256(der).hexdigest())


def _split_der(data: bytes) -> list[tuple[int, bytes]]:
    """Return the tag and the content of each DER element in the data."""
    elements, position = [], 0
    while position < len(data):
        tag, length, start = data[position], data[position + 1], position + 2
        if length & _LONG_LENGTH_BIT:
            start += length - _LONG_LENGTH_BIT
            length = int.from_bytes(data[position + 2 : start])
        position = start + length
        elements.append((tag, data[start:position]))
    return elements


def _parse_time(tag: int, content: bytes) -> datetime:
    """Return a time of RFC 5280, in which a two-digit year lies between 1950 and 2049."""
    text = content.decode("ascii")
    if tag == _UTC_TIME_TAG:
        text = ("20" if text < "50" else "19") + text
    return datetime.fromisoformat(f"{text[:8]}T{text[8:]}").astimezone(UTC)
