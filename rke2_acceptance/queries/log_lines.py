"""One line of a log, in whichever form RKE2, etcd, Kubernetes or Go wrote it (facts 16, 28)."""

from __future__ import annotations

import json
import re
from dataclasses import dataclass
from enum import StrEnum

_LOGRUS_PATTERN = re.compile(
    r"(?:time=(?:\"[^\"]*\"|\S+) )?level=(?P<level>[a-z]+) "
    r"msg=(?P<message>\"(?:[^\"\\]|\\.)*\"|\S*)(?P<detail>.*)",
    re.DOTALL,
)
_LOGRUS_TERMINAL_PATTERN = re.compile(r"(?P<level>[A-Z]{4})\[\d+\] ?(?P<message>.*)", re.DOTALL)
_KLOG_PATTERN = re.compile(
    r"(?P<level>[IWEF])\d{4} \d{2}:\d{2}:\d{2}\.\d+\s+\d+ [^\]]{1,200}\] (?P<message>.*)", re.DOTALL
)
_GO_CRASH_PATTERN = re.compile(r"panic: |fatal error: |unexpected fault address |\[signal SIG")
_ANSI_ESCAPE_PATTERN = re.compile(r"\x1b\[[0-9;?]*[A-Za-z]")


class LogLevel(StrEnum):
    """How bad the writer thought it was."""

    DEBUG = "debug"
    INFO = "info"
    WARNING = "warning"
    ERROR = "error"
    FATAL = "fatal"
    PANIC = "panic"


_LEVELS_BY_NAME = (
    {level.value: level for level in LogLevel}
    | {"trace": LogLevel.DEBUG, "warn": LogLevel.WARNING, "dpanic": LogLevel.PANIC}
    | {
        "TRAC": LogLevel.DEBUG,
        "DEBU": LogLevel.DEBUG,
        "INFO": LogLevel.INFO,
        "WARN": LogLevel.WARNING,
    }
    | {"ERRO": LogLevel.ERROR, "FATA": LogLevel.FATAL, "PANI": LogLevel.PANIC}
    | {"I": LogLevel.INFO, "W": LogLevel.WARNING, "E": LogLevel.ERROR, "F": LogLevel.FATAL}
)
_ERROR_LEVELS = frozenset({LogLevel.ERROR, LogLevel.FATAL, LogLevel.PANIC})


@dataclass(frozen=True, slots=True)
class LogLine:
    """What one line says.

    Attributes:
        level: the line's own level; None if the line has none. A line that quotes another one
            has its own level, not the quoted one's.
        message: as it was meant, unquoted.
        detail: the fields beside the message; where the line was written is not among them.
    """

    level: LogLevel | None
    message: str
    detail: str = ""

    @property
    def is_error(self) -> bool:
        """Whether the line itself reports an error."""
        return self.level in _ERROR_LEVELS

    @property
    def text(self) -> str:
        """Message and detail."""
        return f"{self.message} {self.detail}" if self.detail else self.message


def parse_log_line(text: str) -> LogLine:
    """Read one line: logrus (file or terminal), zap JSON, klog, a Go crash, or none of them."""
    plain = _ANSI_ESCAPE_PATTERN.sub("", text).strip("\r\n ")
    if plain.startswith("{") and (line := _parse_zap_line(plain)):
        return line
    if match := _LOGRUS_PATTERN.fullmatch(plain):
        message = unquote_go_string(match["message"])
        return LogLine(_LEVELS_BY_NAME.get(match["level"]), message, match["detail"].strip())
    for form in (_LOGRUS_TERMINAL_PATTERN, _KLOG_PATTERN):
        if (match := form.fullmatch(plain)) and match["level"] in _LEVELS_BY_NAME:
            return LogLine(_LEVELS_BY_NAME[match["level"]], match["message"].strip())
    if _GO_CRASH_PATTERN.match(plain):
        return LogLine(LogLevel.PANIC, plain)
    return LogLine(None, plain)


def unquote_go_string(text: str) -> str:
    """A Go string literal's content; any other text as it is."""
    if len(text) < 2 or not (text[0] == text[-1] == '"'):
        return text
    try:
        value = json.loads(text, strict=False)
    except ValueError:
        return re.sub(r"\\([\"\\])", r"\1", text[1:-1])
    return value if isinstance(value, str) else text


def _parse_zap_line(text: str) -> LogLine | None:
    try:
        row = json.loads(text)
    except (ValueError, RecursionError):
        return None
    if not isinstance(row, dict) or not isinstance(level := row.get("level"), str):
        return None
    error = row.get("error", "")
    return LogLine(
        _LEVELS_BY_NAME.get(level), str(row.get("msg", "")), error if isinstance(error, str) else ""
    )
