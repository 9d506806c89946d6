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

_LETTERS = "bcdfghjklmnpqrstvwxz2456789"


@dataclass(frozen=True, slots=True)
class Seed:
    """32 random bytes and when they were drawn."""

    value: bytes  # the secret everything is derived from
    born: datetime  # when the lab cluster came to be; certificates and creation times count from it

    def bytes(self, *names: str, size: int = 32) -> bytes:
        """`size` bytes that belong to these names alone."""
        return hashlib.shake_256(self.value + "\0".join(names).encode()).digest(size)

    def hex(self, *names: str, digits: int) -> str:
        """Lower-case hexadecimal digits."""
        return self.bytes(*names, size=(digits + 1) // 2).hex()[:digits]

    def integer(self, *names: str) -> int:
        """An unsigned 64-bit number beyond 2**53, as etcd's ids are."""
        return int.from_bytes(self.bytes(*names, size=8), "big") | 1 << 62

    def uuid(self, *names: str) -> str:
        """A version-4 UUID as text."""
        return str(uuid.UUID(bytes=self.bytes(*names, size=16), version=4))

    def suffix(self, *names: str, digits: int) -> str:
        """Letters as the API server generates them: without vowels and look-alikes."""
        return "".join(
            _LETTERS[byte % len(_LETTERS)] for byte in self.bytes("suffix", *names, size=digits)
        )

    @classmethod
    def kept_in(cls, folder: Path) -> Seed:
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
