"""The checkpoint: what reading the log up to some line has produced, so that it can be resumed.

It is only a cache. It is ignored unless its digest matches, the same code wrote it, and the log
still starts with exactly the bytes that were read. The digest has no key, so it detects damage
but not forgery. `verify` does not use the checkpoint.

If a long read is interrupted, the next run continues it.
"""

import hashlib
import io
import pickle
from contextlib import suppress
from enum import Enum
from pathlib import Path
from typing import Any, Final

from rke2_acceptance.common.workstation.installation import PACKAGE_DIR
from rke2_acceptance.records.applylog.chain import ChainVerifier
from rke2_acceptance.records.applylog.errors import LedgerError
from rke2_acceptance.records.applylog.private_directory import PrivateDirectory

CHECKPOINT_FILE: Final = "apply-log.checkpoint"
_MAX_BYTES: Final = 256 << 20
_PICKLE_PROTOCOL: Final = 5  # Earlier ones store a bytearray as a call, which is not allowed.
_SOURCE_PATTERNS: Final = (
    "records/applylog/**/*.py",
    "procedures/gates/*.py",
    "procedures/model/*.py",
    "procedures/rolls/*.py",
    "procedures/runbook/**/*.py",
    "cluster/queries/finding_codes.py",
    "cluster/queries/findings.py",
    "cluster/queries/milestones.py",
    "cluster/inventory/access.py",
    "cluster/inventory/health_checks.py",
    "common/findings/*.py",
    "common/messages/text.py",
)
_DATA_MODULES: Final = tuple(
    f"{PACKAGE_DIR.name}.{name}"
    for name in (
        "records.applylog.state.",
        "records.applylog.health.",
        "records.applylog.chain",
        "records.applylog.record",
        "cluster.queries.findings",
        "common.findings.repairs",
        "common.findings.verdicts",
    )
)
_DATA_CLASSES: Final = {
    ("collections", "deque"),
    *(("datetime", name) for name in ("datetime", "timedelta", "timezone")),
    *((f"{PACKAGE_DIR.name}.procedures.rolls.events", name) for name in ("EventType", "RollEvent")),
}


class _DataPickler(pickle.Pickler):
    """Stores enum members by value. Some Python versions use `getattr`, which is not allowed."""

    def reducer_override(self, obj: object) -> Any:
        """Return how to rebuild an enum member, and leave every other object to pickle."""
        return (type(obj), (obj.value,)) if isinstance(obj, Enum) else NotImplemented


class _DataUnpickler(pickle.Unpickler):
    """Builds the log's own data classes only, so that a checkpoint cannot name code to run."""

    def find_class(self, module: str, name: str) -> Any:
        """Return an allowed data class, and refuse to unpickle any other class."""
        if (module, name) in _DATA_CLASSES:
            return super().find_class(module, name)
        if module.startswith(_DATA_MODULES) and name.isidentifier() and module != __name__:
            candidate = super().find_class(module, name)
            if isinstance(candidate, type) and candidate.__module__ == module:
                return candidate
        raise pickle.UnpicklingError(f"{module}.{name} does not belong in a checkpoint")


def save_checkpoint(folder: Path, chain: ChainVerifier, state: object) -> None:
    """Store the state that was reached at the end of the chain. A failure only costs time."""
    with suppress(OSError, LedgerError):
        buffer = io.BytesIO()
        _DataPickler(buffer, _PICKLE_PROTOCOL).dump((chain, state))
        payload = buffer.getvalue()
        PrivateDirectory(folder).replace(CHECKPOINT_FILE, _compute_digest(payload) + payload)


def load_checkpoint(folder: Path) -> tuple[ChainVerifier, Any] | None:
    """Return the chain and the state of a checkpoint that is valid for this log, or else None."""
    # Unpickling can raise almost anything, and the remedy is always to read the whole log.
    with suppress(Exception), PrivateDirectory(folder).open_reader(CHECKPOINT_FILE) as file:
        digest, payload = file.read(hashlib.sha256().digest_size), file.read(_MAX_BYTES)
        if digest == _compute_digest(payload):
            chain, state = _DataUnpickler(io.BytesIO(payload)).load()
            if chain.resume(folder):
                return chain, state
    return None


def _compute_digest(payload: bytes) -> bytes:
    """Return a SHA-256 digest of the payload combined with the hash of the source code."""
    digest = hashlib.sha256(_SOURCES_HASH)
    digest.update(payload)
    return digest.digest()


def _hash_sources() -> bytes:
    """Return a hash of the code that interprets the log. Other code may read it differently."""
    paths = sorted(path for pattern in _SOURCE_PATTERNS for path in PACKAGE_DIR.glob(pattern))
    return hashlib.sha256(b"".join(path.read_bytes() for path in paths)).digest()


# This is read at import, because the checkout may be updated during a run.
_SOURCES_HASH: Final = _hash_sources()
