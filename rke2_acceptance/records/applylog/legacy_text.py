"""Recovers codes and fields from the logs and rolls of releases that stored only text.

This is the only module that interprets the text of a logged message. The patterns quote earlier
releases, so they must not change when a message is reworded.
"""

import re
from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

from rke2_acceptance.cluster.inventory.access import ReasonCode
from rke2_acceptance.cluster.queries.finding_codes import FindingCode
from rke2_acceptance.common.findings.causes import Cause
from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.common.messages.times import parse_utc
from rke2_acceptance.records.applylog.canonical_json import JSON
from rke2_acceptance.records.applylog.record import (
    GateRecord,
    dict_or_empty,
    list_or_empty,
    parse_name_set,
)
from rke2_acceptance.records.applylog.restore import PROGRESS, list_rows

_OBSERVED_KEY: Final = "seen"
_HINT_KEY: Final = "look"
_ADVICE_KEYS: Final = frozenset({_HINT_KEY, "hint_label", "diagnose_lines", "effects"})
_MAX_ROWS: Final = 50


class _Rule(NamedTuple):
    """A pattern that identifies a code in one field of a logged finding."""

    code: str
    key: str
    pattern: str
    verdict: Verdict | None = None  # None matches any verdict.


_RULES: Final = (
    _Rule(FindingCode.SKIPPED, _OBSERVED_KEY, "^skipped without"),
    _Rule(FindingCode.NO_RESTORE, _OBSERVED_KEY, "^the log knows of no restore"),
    _Rule(FindingCode.SIGN_OFF_REQUIRED, _OBSERVED_KEY, "^Needs your word"),
    _Rule(FindingCode.ATTESTATION_REJECTED, _HINT_KEY, "--attest", Verdict.UNKNOWN),
    _Rule(FindingCode.PREREQUISITE, _OBSERVED_KEY, "^waits", Verdict.BLOCKED),
    _Rule(FindingCode.LOCKED, _HINT_KEY, "--release-lock|--clear-latch", Verdict.BLOCKED),
    _Rule(FindingCode.NOT_AUTHORIZED, _OBSERVED_KEY, "--authorize=NAME", Verdict.UNAUTHORIZED),
    _Rule(FindingCode.NOT_AUTHORIZED, _HINT_KEY, "--authorize=NAME", Verdict.UNAUTHORIZED),
    _Rule(FindingCode.CHANGE_NOTHING, _HINT_KEY, "^change nothing"),
)
_HAZARD_PATTERNS: Final = {
    Cause.ETCD_SPLIT: "separate etcd clusters",
    Cause.DUPLICATE_ADDRESS: (
        "nodes hold the VIP|a worker, has the VIP|replies to ARP|^podCIDR .* overlaps"
    ),
    Cause.EXPOSED_KEY: "tracked the join token|(token|config) has mode (?![0-7]+00$)",
}
_SPLIT_ETCD: Final = re.compile(r"(there are \d+|\d+ separate) etcd clusters")
_STEP_IN_STOP_CLAUSE: Final = re.compile(
    r"Restart RKE2 on the node\.|Reboot the node\.|Rotate the node's certificates again"
)


def parse_copy_location(text: str) -> tuple[str | None, str]:
    """Return the host and the path of a snapshot's copy, from the text of releases up to 0.7."""
    if text.startswith("s3://"):
        return None, text
    path, _, host = text.rpartition(" on ")
    return None if host == "the workstation" else host, path


def infer_reason_code(portion: str, reason: str) -> ReasonCode:
    """Return why a portion was left out, from the text of releases up to 0.7."""
    if reason.startswith("API only, and this "):
        return ReasonCode.NO_ACCESS
    if reason.startswith("not checked, because "):
        return ReasonCode.NOT_CHECKED
    is_path = re.match(r"(the|some) (pod network's )?(paths|tunnel|MTU)\b", portion)
    return ReasonCode.UNTESTED_PATHS if is_path else ReasonCode.OTHER


def list_hazards(record: GateRecord) -> list[str]:
    """Return the record's faults that nobody can accept. Releases up to 0.7 did not log them."""
    if "hazards" in record.found:
        return sorted(parse_name_set(record.found["hazards"]))
    texts = [str(entry.get(_OBSERVED_KEY)) for entry in list_finding_entries(record)]
    return [
        cause.value
        for cause, pattern in _HAZARD_PATTERNS.items()
        if any(re.search(pattern, text) for text in texts)
    ]


def shows_split_etcd(record: GateRecord) -> bool:
    """Return whether it found several etcd clusters. Health's rows have no field for that."""
    texts = (str(entry.get(_OBSERVED_KEY)) for entry in list_finding_entries(record))
    return Cause.ETCD_SPLIT in list_hazards(record) or any(map(_SPLIT_ETCD.match, texts))


def has_step_in_stop_clause(record: GateRecord) -> bool:
    """Return whether the clause says to start or restart something, as some did up to 0.10."""
    return bool(_STEP_IN_STOP_CLAUSE.match(record.stop or ""))


def has_interrupted_result(record: GateRecord) -> bool:
    """Return whether the run was ended during the gate. Releases up to 0.7 had no field for it."""
    if "interrupted" in record.found:
        return record.found["interrupted"] is not False
    return bool(re.search("interrupted by SIG|^the run ended before", record.summary))


def list_observations(found: Mapping[str, JSON]) -> list[object]:
    """Return the logged findings without their advice and without the time spent waiting."""
    # An acceptance must not end because a later release gives the same finding a code.
    ignored_keys = {*_ADVICE_KEYS, "code"}
    findings = (
        {key: value for key, value in dict_or_empty(entry).items() if key not in ignored_keys}
        for entry in list_or_empty(found.get("findings"))
    )
    return [*findings, *(found.get(key) or None for key in ("consequence", "unchecked", "hazards"))]


def has_omissions(found: Mapping[str, JSON]) -> bool:
    """Return whether two different failures could have been logged as these same findings."""
    if "abbreviated" in found:
        return found["abbreviated"] is not False
    entries = map(dict_or_empty, list_or_empty(found.get("findings")))
    is_cut = any(len(list_or_empty(entry.get("rows"))) >= _MAX_ROWS for entry in entries)
    text = str(list_observations(found))
    return is_cut or "more" in found or bool(re.search(r"…|\d more", text))


def infer_explained_nodes(first: str, last: str) -> tuple[str, str]:
    """Return an explanation's `failed_node` and `server`, from its labels in releases up to 0.8."""
    node = re.fullmatch(r"node (.+)", first)
    server = re.fullmatch(r"pod kube-system/(?:etcd|kube-apiserver)-(.+)", last)
    return node[1] if node else "", server[1] if server else ""


def infer_health_code(observed: str) -> str:
    """Return the code with which a roll of a release up to 0.7 began a health finding, or ""."""
    match = re.match(r"H\d+\.[\w-]+", observed)
    return match[0] if match else ""


def infer_progress(record: GateRecord) -> dict[str, object] | None:
    """Return the fields of a restore's `Progress` from the facts that release 0.4.0 wrote."""
    fields: dict[str, object] = {}
    match record.facts.get("attempt"):
        case {"id": attempt_id, "server": server, "sha256": digest}:
            fields["attempt"] = {"id": attempt_id, "server": server, "snapshot_sha256": digest}
        case str(attempt_id) if attempt_id:
            fields["attempt"] = {"id": attempt_id}
    # A `before` may be about another snapshot, or may run while a wiped server has a ready API.
    servers = list_or_empty(record.facts.get("servers"))
    if servers and not record.gate.startswith("restore.before."):
        fields["is_api_ready"] = any(str(text).endswith("/readyz ok") for text in servers)
    return fields or None


def infer_attempt_fields(
    records: Sequence[GateRecord], began_by: str | None, operator: str
) -> dict[str, object]:
    """Return what a `restore before` of release 0.4.0 has logged about its attempt only as text."""
    fields: dict[str, object] = {}
    if any(PROGRESS in record.facts for record in records):
        return fields
    # That release did not record who began a restore, but it noted a takeover.
    if not any("have begun this restore" in note for note in list_rows(records, "note")):
        fields["began_by"] = began_by or operator
    for record in records:
        if file := dict_or_empty(record.facts.get("snapshot")).get("file"):
            fields["snapshot_file"] = str(file)
    if match := re.search(r", taken (\S+ \S+Z)", "".join(list_rows(records, "file"))):
        fields["snapshot_taken_at"] = parse_utc(match[1])
    return fields


def get_finding_codes(record: GateRecord) -> list[str | None]:
    """Return the code of each of a record's findings, in order, with None where there is none.

    The list is never empty, because a record without findings has its summary as its only one.
    A stored code always wins. The text is consulted only for a finding that has no code.
    """
    return [_get_code(entry, record.verdict) for entry in list_finding_entries(record)]


def list_finding_entries(record: GateRecord) -> list[Mapping[str, JSON]]:
    """Return a record's findings as the log stores them, or its summary as a single finding."""
    stored = list_or_empty(record.found.get("findings"))
    entries: list[Mapping[str, JSON]] = [entry for entry in stored if isinstance(entry, dict)]
    observed, _, hint = record.summary.partition("; next: ")
    return entries or [{_OBSERVED_KEY: observed, _HINT_KEY: hint.replace("\n", " ")}]


def _get_code(entry: Mapping[str, JSON], verdict: Verdict) -> str | None:
    """Return the entry's stored code, or else the code that its old wording implies."""
    if stored_code := entry.get("code"):
        return str(stored_code)
    for rule in _RULES:
        if rule.verdict in {None, verdict} and re.search(rule.pattern, str(entry.get(rule.key))):
            return rule.code
    return None
