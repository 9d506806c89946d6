"""The seed, stored in the reports directory, from which all of the lab's identities derive.

Keys, certificates, IDs and UIDs are derived from it, so all runs of a rehearsal see the same
cluster and nothing else has to be stored.
"""

import hashlib
import json
import secrets
import tempfile
import uuid
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path

_NAME_SUFFIX_ALPHABET = "bcdfghjklmnpqrstvwxz2456789"


@dataclass(frozen=True, slots=True)
class Seed:
    """32 random bytes and the time at which they were generated."""

    value: bytes  # the secret everything is derived from
    # When the cluster was created. Certificates and creation times are relative to it.
    created_at: datetime

    @property
    def join_secret(self) -> str:
        """Return the password in the cluster's token."""
        return self.derive_hex("token", digits=32)

    def derive_bytes(self, *names: str, size: int = 32) -> bytes:
        """Return `size` bytes derived from the seed and these names."""
        return hashlib.shake_256(self.value + "\0".join(names).encode()).digest(size)

    def derive_hex(self, *names: str, digits: int) -> str:
        """Return lowercase hexadecimal digits derived from the seed and these names."""
        return self.derive_bytes(*names, size=(digits + 1) // 2).hex()[:digits]

    def derive_integer(self, *names: str) -> int:
        """Return a derived unsigned 64-bit integer above 2**53, like etcd's IDs."""
        return int.from_bytes(self.derive_bytes(*names, size=8), "big") | 1 << 62

    def derive_uuid(self, *names: str) -> str:
        """Return a version 4 UUID derived from the seed and these names."""
        return str(uuid.UUID(bytes=self.derive_bytes(*names, size=16), version=4))

    def derive_name_suffix(self, *names: str, digits: int) -> str:
        """Return a derived name suffix in the alphabet that the API server uses for them."""
        return "".join(
            _NAME_SUFFIX_ALPHABET[byte % len(_NAME_SUFFIX_ALPHABET)]
            for byte in self.derive_bytes("suffix", *names, size=digits)
        )

    @classmethod
    def load_or_create(cls, folder: Path) -> Seed:
        """Load the directory's seed, creating it if needed. Concurrent labs get the same seed."""
        path = folder / "seed.json"
        if not path.exists():
            created_at = datetime.now(UTC).isoformat(timespec="seconds")
            with tempfile.NamedTemporaryFile("w", dir=folder) as draft, suppress(FileExistsError):
                draft.write(json.dumps({"seed": secrets.token_hex(32), "born": created_at}) + "\n")
                draft.flush()
                # Creating a hard link is atomic and never replaces another lab's seed.
                path.hardlink_to(draft.name)
        try:
            stored = json.loads(path.read_text(encoding="utf-8"))
            return cls(bytes.fromhex(stored["seed"]), datetime.fromisoformat(stored["born"]))
        except KeyError, TypeError, ValueError:
            raise ValueError(f"{path} is not a seed of the lab; move it aside") from None
