"""A parser for log lines in the formats of RKE2, etcd, Kubernetes and the Go runtime."""

import json
import re
from dataclasses import dataclass
from enum import StrEnum

_LOGRUS_PATTERN = re.compile(
    r"(?:time=(?:\"[^\"]*\"|\S+) )?level=(?P<level>[a-z]+) "
    r"msg=(?P<message>\"(?:[^\"\\]|\\.)*\"|\S*)(?P<detail>.*)",
    re.DOTALL,
)
_LOGRUS_TERMINAL_PATTERN = re.compile(
    r"(?P<level>[A-Z]{4})\[\d[\dTZ:.+-]*\] ?(?P<message>.*)", re.DOTALL
)
_KLOG_PATTERN = re.compile(
    r"(?P<level>[IWEF])\d{4} \d{2}:\d{2}:\d{2}\.\d+\s+\d+ [^\]]{1,200}\] (?P<message>.*)", re.DOTALL
)
_GO_CRASH_PATTERN = re.compile(r"panic: |fatal error: |unexpected fault address |\[signal SIG")
_ANSI_ESCAPE_PATTERN = re.compile(r"\x1b\[[0-9;?]*[A-Za-z]")


class LogLevel(StrEnum):
    """The severity of a log line."""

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
    """A parsed log line.

    Attributes:
        level: The severity, or None if the line has none. If the line quotes another log line, this
            is the level of the outer line.
        message: The message without quoting.
        detail: The other fields of the line, except for the source code location.
    """

    level: LogLevel | None
    message: str
    detail: str = ""

    @property
    def is_error(self) -> bool:
        """Return whether the level of the line is error, fatal or panic."""
        return self.level in _ERROR_LEVELS

    @property
    def text(self) -> str:
        """Return the message followed by the detail."""
        return f"{self.message} {self.detail}" if self.detail else self.message


def parse_log_line(text: str) -> LogLine:
    """Parse a line in logrus (file or terminal), zap JSON, klog or Go panic format.

    A line in any other format is returned without a level.
    """
    stripped = _ANSI_ESCAPE_PATTERN.sub("", text).strip("\r\n ")
    if stripped.startswith("{") and (line := _parse_zap_line(stripped)):
        return line
    if match := _LOGRUS_PATTERN.fullmatch(stripped):
        message = unquote_go_string(match["message"])
        return LogLine(_LEVELS_BY_NAME.get(match["level"]), message, match["detail"].strip())
    for pattern in (_LOGRUS_TERMINAL_PATTERN, _KLOG_PATTERN):
        if (match := pattern.fullmatch(stripped)) and match["level"] in _LEVELS_BY_NAME:
            return LogLine(_LEVELS_BY_NAME[match["level"]], match["message"].strip())
    if _GO_CRASH_PATTERN.match(stripped):
        return LogLine(LogLevel.PANIC, stripped)
    return LogLine(None, stripped)


def unquote_go_string(text: str) -> str:
    """Return the content of a Go string literal, or the unchanged text if it is not one."""
    if len(text) < 2 or not (text[0] == text[-1] == '"'):
        return text
    try:
        value = json.loads(text, strict=False)
    except ValueError:
        return re.sub(r"\\([\"\\])", r"\1", text[1:-1])
    return value if isinstance(value, str) else text


def _parse_zap_line(text: str) -> LogLine | None:
    """Parse a JSON line of the zap logger, or return None if the text is not one."""
    try:
        entry = json.loads(text)
    except ValueError, RecursionError:
        return None
    if not isinstance(entry, dict) or not isinstance(level := entry.get("level"), str):
        return None
    error = entry.get("error", "")
    return LogLine(
        _LEVELS_BY_NAME.get(level),
        str(entry.get("msg", "")),
        error if isinstance(error, str) else "",
    )
