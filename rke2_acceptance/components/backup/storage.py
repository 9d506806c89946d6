"""Gives random access to a snapshot, without ever writing its plaintext to a disk."""

import os
import tempfile
from typing import BinaryIO, Final

from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes

from rke2_acceptance.components.backup.errors import UnverifiableError

_BLOCK_BYTES: Final = 16


class RegularFile:
    """An open file, which is read in place. Mapping it would count its size as used memory."""

    def __init__(self, file: BinaryIO) -> None:
        self._descriptor = file.fileno()
        self.size = os.fstat(self._descriptor).st_size

    def read_at(self, offset: int, length: int) -> bytes:
        """Return `length` bytes, or fewer at the end."""
        data = os.pread(self._descriptor, length, offset)
        if len(data) < length and offset + len(data) < self.size:
            fix = "Wait until nothing writes to it, and verify it again."
            raise UnverifiableError("the file shrank while it was read", fix=fix)
        return data


class EncryptedSpool:
    """A temporary file without a name, encrypted with a key that exists only in memory.

    Whatever ends the process, nothing readable remains. Counter mode allows reading at any offset.
    """

    def __init__(self) -> None:
        cipher = Cipher(algorithms.AES(os.urandom(16)), modes.CTR(bytes(_BLOCK_BYTES)))
        self._encryptor = cipher.encryptor()
        self._decryptor = cipher.decryptor()
        self.size = 0
        try:
            self._file = tempfile.TemporaryFile(buffering=0)  # noqa: SIM115
        except OSError as error:
            raise _build_write_error(error) from None

    def append(self, data: bytes) -> None:
        """Add data to the end."""
        unwritten = self._encryptor.update(data)
        try:
            while unwritten:
                unwritten = unwritten[self._file.write(unwritten) :]
        except OSError as error:
            raise _build_write_error(error) from None
        self.size += len(data)

    def read_at(self, offset: int, length: int) -> bytes:
        """Return `length` bytes, or fewer at the end."""
        block, skipped = divmod(offset, _BLOCK_BYTES)
        self._decryptor.reset_nonce(block.to_bytes(_BLOCK_BYTES))
        encrypted = os.pread(self._file.fileno(), skipped + length, offset - skipped)
        return self._decryptor.update(encrypted)[skipped:]

    def close(self) -> None:
        """Free the disk space."""
        self._file.close()


def _build_write_error(error: OSError) -> UnverifiableError:
    """Return the error for a temporary directory that is full or not writable."""
    return UnverifiableError(
        f"the encrypted temporary copy cannot be written: {error.strerror}",
        fix="Set TMPDIR to a directory that has room for the unpacked snapshot.",
    )
