"""Recognizes and decodes Ceph's keys. No function returns any part of a key."""

import base64
import re
import struct
from typing import Final

AES256K_KEY_TYPE: Final = 2

# A key of the type aes or aes256k as Ceph prints it, and in base64, as a Secret's `data` has it.
_PLAIN_KEY = r"AQ[A-Za-z0-9+/]{36}==|Ag[A-D][A-Za-z0-9+/]{56}="
_ENCODED_KEY = (
    r"QVF[A-Za-z0-9+/]{51,52}=|QWd[B-E][A-Za-z0-9+/]{72}\s*[A-Za-z0-9+/]{2}[AEIMQUYcgkosw048]9"
)
# A key that has lost its end is recognized by the type and the length in its header.
_TRUNCATED_KEY = r"A[Qg][A-D][A-Za-z0-9+/]{10}[BRhxCSiy]AA[A-Za-z0-9+/]{16}"
CEPH_KEY: Final = re.compile(rf"(?<![A-Za-z0-9+/])(?:{_PLAIN_KEY}|{_ENCODED_KEY}|{_TRUNCATED_KEY})")
# A blank repeats one character, which in base64 becomes a repeated group of four.
_BLANK = re.compile(r"(.)\1{11}|(.{4})\2{3}|(?i:redacted)")

# Ceph accepts both alphabets, skips newlines between groups, and ignores what follows the padding.
_BASE64 = re.compile(r"(?>[\w+/-]{4}|\n)*+(?:[\w+/-]{2}==|[\w+/-]{3}=|\Z)", re.ASCII)
_HEADER = struct.Struct("<H8xH")  # the type, the time of creation, and the secret's length
_MIN_SECRET_BYTES = 16


def is_blanked(value: str) -> bool:
    """Return whether so much of a key was overwritten that it is no key, as in `AQxxxx…==`."""
    return _BLANK.search(value) is not None


def find_key_offsets(text: str) -> list[int]:
    """Return the offset of everything that has the shape of a key, and is not blanked."""
    return [match.start() for match in CEPH_KEY.finditer(text) if not is_blanked(match[0])]


def decode_key_type(key: str) -> int | None:
    """Return the number of the key's type, or None if Ceph could not decode the key.

    Any type is accepted, because Ceph may gain more of them.
    """
    match = _BASE64.match(key)
    data = base64.urlsafe_b64decode(match[0]) if match else b""
    if len(data) < _HEADER.size:
        return None
    key_type, length = _HEADER.unpack_from(data)
    is_complete = _MIN_SECRET_BYTES <= length <= len(data) - _HEADER.size
    return int(key_type) if is_complete else None
