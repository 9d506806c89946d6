"""Helpers that validate and parse results, and raise `InconclusiveError` for unusable ones.

Free-form fields of Kubernetes objects are withheld from evidence. Users can put anything into them,
so redaction cannot recognize the secrets in them.
"""

import json
import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Any, Final

from rke2_acceptance.cluster.queries.commands import KUBECTL
from rke2_acceptance.cluster.queries.finding_codes import FindingCode
from rke2_acceptance.cluster.queries.findings import Diagnose, Finding, Fix, Hint
from rke2_acceptance.cluster.queries.preamble import BUNDLED_COMMAND_SUFFIX
from rke2_acceptance.cluster.queries.requests import (
    SEE_CONSOLE,
    SEE_EVIDENCE,
    CommandResult,
    HostCommand,
    NoResponse,
    get_shown_command,
    only_reads,
)
from rke2_acceptance.cluster.queries.user_code import is_called_by_user
from rke2_acceptance.common.findings.repairs import Effect
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.messages.quotes import mask_quote
from rke2_acceptance.common.messages.text import elide_error, redact_start, sanitize
lazy from rke2_acceptance.cluster.queries.requests import Request, Result

WITHHELD_MARKER: Final = "[not kept]"
_WITHHELD_KEYS: Final = frozenset(
    {
        *("env", "command", "args", "httpHeaders", "annotations", "managedFields"),
        *("data", "binaryData", "stringData", "volumeAttributes", "flexVolume"),
        *("helm", "helm_values", "valuesContent", "kustomize", "plugin", "jsonnet", "info"),
        *("generators", "templatePatch"),
    }
)
REASONS_WITH_OUTPUT: Final = (
    *("Unhealthy", "ProbeWarning", "FailedPostStartHook", "FailedPreStopHook"),
    "PostStartHookError",
)
"""The reasons of events and container states whose message quotes a probe's or a hook's output."""
_WITHHELD_KEY_PATTERN: Final = re.compile(
    rf'"(?:{"|".join(_WITHHELD_KEYS)}|terminated)"\s*:'
    rf'|"reason"\s*:\s*"(?:{"|".join(REASONS_WITH_OUTPUT)})"'.encode()
)
_MESSAGE_KEYS: Final = ("message", "note")
_WITHHELD_OR_MESSAGE_PATTERN: Final = re.compile(
    _WITHHELD_KEY_PATTERN.pattern + rf'|"(?:{"|".join(_MESSAGE_KEYS)})"\s*:\s*"(?!")'.encode()
)
_CHECKED_ANNOTATIONS: Final = frozenset(
    {
        "kubernetes.io/config.mirror",
        "etcd.rke2.cattle.io/node-name",
        "rke2.io/encryption-config-hash",
    }
)


_MAX_EXCERPT_LENGTH = 300
_MAX_SCANNED_LENGTH = 16 * _MAX_EXCERPT_LENGTH
_MAX_COMMAND_LENGTH = 140
_MAX_ADVISED_COMMAND_LENGTH = 500
_SUDO_COMMAND_NOT_FOUND = re.compile(r"(?m)^sudo: \S+: command not found$")
_MISSING_COMMAND = re.compile(
    r"([\w.+-]+)\W?: (?:(?:command )?not found|No such file or directory|Permission denied)"
)
_SUDO_NOT_INSTALLED = re.compile(r"(?m): sudo: (command )?not found$")
_SUDO_REFUSED_PATTERN = re.compile(
    r"^(?:sudo: (?!unable to resolve host)|Sorry, user |sudo-rs: "
    r"|\S+ is not (?:in the sudoers|allowed to run sudo))",
    re.MULTILINE,
)
_PROGRAM_PATTERN = re.compile(
    r"(?>sudo -n |env |\w+=\S* )*+(?:\S*/)?(?!timeout|sh )([\w-]+)(?: [^;&|]*)?"
)
_CAT_PATTERN = re.compile(r"(?:sudo -n )?cat \S*/([\w.-]+)")
_NOISE_PATTERN = re.compile(
    r'^(?:\{"level":|[EWI]\d{4} |command terminated with exit code|Defaulted container )'
)


def withhold_user_fields(body: bytes, *, with_messages: bool = False) -> bytes:
    """Return a response body with the values of free-form fields replaced by a marker.

    A body that is not complete JSON is truncated at the first such field.
    """
    pattern = _WITHHELD_OR_MESSAGE_PATTERN if with_messages else _WITHHELD_KEY_PATTERN
    if not (first_match := pattern.search(body)):
        return body
    try:
        withhold = _withhold_with_messages if with_messages else _withhold_in_object
        redacted = json.loads(body, object_hook=withhold)
        return json.dumps(redacted, indent=1 if b"\n" in body[:9] else None).encode()
    except ValueError, RecursionError:
        return body[: first_match.end()] + f" {WITHHELD_MARKER}, nor is the rest".encode()


def _withhold_with_messages(item: dict[str, Any]) -> dict[str, Any]:
    """Replace an object's messages too, in place. The API's refusal keeps what a card quotes."""
    is_refusal = item.get("kind") == "Status"
    for key in _MESSAGE_KEYS:
        if (message := item.get(key)) and isinstance(message, str):
            item[key] = excerpt(message).strip("`") if is_refusal else WITHHELD_MARKER
    return _withhold_in_object(item)


def _withhold_in_object(item: dict[str, Any]) -> dict[str, Any]:
    """Replace the free-form fields of one JSON object with the marker, in place."""
    for key in _WITHHELD_KEYS.intersection(item):
        if key == "annotations" and isinstance(item[key], dict):
            item[key] = {
                name: value if name in _CHECKED_ANNOTATIONS else WITHHELD_MARKER
                for name, value in item[key].items()
            }
        elif key != "data" or "metadata" in item:
            item[key] = WITHHELD_MARKER
    # A container's termination message is its own output, and often the end of its log.
    if isinstance(end := item.get("terminated"), dict) and "message" in end:
        end["message"] = WITHHELD_MARKER
    if item.get("reason") in REASONS_WITH_OUTPUT and "message" in item:
        item["message"] = WITHHELD_MARKER
    return item


class ParseError(ValueError):
    """The error that a parser raises for unexpected input.

    The message omits the host, which the caller adds. It is sanitized because it may contain keys
    and names from the input.
    """

    def __init__(self, text: str) -> None:
        super().__init__(sanitize(text, _MAX_EXCERPT_LENGTH))


@dataclass(frozen=True, slots=True)
class Unknown:
    """A placeholder for a part of a query's result that could not be fetched or parsed.

    Attributes:
        reason: Why the value could not be queried or parsed.
    """

    reason: str


@dataclass(frozen=True, slots=True)
class ReadInterval:
    """The interval, on the workstation's clock, within which a result was read."""

    begin: datetime
    end: datetime


def get_read_interval(result: Result) -> ReadInterval:
    """Return the interval between sending the request and receiving its result."""
    return ReadInterval(result.at, result.at + timedelta(seconds=result.seconds))


def value_or_unknown[T](read: Callable[[], T]) -> T | Unknown:
    """Return the result of `read()`, or `Unknown` if it raises `InconclusiveError`.

    This keeps one inconclusive part of a query from hiding the other parts.
    """
    try:
        return read()
    except InconclusiveError as error:
        return Unknown(str(error))


def require_known[T](value: T | Unknown) -> T:
    """Return the value unless it is `Unknown`.

    Raises:
        InconclusiveError: The value is `Unknown`. The message is its reason.
    """
    if isinstance(value, Unknown):
        raise InconclusiveError(value.reason)
    return value


def require_unique[T](
    items: Sequence[T], description: str, key: Callable[[T], object]
) -> tuple[T, ...]:
    """Return the items as a tuple, and reject duplicates because they are ambiguous.

    Args:
        items: The parsed items.
        description: What an item is, for the error message, such as `a node`.
        key: Returns the identity of an item.

    Raises:
        ParseError: Two items have the same key.
    """
    keys: set[object] = set()
    for item in items:
        if key(item) in keys:
            raise ParseError(f"{description} appears twice: {key(item)}")
        keys.add(key(item))
    return tuple(items)


def format_request(request: Request) -> str:
    """Format a host and its shortened command for a message. The evidence has the full one."""
    assert isinstance(request, HostCommand)
    command = get_shown_command(request).replace(KUBECTL, "kubectl")
    if len(command) > _MAX_COMMAND_LENGTH:
        command = redact_start(command, len(command))
    if len(command) > _MAX_COMMAND_LENGTH:
        command = f"{command[: _MAX_COMMAND_LENGTH // 2]}…{command[-_MAX_COMMAND_LENGTH // 2 :]}"
    return f"{request.host}: `{command}`"


def build_rerun_hint(request: HostCommand) -> Diagnose:
    """Return the advice to repeat a command, which messages show only in a shortened form."""
    command = request.command
    if request.is_private:
        return SEE_CONSOLE
    if BUNDLED_COMMAND_SUFFIX in command:
        # Any command of the bundle may be at fault, so look for a host that is overloaded.
        return Diagnose(f"on {request.host}: uptime")
    is_printable = command.isprintable() and len(command) <= _MAX_ADVISED_COMMAND_LENGTH
    if request.secret or request.stdin or not (is_printable and only_reads(request)):
        return SEE_EVIDENCE
    return Diagnose(f"on {request.host}: {command}")


def excerpt(text: str) -> str:
    """Return a sanitized and quoted piece of a host's output for a message.

    A long text is shortened in the middle, because an error usually ends with its reason.
    """
    if is_called_by_user():
        # The suite has not seen this text in a log or a message, so it has noted none of its words.
        text = mask_quote(text)
    start = str(text).strip()[:_MAX_SCANNED_LENGTH].encode(errors="replace")
    if (redacted := withhold_user_fields(start)) != start:
        text = redacted.decode()
    text = text.strip()
    if not text:
        return "nothing"
    # The end of a text that was not scanned whole may be private.
    if not _MAX_EXCERPT_LENGTH < len(text) <= _MAX_SCANNED_LENGTH:
        return f"`{sanitize(text, _MAX_EXCERPT_LENGTH)}`"
    printable = sanitize(redact_start(text, len(text)), 2 * _MAX_SCANNED_LENGTH)
    return f"`{elide_error(printable, _MAX_EXCERPT_LENGTH, head_percent=65)}`"


def stderr_reason(output: CommandResult) -> str:
    """Return an excerpt of the stderr line that best explains why a command failed.

    Retry logs (zap JSON, klog) are skipped. So are indented lines, which only add detail: kubectl
    prints whole objects that way.
    """
    lines = output.stderr_lines or output.stderr_text.splitlines()
    relevant = [line for line in lines if not _NOISE_PATTERN.match(line)]
    unindented = [line for line in relevant if line[:1].strip()]
    reason = (unindented or relevant or lines or [""])[-1]
    return excerpt(mask_quote(reason) if output.request.is_private else reason)


def format_exit_status(output: CommandResult) -> str:
    """Format a command's exit status and its error message, to follow "exited with"."""
    reason = f": {stderr_reason(output)}" if output.stderr_text.strip() else " and no error message"
    return f"status {output.rc}{reason}"


def is_sudo_password_required(result: CommandResult) -> bool:
    """Return whether `sudo -n` failed for lack of a password, in the words of sudo or sudo-rs."""
    messages = (
        "password is required",
        "interactive authentication is required",
        "PAM error: Permission denied",
    )
    return result.rc != 0 and any(message in result.stderr_text for message in messages)


def build_sudo_password_hint(account: str) -> Fix:
    """Return the advice for an account whose sudo asks for a password."""
    return Fix(
        "use --ask-sudo-password or --sudo-password-file=FILE, "
        f"or restore the NOPASSWD rule for {account}",
        Effect.HARMLESS,
    )


def _describe_obstacle(
    host: str, obstacle: str, hint: Hint, details: Sequence[str] = ()
) -> Finding:
    """Return the finding for something that keeps all privileged commands from running."""
    observed = f"{host}: {obstacle}"
    finding = Finding(observed, where=host, details=details, hint=hint, cause=observed)
    return finding.copy_with(obstacle=obstacle)


def require_executed(result: Result) -> CommandResult:
    """Return the result of a command if the command was started, whatever its exit status.

    Raises:
        InconclusiveError: The host did not respond, sudo refused, or the command is missing.
    """
    if isinstance(result, NoResponse):
        raise InconclusiveError(result.reason)
    if not isinstance(result, CommandResult):
        raise InconclusiveError(f"{format_request(result.request)} did not return a command result")
    missing = result.rc != 0 and _SUDO_COMMAND_NOT_FOUND.search(result.stderr_text)
    if result.rc != 0 and _SUDO_REFUSED_PATTERN.search(result.stderr_text) and not missing:
        host = result.request.host
        if is_sudo_password_required(result):
            hint = build_sudo_password_hint("the login user")
            # The command is left out, because it is only the first of many that were refused.
            details = [f"sudo reported {stderr_reason(result)}"]
            raise InconclusiveError(
                _describe_obstacle(host, "sudo requires a password", hint, details)
            )
        detail = f"was not run; sudo reported {stderr_reason(result)}"
        raise _inconclusive_error(
            result,
            "sudo refused to run a command",
            detail,
            Diagnose(f"on {host}: sudo -n -l"),
            is_refusal=True,
        )
    if result.rc == 127 and _SUDO_NOT_INSTALLED.search(result.stderr_text):
        host = result.request.host
        obstacle = "sudo is not installed, and the login user is not root"
        hint = Fix(f"install sudo on {host}, or log in as root", Effect.HARMLESS)
        raise InconclusiveError(_describe_obstacle(host, obstacle, hint))
    if missing or result.rc in {126, 127}:
        detail = (
            f"could not be started (command missing, exit status {result.rc}): "
            f"{stderr_reason(result)}"
        )
        command = _MISSING_COMMAND.search(stderr_reason(result))
        raise _inconclusive_error(
            result,
            "a required command is missing",
            detail,
            Fix(f"install it on {result.request.host}", Effect.HARMLESS),
            obstacle=f"a required command is missing: {command[1]}" if command else "",
        )
    return result


def require_success(result: Result) -> CommandResult:
    """Return the result of a command if it exited with status 0.

    Raises:
        InconclusiveError: The command was not started or exited with another status. The message
            includes the status and the error from stderr.
    """
    output = require_executed(result)
    if output.rc != 0:
        detail = f"exited with {format_exit_status(output)}"
        hint = Diagnose("the report has the whole command and its output")
        raise _inconclusive_error(
            output,
            f"{_get_program_name(output)} failed",
            detail,
            SEE_CONSOLE if output.request.is_private else hint,
            code=FindingCode.PROGRAM_ERROR if output.stderr_text.strip() else "",
        )
    return output


def parse_stdout[T](output: CommandResult, parse: Callable[[str], T], *, quote: bool = True) -> T:
    """Parse the stdout of a command with `parse` and return the parsed value.

    Args:
        output: The result of the command.
        parse: The parser. It must raise `ParseError` for unexpected input.
        quote: Whether the error message may quote the output. Pass False for configuration files,
            which may contain secrets.

    Raises:
        InconclusiveError: Stdout was truncated, is not UTF-8, or could not be parsed.
    """
    text = output.text
    try:
        return parse(text)
    except ParseError as error:
        is_private = output.request.is_private
        quotation = f", got {excerpt(text)}" if quote and not is_private else ""
        detail = f"printed unexpected output: {error}{quotation}"
        raise _inconclusive_error(
            output,
            f"{_describe_output(output)} could not be parsed",
            detail,
            build_rerun_hint(output.request) if quote or is_private else SEE_EVIDENCE,
        ) from None


def _describe_output(output: CommandResult) -> str:
    """Return the name of the file that a command printed, or else `the output of PROGRAM`."""
    if match := _CAT_PATTERN.fullmatch(output.request.command):
        return f"the file {match[1]}"
    return f"the output of {_get_program_name(output)}"


def _get_program_name(output: CommandResult) -> str:
    """Return the name of the program that ran, or `a command` for a compound command."""
    match = _PROGRAM_PATTERN.fullmatch(get_shown_command(output.request))
    return match[1] if match else "a command"


def _inconclusive_error(
    output: CommandResult,
    observed: str,
    detail: str,
    hint: Hint,
    *,
    is_refusal: bool = False,
    code: str = "",
    obstacle: str = "",
) -> InconclusiveError:
    """Build an `InconclusiveError` about a command, with the command and `detail` as details."""
    host, detail_line = output.request.host, f"{format_request(output.request)} {detail}"
    command = get_shown_command(output.request)
    is_shortened = len(command) > _MAX_COMMAND_LENGTH
    return InconclusiveError(
        Finding(
            f"{host}: {observed}",
            where=host,
            details=[detail_line],
            identity=[f"{host}: {observed}: `{command}` {detail}"] if is_shortened else (),
            hint=hint,
            code=code,
            may_be_effect=not is_refusal,
            shows=FindingCode.LOGIN_REFUSED if is_refusal else "",
        ).copy_with(obstacle=obstacle)
    )
