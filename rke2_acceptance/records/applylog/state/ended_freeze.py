"""Updates the record of a failed restore drill once its FREEZE has ended."""

from dataclasses import replace
from typing import Final

from rke2_acceptance.common.messages.times import format_minute
from rke2_acceptance.records.applylog.record import (
    GateRecord,
    LogLine,
    dict_or_empty,
    list_or_empty,
)

_ENDED_FACT: Final = "FREEZE ended"


def end_freeze(record: GateRecord, line: LogLine) -> GateRecord:
    """Return the record with its verdict and its reason, but without the order to touch nothing.

    The verdict stays, so that the drill keeps blocking later phases and cannot be attested.
    """
    ended_at = format_minute(line.time)
    summary = f"the restore test did not pass; the servers had recovered by {ended_at}"
    findings = map(dict_or_empty, list_or_empty(record.found.get("findings"))[:1])
    reasons = [finding.get("seen", "") for finding in findings]
    return replace(
        record,
        summary=summary,
        stop=None,
        found={"findings": [{"seen": summary, "rows": reasons}]},
        facts={**record.facts, _ENDED_FACT: ended_at},
    )


def has_freeze_ended(record: GateRecord) -> bool:
    """Return whether the record's drill had left the servers FROZEN, and they have recovered."""
    return _ENDED_FACT in record.facts
