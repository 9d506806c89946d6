"""Where every identity of the lab comes from: one seed kept under the reports folder.

Keys, certificates, ids and UIDs are derived from it, so the runs of one rehearsal meet one cluster
and nothing else has to be stored (contract: design, section 4).
"""

from __future__ import annotations

import hashlib
import json
import secrets
import tempfile
import uuid
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from pathlib import Path

_NAME_SUFFIX_ALPHABET = "bcdfghjklmnpqrstvwxz2456789"


@dataclass(frozen=True, slots=True)
class Seed:
    """32 random bytes and when they were drawn."""

    value: bytes  # the secret everything is derived from
    created_at: (
        datetime  # when the lab cluster came to be; certificates and creation times count from it
    )

    def derive_bytes(self, *names: str, size: int = 32) -> bytes:
        """`size` bytes that belong to these names alone."""
        return hashlib.shake_256(self.value + "\0".join(names).encode()).digest(size)

    def derive_hex(self, *names: str, digits: int) -> str:
        """Lower-case hexadecimal digits."""
        return self.derive_bytes(*names, size=(digits + 1) // 2).hex()[:digits]

    def derive_integer(self, *names: str) -> int:
        """An unsigned 64-bit number beyond 2**53, as etcd's ids are."""
        return int.from_bytes(self.derive_bytes(*names, size=8), "big") | 1 << 62

    def derive_uuid(self, *names: str) -> str:
        """A version-4 UUID as text."""
        return str(uuid.UUID(bytes=self.derive_bytes(*names, size=16), version=4))

    def derive_name_suffix(self, *names: str, digits: int) -> str:
        """Letters as the API server generates them: without vowels and look-alikes."""
        return "".join(
            _NAME_SUFFIX_ALPHABET[byte % len(_NAME_SUFFIX_ALPHABET)]
            for byte in self.derive_bytes("suffix", *names, size=digits)
        )

    @classmethod
    def load_or_create(cls, folder: Path) -> Seed:
        """The folder's seed, drawn now if it has none. Labs that start together agree on one."""
        path = folder / "seed.json"
        if not path.exists():
            born = datetime.now(UTC).isoformat(timespec="seconds")
            with tempfile.NamedTemporaryFile("w", dir=folder) as draft, suppress(FileExistsError):
                draft.write(json.dumps({"seed": secrets.token_hex(32), "born": born}) + "\n")
                draft.flush()
                # A hard link appears whole or not at all, and never replaces another lab's seed.
                path.hardlink_to(draft.name)
        try:
            stored = json.loads(path.read_text(encoding="utf-8"))
            return cls(bytes.fromhex(stored["seed"]), datetime.fromisoformat(stored["born"]))
        except (KeyError, TypeError, ValueError):
            raise ValueError(f"{path} is not a seed of the lab; move it aside") from None
