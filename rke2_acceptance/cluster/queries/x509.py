"""Reads the few fields of X.509 certificates that the suite needs.

This does not use `cryptography.x509`. That library has announced that it will refuse certificates
with the serial number 0, which RKE2's CAs can have, and importing it takes about 30 ms. OpenSSL
validates each certificate's structure, so this module only has to locate the fields.
"""

import base64
import hashlib
import re
import ssl
from collections.abc import Iterator
from datetime import UTC, datetime
from functools import lru_cache
from ipaddress import ip_address
from typing import Final, NamedTuple

_PEM_HEADER: Final = "-----BEGIN CERTIFICATE-----"
_PEM_BLOCK: Final = re.compile(rf"{_PEM_HEADER}([^-]*)-----END CERTIFICATE-----")
_VERSION_TAG: Final = 0xA0
_EXTENSIONS_TAG: Final = 0xA3
_UTC_TIME_TAG: Final = 0x17
_DNS_NAME_TAG: Final = 0x82
_IP_ADDRESS_TAG: Final = 0x87
_LONG_LENGTH_BIT: Final = 0x80
_ALTERNATIVE_NAMES_OID: Final = b"\x55\x1d\x11"
_ATTRIBUTES_BY_OID: Final = {b"\x55\x04\x03": "CN", b"\x55\x04\x0a": "O", b"\x55\x04\x0b": "OU"}


class Certificate(NamedTuple):
    """One certificate.

    Attributes:
        fingerprint: Its SHA-256 digest in hexadecimal.
        subject: Its common name, organization and unit, such as `CN=admin,O=system:masters`.
        issuer: The same for the CA that signed it.
        alternative_names: The DNS names and IP addresses for which it is valid.
    """

    not_before: datetime
    not_after: datetime
    fingerprint: str
    subject: str
    issuer: str
    alternative_names: tuple[str, ...]


def parse_certificate(pem: str) -> Certificate:
    """Return the first certificate in the PEM text, or raise `ValueError`."""
    if not (block := _PEM_BLOCK.search(pem)):
        raise ValueError("there is no certificate")
    return _parse_block(block[1])


def parse_certificates(pem: str) -> list[Certificate]:
    """Return all certificates in the PEM text. Raise `ValueError` for none or a damaged one."""
    blocks = _PEM_BLOCK.findall(pem)
    if not blocks or len(blocks) != pem.count(_PEM_HEADER):
        raise ValueError("a certificate is missing or incomplete")
    return [_parse_block(block) for block in blocks]


def has_public_key(pem: str, public_key: bytes) -> bool:
    """Return whether the first of these valid certificates has this SubjectPublicKeyInfo in DER."""
    elements = _split_der(_unwrap(_unwrap(base64.b64decode(_PEM_BLOCK.findall(pem)[0]))))
    fields = [content for tag, content in elements if tag != _VERSION_TAG]
    _serial, _algorithm, _issuer, _validity, _subject, certified_key, *_ = fields
    return certified_key == _unwrap(public_key)


@lru_cache(maxsize=64)
def _parse_block(block: str) -> Certificate:
    """Return the certificate that the Base64 text of a PEM block encodes."""
    der = base64.b64decode("".join(block.split()), validate=True)
    try:
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).load_verify_locations(cadata=der)
        elements = _split_der(_unwrap(_unwrap(der)))
        fields = [content for tag, content in elements if tag != _VERSION_TAG]
        _serial, _algorithm, issuer, validity, subject, *_ = fields
        not_before, not_after = (_parse_time(*time) for time in _split_der(validity))
        extensions = dict(elements).get(_EXTENSIONS_TAG)
        return Certificate(
            not_before=not_before,
            not_after=not_after,
            fingerprint=hashlib.sha256(der).hexdigest(),
            subject=_format_name(subject),
            issuer=_format_name(issuer),
            alternative_names=tuple(_list_alternative_names(extensions)) if extensions else (),
        )
    except (ssl.SSLError, IndexError) as error:
        raise ValueError("the certificate is malformed") from error


def _split_der(data: bytes) -> list[tuple[int, bytes]]:
    """Return the tag and the content of each DER element in the data."""
    elements = []
    position = 0
    while position < len(data):
        tag = data[position]
        length = data[position + 1]
        start = position + 2
        if length & _LONG_LENGTH_BIT:
            start += length - _LONG_LENGTH_BIT
            length = int.from_bytes(data[position + 2 : start])
        position = start + length
        elements.append((tag, data[start:position]))
    return elements


def _unwrap(data: bytes) -> bytes:
    """Return the content of the first DER element in the data."""
    return _split_der(data)[0][1]


def _parse_time(tag: int, content: bytes) -> datetime:
    """Return a time of RFC 5280, in which a two-digit year lies between 1950 and 2049."""
    text = content.decode("ascii")
    if tag == _UTC_TIME_TAG:
        text = ("20" if text < "50" else "19") + text
    return datetime.fromisoformat(f"{text[:8]}T{text[8:]}").astimezone(UTC)


def _format_name(name: bytes) -> str:
    """Format the well-known attributes of a distinguished name, the most specific one first."""
    attributes = []
    for _, group in reversed(_split_der(name)):
        for _, attribute in _split_der(group):
            (_, oid), (_, value) = _split_der(attribute)
            if oid in _ATTRIBUTES_BY_OID:
                attributes.append(f"{_ATTRIBUTES_BY_OID[oid]}={value.decode(errors='replace')}")
    return ",".join(attributes)


def _list_alternative_names(extensions: bytes) -> Iterator[str]:
    """Yield the DNS names and the IP addresses in a certificate's extensions."""
    for _, extension in _split_der(_unwrap(extensions)):
        (_, oid), *_critical, (_, value) = _split_der(extension)
        if oid != _ALTERNATIVE_NAMES_OID:
            continue
        for tag, name in _split_der(_unwrap(value)):
            if tag == _DNS_NAME_TAG:
                yield name.decode(errors="replace")
            elif tag == _IP_ADDRESS_TAG:
                yield str(ip_address(name))
