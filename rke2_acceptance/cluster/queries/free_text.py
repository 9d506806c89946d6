"""Keeps logs and free-text messages out of the evidence, and their secrets out of every quote.

A program can write anything into them, so only what a card quotes is stored. Their words that look
generated are noted when the reply arrives, and are hidden in whatever the run prints or stores.
"""

from __future__ import annotations

import json
import re
from contextlib import suppress
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from rke2_acceptance.cluster.queries.requests import (
    CommandResult,
    ExecResult,
    HostCommand,
    HttpResponse,
    KubeGet,
    WithheldOutput,
)
from rke2_acceptance.cluster.queries.results import WITHHELD_MARKER, withhold_user_fields
from rke2_acceptance.cluster.queries.secrets import without_traceback
from rke2_acceptance.common.messages.random_words import declare_names, note_random_words

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rke2_acceptance.cluster.queries.requests import Request, Result

_LOG_COMMAND: Final = re.compile(
    r"\b(?:journalctl|dmesg)(?![\w.-])|\bsystemctl (?:-\S+ )*status\b"
    r"|\b(?:kubectl|crictl|docker|podman|nerdctl)\b[^;|&\n]{0,400} logs\b"
    r"|\bkubectl\b(?![^;|&\n]{0,400}json)[^;|&\n]{0,400} (?:describe|events?)(?![\w./-])"
    r"|\b(?:z?cat|z?grep|head|tail|for \w+ in) [^;|&\n]{0,400}(?:\.(?:log|err)\b|/var/log/)"
)
_LOG_PATH: Final = re.compile(r"/api/v1/(?:namespaces/[^/]+/pods/[^/]+/log|nodes/.+/logs)\b")
_RELAYING_COMMAND: Final = re.compile(r"\b(?:cilium(?:-dbg|-health)?|helm) ")
"""Matches the programs whose reports repeat the errors and the log lines of pods."""
_MESSAGE_FIELD: Final = re.compile(
    # The journal prints a message with control characters as a list of bytes.
    rb'"(?:message|MESSAGE|note|msg|error)"\s*+:\s*+("(?>[^"\\]++|\\.)*+"|\[[\d,\s]++\])'
)
_YAML_MESSAGE: Final = re.compile(
    rb"(?m)^( *+)(- )?((?:message|note):) .*+(?>\n++\1(?(2)  ) .*+)*+"
)
_NAME_FIELD: Final = re.compile(rb'"(?:name|image)"\s*+:\s*+"([\w.:/@-]{10,300}+)"')
_CONTAINER_LOG_COMMAND: Final = re.compile(r"\b(?:crictl|docker|podman|nerdctl)\b")
"""Matches the programs that print a container's standard error on their own."""


def _is_log(request: Request) -> bool:
    """Return whether the request reads a journal, a log file, a pod's log, or events as text."""
    if isinstance(request, HostCommand):
        return bool(_LOG_COMMAND.search(request.command))
    return isinstance(request, KubeGet) and bool(_LOG_PATH.match(request.path))


@without_traceback
def note_free_text(result: Result) -> None:
    """Have the generated words of a reply's log lines, messages and errors hidden from now on."""
    if isinstance(result, HttpResponse) and result.status == 200 and not _is_log(result.request):
        # A message may repeat the name of an object or an image, which is no secret.
        declare_names(map(bytes.decode, set(_NAME_FIELD.findall(result.body))))
    for text in _list_free_texts(result):
        note_random_words(text)


def _list_free_texts(result: Result) -> Iterator[str]:
    """Yield the parts of a reply that a program has worded."""
    if isinstance(result, HttpResponse):
        output = result.body
        is_text = result.status >= 400 and not output.startswith(b"{")
    elif isinstance(result, CommandResult | ExecResult):
        output = result.stdout
        is_text = isinstance(result, CommandResult) and bool(
            _RELAYING_COMMAND.search(result.request.command)
        )
        yield result.stderr.decode(errors="replace")
    else:
        return
    # A journal's other fields are the ids of the machine and its boot, which are evidence.
    if is_text or (_is_log(result.request) and b'"__REALTIME_TIMESTAMP"' not in output):
        yield output.decode(errors="replace")
    for field in set(_MESSAGE_FIELD.findall(output)):
        with suppress(ValueError):
            value = json.loads(field.decode(errors="replace"))
            yield value if isinstance(value, str) else bytes(value).decode(errors="replace")


def withhold_free_text(result: Result) -> Result:
    """Return the result without a log, and without the messages and user data of its objects."""
    if isinstance(result, HttpResponse):
        is_log = result.status == 200 and _is_log(result.request)
        return replace(result, body=_withhold(result.body, is_log=is_log))
    if isinstance(result, CommandResult | ExecResult):
        command = result.request.command if isinstance(result, CommandResult) else ""
        is_log = _is_log(result.request)
        stdout = _withhold(result.stdout, is_log=is_log)
        if "kubectl" in command and "yaml" in command and not isinstance(stdout, WithheldOutput):
            stdout = _YAML_MESSAGE.sub(rb"\1\2\3 " + WITHHELD_MARKER.encode(), stdout)
        if is_log and _CONTAINER_LOG_COMMAND.search(command):
            return replace(result, stdout=stdout, stderr=_withhold(result.stderr, is_log=True))
        return replace(result, stdout=stdout, stderr=withhold_user_fields(result.stderr))
    return result


def _withhold(output: bytes, *, is_log: bool) -> bytes:
    """Return what may be stored of an output."""
    if is_log and output and not isinstance(output, WithheldOutput):
        return f"[not kept: a log, {len(output):,} bytes]".encode()
    return withhold_user_fields(output, with_messages=True)
