"""Stores evidence: the results of requests, redacted and limited in size, and a drill's samples."""

import hashlib
import json
import os
import re
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from rke2_acceptance.cluster.queries.requests import (
    KUBERNETES,
    ApiGet,
    CommandResult,
    ConnectionRejected,
    ExecResult,
    HostCommand,
    HttpResponse,
    KubeChange,
    KubeGet,
    NoResponse,
    TcpConnected,
    TcpProbe,
    WithheldOutput,
    format_kube_request,
)
from rke2_acceptance.records.applylog.canonical_json import format_timestamp
from rke2_acceptance.records.applylog.errors import LedgerError
from rke2_acceptance.records.applylog.escaping import escape_invisible
from rke2_acceptance.records.applylog.private_directory import PrivateDirectory, write_all
from rke2_acceptance.records.applylog.redaction.redact import REDACTOR, TRUNCATION_MARGIN, Redactor
from rke2_acceptance.records.applylog.redaction.rules import SECRET_KIND_LINE, get_secret_kind_line
lazy from rke2_acceptance.cluster.queries.requests import Request, Result
lazy from rke2_acceptance.records.applylog.canonical_json import JSON

GATE_LIMIT_FACTOR: Final = 4
"""All streams of one gate together may be this many times as large as a single stream."""

MAX_FILE_BYTES: Final = 512 * 1024
"""Roughly how much of a stream is kept in its file in `evidence/`.

All files of one gate keep `GATE_LIMIT_FACTOR` times that. Redaction takes seconds per megabyte, so
the rest is dropped beforehand.
"""

_MIN_STREAM_BYTES: Final = 1024
_GET_SECRETS_COMMAND: Final = re.compile(r"\bget\s.{0,80}\bsecrets?\b")


def build_evidence(
    results: Sequence[Result],
    max_stream_bytes: int,
    *,
    folder: Path | None = None,
    redactor: Redactor = REDACTOR,
    max_redacted_length: int | None = None,
) -> list[dict[str, JSON]]:
    """Return the results of one gate as evidence entries for the log, in the order given.

    A command is `{host, command, rc, stdout, stderr, seconds, at}`, and an HTTP request is `{host,
    request, status, body, seconds, at}`. Without a response, `rc` or `status` is null and the
    reason is under `unanswered`, or under `refused` for a refused connection. Truncated streams are
    listed in `cut` as `{stream, bytes, sha256, file}`, where `bytes` and `sha256` describe the
    redacted stream and `file` is null if it was not saved. If the stream is also too long for a
    file, they describe its beginning and `original_bytes` is its real size.

    Args:
        results: The results on which the gate's verdict is based.
        max_stream_bytes: The bytes kept of one stream. The whole gate keeps `GATE_LIMIT_FACTOR`
            times as much.
        folder: The log's directory. Longer streams are saved in its `evidence/` subdirectory.
            Without it, they are only truncated.
        redactor: Removes the secrets.
        max_redacted_length: The characters of one stream that are redacted, by default
            `MAX_FILE_BYTES`.
    """
    max_redacted_length = max_redacted_length or MAX_FILE_BYTES
    evidence = _EvidenceBuilder(
        max_stream_bytes,
        max_stream_bytes * GATE_LIMIT_FACTOR,
        folder,
        redactor,
        max_redacted_length,
        max_redacted_length * GATE_LIMIT_FACTOR,
    )
    return list(map(evidence.build_entry, results))


@dataclass
class _EvidenceBuilder:
    """Builds the evidence entries of one gate, and tracks how much of its size budget remains."""

    _max_stream_bytes: int
    _remaining_bytes: int
    _folder: Path | None
    _redactor: Redactor
    _max_redacted_length: int
    _remaining_redaction_length: int

    def build_entry(self, result: Result) -> dict[str, JSON]:
        """Return a redacted log entry that describes one request and its result."""
        request, streams = result.request, {}
        host, kind, request_text = _describe_request(request)
        entry: dict[str, JSON] = {
            "host": host,
            kind: escape_invisible(self._redactor.redact_text(request_text)),
        }
        entry |= {"seconds": round(result.seconds, 3), "at": format_timestamp(result.at)}
        if isinstance(result, CommandResult | ExecResult):
            entry["rc"], streams = result.rc, {"stdout": result.stdout, "stderr": result.stderr}
            entry |= {"unread": result.cut} if result.cut else {}
        elif isinstance(result, HttpResponse):
            entry["status"], streams = result.status, {"body": result.body}
        elif isinstance(result, TcpConnected):
            entry["opened"] = True
        else:
            reason = escape_invisible(self._redactor.redact_text(result.reason))
            entry["refused" if isinstance(result, ConnectionRejected) else "unanswered"] = reason
            entry |= _build_empty_result(request)
            if isinstance(result, NoResponse) and result.stdout:
                streams = {"stdout": result.stdout}
        truncations: list[dict[str, JSON]] = []
        entry |= {
            name: self._format_stream(name, raw, request, truncations)
            for name, raw in streams.items()
        }
        return entry | {"cut": truncations} if truncations else entry

    def _format_stream(
        self, name: str, raw: bytes, request: Request, truncations: list[dict[str, JSON]]
    ) -> str:
        """Return a stream as redacted text.

        If it is too long, truncate it and add to `truncations`.
        """
        if isinstance(request, HostCommand | KubeGet | KubeChange) and request.secret:
            size = raw.size if isinstance(raw, WithheldOutput) else len(raw)
            return f"[not kept: key material, {size:,} bytes]" if size else ""
        max_bytes = max(_MIN_STREAM_BYTES, min(self._max_stream_bytes, self._remaining_bytes))
        text, complete = self._redact(
            raw,
            request,
            max(max_bytes, min(self._max_redacted_length, self._remaining_redaction_length)),
        )
        self._remaining_redaction_length -= min(len(raw), self._max_redacted_length)
        encoded = text.encode("utf-8")
        self._remaining_bytes -= min(len(encoded), max_bytes)
        if complete and len(encoded) <= max_bytes:
            return text
        digest = hashlib.sha256(encoded).hexdigest()
        file, note = self._save_to_file(encoded, digest)
        truncations.append({"stream": name, "bytes": len(encoded), "sha256": digest, "file": file})
        prefix = encoded[:max_bytes].decode("utf-8", "ignore")
        omitted = len(encoded) - len(prefix.encode("utf-8"))
        if not complete:
            truncations[-1]["original_bytes"] = len(raw)
            note += f"; this is only the beginning of {len(raw):,} bytes"
        return f"{prefix}\n… {omitted:,} bytes more; SHA-256 {digest}; {note}"

    def _redact(self, raw: bytes, request: Request, length: int) -> tuple[str, bool]:
        """Return the stream's beginning as redacted text, and whether that is the whole stream."""
        # Output of `get secret` is a Secret even if its `kind` was cut off.
        requested = isinstance(request, HostCommand) and _GET_SECRETS_COMMAND.search(
            request.command
        )
        # Decoding can make binary data four times as long, so only the beginning is decoded.
        end = 4 * (length + TRUNCATION_MARGIN + 1)
        kind = SECRET_KIND_LINE if requested else ""
        if len(raw) > end:
            kind = kind or get_secret_kind_line(raw.decode("latin-1"))
        text = kind + raw[:end].decode("utf-8", "backslashreplace")
        text, complete = self._redactor.redact_prefix(text, length)
        return escape_invisible(text.removeprefix(kind)), complete

    def _save_to_file(self, content: bytes, digest: str) -> tuple[str | None, str]:
        """Save a stream, and return its relative path (None on failure) and a note."""
        if self._folder is None:
            return None, "not kept"
        directory = PrivateDirectory(self._folder / "evidence")
        name = f"{digest}.txt"
        try:
            directory.prepare(scan=False)
            if directory.read(name) != content:
                directory.replace(name, content)
        except (LedgerError, OSError) as error:
            return None, f"could not be kept: {getattr(error, 'strerror', None) or error}"
        return f"evidence/{name}", f"kept in evidence/{name}"


def _describe_request(request: Request) -> tuple[str, str, str]:
    """Return a request's host, its key in the entry (`command` or `request`) and its text."""
    if isinstance(request, HostCommand):
        return request.host, "command", request.command
    if isinstance(request, TcpProbe):
        return request.address, "request", f"TCP {request.port}"
    if isinstance(request, ApiGet):
        return request.address, "request", f"GET {request.path}"
    return KUBERNETES, "request", format_kube_request(request)


def _build_empty_result(request: Request) -> dict[str, JSON]:
    """Return the result fields of an entry whose request got no response."""
    if isinstance(request, ApiGet | KubeGet | KubeChange):
        return {"status": None, "body": ""}
    if isinstance(request, TcpProbe):
        return {"opened": False}
    return {"rc": None, "stdout": "", "stderr": ""}


class SampleFile:
    """A file with one sample per line. `name` is its path relative to the log's directory."""

    def __init__(self, folder: Path, run: str, gate: str, node: str | None = None) -> None:
        # The id of a custom check contains its path.
        stem = re.sub(r"[^\w.-]+", "-", "-".join(filter(None, (run, gate, node))))
        self._folder, self._file = PrivateDirectory(folder / "samples"), f"{stem}.jsonl"
        self.name, self._digest = f"samples/{self._file}", hashlib.sha256()

    def prepare(self) -> None:
        """Create the samples directory, or raise `LedgerError` if it cannot be made private."""
        self._folder.prepare()

    def write(self, sample: dict[str, Any]) -> None:
        """Redact and append one sample, or raise `OSError`."""
        line = json.dumps(REDACTOR.redact_fields(sample), sort_keys=True).encode() + b"\n"
        with self._folder.open_file(self._file, os.O_WRONLY | os.O_APPEND | os.O_CREAT) as handle:
            write_all(handle, line)
        self._digest.update(line)

    @property
    def sha256(self) -> str:
        """Return the SHA-256 of everything written so far."""
        return self._digest.hexdigest()
