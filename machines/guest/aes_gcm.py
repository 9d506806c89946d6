"""AES-256-GCM from OpenSSL's library. The machines have no Python package for cryptography."""

from __future__ import annotations

import ctypes
import ctypes.util
from typing import Final

_GET_TAG: Final = 0x10
_TAG_BYTES: Final = 16


def encrypt(key: bytes, nonce: bytes, plaintext: bytes) -> bytes:
    """Return the ciphertext followed by its tag, for a key of 32 bytes and a nonce of 12."""
    library = ctypes.CDLL(ctypes.util.find_library("crypto") or "libcrypto.so.3")
    library.EVP_CIPHER_CTX_new.restype = ctypes.c_void_p
    library.EVP_aes_256_gcm.restype = ctypes.c_void_p
    context = ctypes.c_void_p(library.EVP_CIPHER_CTX_new())
    cipher = ctypes.c_void_p(library.EVP_aes_256_gcm())
    ciphertext = ctypes.create_string_buffer(len(plaintext))
    tag = ctypes.create_string_buffer(_TAG_BYTES)
    written = ctypes.pointer(ctypes.c_int())
    has_succeeded = (
        library.EVP_EncryptInit_ex(context, cipher, None, key, nonce)
        and library.EVP_EncryptUpdate(context, ciphertext, written, plaintext, len(plaintext))
        and library.EVP_EncryptFinal_ex(context, tag, written)
        and library.EVP_CIPHER_CTX_ctrl(context, _GET_TAG, _TAG_BYTES, tag)
    )
    library.EVP_CIPHER_CTX_free(context)
    if not has_succeeded:
        raise RuntimeError("OpenSSL could not encrypt with AES-GCM")
    return ciphertext.raw + tag.raw
