"""Makes text safe for a terminal or a report: no secrets, no control characters, bounded size."""

import re
import threading
from typing import Final, TextIO

from rke2_acceptance.records.applylog.escaping import (
    escape_invisible,
    escape_invisible_and_newlines,
)
from rke2_acceptance.records.applylog.redaction.redact import REDACTOR

_MAX_TEXT_LENGTH: Final = 256 * 1024
# pytest colours its output and rewrites its progress line. Code 8 would make text invisible.
_PYTEST_MARKUP: Final = re.compile(r"(\x1b\[(?:(?:0?[01457]|[349]\d|10\d);?){1,4}m|\r\n|\A\r)")


def sanitize_output(text: str) -> str:
    """Return the text redacted, with control characters spelled out, and cut if it is very long."""
    redacted, complete = REDACTOR.redact_prefix(text, _MAX_TEXT_LENGTH)
    rest = "" if complete else f"\n… the rest of {len(text):,} characters is left out\n"
    return escape_invisible(redacted) + rest


def sanitize_output_line(text: str) -> str:
    """Return the text as `sanitize_output` does, with its line breaks spelled out too."""
    return escape_invisible_and_newlines(sanitize_output(text))


class RedactedStream:
    """Redacts what is written to a stream, a line at a time, until `restore` is called.

    The stream object is patched in place, because pytest and logging already hold references to it.
    """

    def __init__(self, stream: TextIO) -> None:
        self._stream, self._write, self._flush = stream, stream.write, stream.flush
        self._unfinished_line: list[str] = []
        self._lock = threading.RLock()
        vars(stream).update(write=self.write, flush=self.flush)

    def write(self, text: str) -> int:
        """Write the complete lines. `print` sends a name and its value in separate calls."""
        lines, newline, rest = text.rpartition("\n")
        with self._lock:
            if newline:
                self._emit(lines + newline)
            self._unfinished_line.append(rest)
        return len(text)

    def flush(self) -> None:
        """Write the unfinished line too."""
        with self._lock:
            self._emit("")
        self._flush()

    def restore(self) -> None:
        """Stop redacting."""
        for name in ("write", "flush"):
            vars(self._stream).pop(name, None)
        self._emit("")

    def _emit(self, end: str) -> None:
        """Redact and write the buffered text, followed by `end`."""
        text, self._unfinished_line = "".join(self._unfinished_line) + end, []
        if not text:
            return
        # Syntax highlighting puts markup between a name and its value.
        plain = _PYTEST_MARKUP.sub(lambda markup: "\n" if markup[0] == "\r\n" else "", text)
        cleaned = sanitize_output(plain)
        self._write(text if cleaned == plain else cleaned)
