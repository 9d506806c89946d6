"""Prepares evidence for the HTML pages: decisive results are expanded, the rest is collapsed."""

import html
import re
from collections.abc import Iterable, Iterator, Mapping
from typing import TYPE_CHECKING, Final

from rke2_acceptance.common.findings.verdicts import Verdict
from rke2_acceptance.procedures.gates import find_gate
from rke2_acceptance.records.applylog.describe import (
    STREAM_NAMES,
    format_evidence_lines,
    format_result_status,
)
from rke2_acceptance.records.applylog.escaping import escape_invisible
from rke2_acceptance.records.applylog.explanations import CAUSES, EXPLANATIONS
from rke2_acceptance.records.applylog.findings import get_record_findings
from rke2_acceptance.records.report.cards import FAILING_VERDICTS
from rke2_acceptance.records.report.findings import as_list
from rke2_acceptance.records.report.run_summary import get_nested

if TYPE_CHECKING:
    from rke2_acceptance.records.applylog.canonical_json import JSON
    from rke2_acceptance.records.applylog.record import GateRecord

    Entry = Mapping[str, JSON]

_EVIDENCE_FILE = re.compile(r"evidence/[0-9a-f]{64}\.txt")
_CITATION = re.compile(r"`([^`…]{4,200})|(\d+\.\d+\.\d+\.\d+)|\b(failed|inactive|NotReady)\b")
_SEPARATOR = re.compile(r"[,\s]\s*")
MAX_RECORDS_WITH_MARKUP: Final = 250
"""On a page with more verdicts than this, results that are not decisive are plain text."""
_MAX_EXPANDED_ENTRIES: Final = 3
_CONTEXT_LENGTH: Final = 160


def partition_evidence(record: GateRecord) -> tuple[list[Entry], list[Entry], list[Entry]]:
    """Split a record's evidence into decisive results, other final results and earlier attempts.

    A result is decisive if a finding quotes it, or otherwise if it failed.
    """
    latest = {
        str([entry.get(name) for name in ("host", "command", "request")]): entry
        for entry in record.evidence
    }
    decisive: list[Entry] = []
    # A drill is explained by its timeline, and many of its requests are meant to fail.
    if record.measured_verdict in FAILING_VERDICTS and not getattr(
        find_gate(record.gate), "drill", False
    ):
        citations, hosts = (
            list_citations(record),
            {host for finding in get_record_findings(record) for host in finding.nodes},
        )
        failed = list(filter(is_failed_entry, latest.values()))
        if EXPLANATIONS in record.facts:
            # The examination's requests follow the gate's own, and many of them are meant to fail.
            failed = failed[:1] if record.measured_verdict is Verdict.UNKNOWN else []
        # A host that gives the same error to several requests has it shown once.
        cited = {
            (str(entry.get("host")), line): entry
            for entry in latest.values()
            if (line := find_cited_line(entry, citations))
        }
        decisive = list(cited.values()) or failed
        decisive = [entry for entry in decisive if str(entry.get("host")) in hosts] or decisive
        # An unreachable host is shown once, however many requests were sent to it.
        by_host = {
            str(entry.get("host") if entry.get("unanswered") else id(entry)): entry
            for entry in decisive
        }
        decisive = list(by_host.values())
        if CAUSES in record.facts:
            # The later requests searched for the cause, and may contain the same words by chance.
            decisive = decisive[:_MAX_EXPANDED_ENTRIES]
        else:
            decisive = decisive[-_MAX_EXPANDED_ENTRIES:]
    decisive_ids, latest_ids = set(map(id, decisive)), set(map(id, latest.values()))
    others = [entry for entry in latest.values() if id(entry) not in decisive_ids]
    return decisive, others, [entry for entry in record.evidence if id(entry) not in latest_ids]


def list_citations(record: GateRecord) -> list[str]:
    """Return the quotations, addresses and states that the record's first finding mentions."""
    cited = " ".join(
        text
        for finding in get_record_findings(record)[:1]
        if not finding.cause or record.measured_verdict is Verdict.FAIL
        for text in (finding.observed, *finding.details)
    )
    return list(dict.fromkeys(map("".join, _CITATION.findall(re.sub("(`[^`]*)`", r"\1…", cited)))))[
        :10
    ]


def find_cited_line(entry: Entry, citations: Iterable[str]) -> tuple[str, str, str] | None:
    """Return the line of a result that contains a citation, split as (before, citation, after)."""
    for citation in citations:
        for name in STREAM_NAMES:
            before, matched, after = str(entry.get(name) or "").partition(citation)
            is_in_name = before.endswith("_") or after.startswith("_")
            if matched and not (after[:1].isdigit() or is_in_name):
                start = _keep_last_words(before.rpartition("\n")[2])
                return start, matched, _keep_first_words(after.partition("\n")[0])
    return None


def _keep_first_words(text: str) -> str:
    """Return the beginning of a long line, up to the end of a word or of a field of JSON."""
    if len(text) <= _CONTEXT_LENGTH:
        return text
    return f"{_drop_partial_word(text[:_CONTEXT_LENGTH])} …"


def _keep_last_words(text: str) -> str:
    """Return the end of a long line, from the beginning of a word or of a field of JSON."""
    if len(text) <= _CONTEXT_LENGTH:
        return text
    end = text[-_CONTEXT_LENGTH:]
    separator = _SEPARATOR.search(end)
    return f"… {end[separator.end() :] if separator else end}"


def _drop_partial_word(text: str) -> str:
    """Return a text that was cut, without what follows its last separator, if that is near."""
    offset = max(0, len(text) - _CONTEXT_LENGTH)
    ends = [match.end() for match in _SEPARATOR.finditer(text, offset)]
    return text[: ends[-1]].rstrip() if ends else text


def is_failed_entry(entry: Entry) -> bool:
    """Return whether the evidence entry is anything other than a plain success."""
    return format_result_status(entry) not in {
        "rc 0",
        "rc None",
        "connected",
        "HTTP 200",
        "HTTP 201",
    }


def list_streams(entry: Entry, max_length: int) -> Iterator[tuple[str, str, str | None]]:
    """Yield the name and text of each stream, and the file with its full text if there is one.

    The text is truncated to `max_length` characters, counted after escaping for HTML.
    """
    for name in STREAM_NAMES:
        if (text := entry.get(name)) and isinstance(text, str):
            files = (
                str(get_nested(truncation, "file"))
                for truncation in as_list(entry.get("cut"))
                if get_nested(truncation, "stream") == name
            )
            if len(escaped := escape_html(text)) > max_length:
                start = html.unescape(re.sub(r"&\w*$", "", escaped[:max_length]))
                start = _drop_partial_word(start)
                omitted = len(escape_invisible(text)) - len(start)
                text = f"{start}\n… {omitted:,} characters more in the apply log"
            yield name, text, next(filter(_EVIDENCE_FILE.fullmatch, files), None)


def format_entries(entries: Iterable[Entry], max_length: int) -> str:
    """Return evidence entries as `show` prints them, with each stream cut to `max_length`."""
    capped = (
        {**entry, **{name: text for name, text, _ in list_streams(entry, max_length)}}
        for entry in entries
    )
    return "\n".join(line for entry in capped for line in format_evidence_lines(entry))


def escape_html(value: str) -> str:
    """Return untrusted text escaped for HTML, with invisible characters spelled out."""
    return html.escape(escape_invisible(value)).replace("&#x27;", "&apos;")


def compute_stream_limit(records: Iterable[GateRecord], budget: int) -> int:
    """Return the largest length limit per stream that keeps all streams within a budget.

    Args:
        records: The records whose evidence a page shows.
        budget: The total number of characters, counted after escaping.
    """
    lengths = sorted(
        len(escape_html(value))
        for record in records
        for entry in record.evidence
        for name in STREAM_NAMES
        if isinstance(value := entry.get(name), str)
    )
    remaining = budget
    for index, length in enumerate(lengths):
        share = remaining // (len(lengths) - index)
        if length > share:
            return share
        remaining -= length
    return budget
