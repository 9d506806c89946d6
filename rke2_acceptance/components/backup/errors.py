"""The errors with which reading a snapshot ends. Their messages never quote a stored value."""

from typing import Final

from rke2_acceptance.cluster.queries.findings import Finding, Fix, Level

USE_ANOTHER: Final = "Do not restore this snapshot. Verify another one, or take a new one."
TRY_A_RESTORE: Final = "Restore it on a spare, isolated machine to find out whether it works."


class SnapshotError(Exception):
    """The snapshot cannot be restored."""

    level = Level.FAIL
    default_fix = USE_ANOTHER

    def __init__(self, observed: str, *details: str, fix: str = "") -> None:
        super().__init__(observed, *details)
        hint = Fix(fix or self.default_fix)
        self.finding = Finding(observed, details=details, hint=hint, level=self.level)


class UnverifiableError(SnapshotError):
    """The snapshot may be good, but the suite cannot tell."""

    level = Level.UNKNOWN
    default_fix = TRY_A_RESTORE


class CorruptDatabaseError(SnapshotError):
    """The database inside a correctly copied snapshot is damaged."""

    def __init__(self, problem: str) -> None:
        super().__init__(
            "the database was already corrupt when the snapshot was taken",
            problem,
            fix="Do not restore it. Verify a snapshot of another server, and check the disk and "
            "the etcd member of the server that saved this one.",
        )
