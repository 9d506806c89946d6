"""From an answer to something that can be parsed, or to `InconclusiveError` with a sentence."""

from __future__ import annotations

import re
from dataclasses import dataclass
from datetime import timedelta
from typing import TYPE_CHECKING, TypeVar

from rke2_acceptance.inventory.text import sanitize
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.commands import KUBECTL
from rke2_acceptance.queries.findings import Finding
from rke2_acceptance.queries.requests import CommandResult, HostCommand, NoResponse
from rke2_acceptance.queries.withholding import withhold_user_fields

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence
    from datetime import datetime

    from rke2_acceptance.queries.requests import Request, Result

T = TypeVar("T")

_MAX_EXCERPT_LENGTH = 300
_MAX_COMMAND_LENGTH = 140
_SUDO_COMMAND_NOT_FOUND = re.compile(r"(?m)^sudo: \S+: command not found$")
_SUDO_REFUSED = re.compile(
    r"^(?:sudo: (?!unable to resolve host)|Sorry, user |sudo-rs: )", re.MULTILINE
)
_PROGRAM = re.compile(r"(?:sudo -n |env |\w+=\S* )*+(?:\S*/)?(?!timeout|sh )([\w-]+)(?: [^;&|]*)?")
_NOISE = re.compile(
    r'^(?:\{"level":|[EWI]\d{4} |command terminated with exit code|Defaulted container )'
)


class ParseError(ValueError):
    """A parser met something it does not understand. Without the host: the caller knows it.

    Keys and names of an answer may stand in the text, which is therefore made safe.
    """

    def __init__(self, text: str) -> None:
        super().__init__(sanitize(text, _MAX_EXCERPT_LENGTH))


@dataclass(frozen=True, slots=True)
class Unknown:
    """Stands where one host's part of an observation could not be asked or understood."""

    reason: str


@dataclass(frozen=True, slots=True)
class ReadInterval:
    """When a thing was as it was answered: at some moment between these two, by our clock."""

    begin: datetime
    end: datetime


def get_read_interval(result: Result) -> ReadInterval:
    """When that was so."""
    return ReadInterval(result.at, result.at + timedelta(seconds=result.seconds))


def value_or_unknown(read: Callable[[], T]) -> T | Unknown:
    """What `read` returns, or why it is unknown: for parts that must not hide the others."""
    try:
        return read()
    except InconclusiveError as undecided:
        return Unknown(str(undecided))


def require_known(value: T | Unknown) -> T:
    """That part.

    Raises:
        InconclusiveError: it is unknown, and why.
    """
    if isinstance(value, Unknown):
        raise InconclusiveError(value.reason)
    return value


def require_unique(
    items: Sequence[T], description: str, key: Callable[[T], object]
) -> tuple[T, ...]:
    """These, each thing once: an answer that tells of one thing twice says neither.

    Raises:
        ParseError: two have the same key.
    """
    seen: set[object] = set()
    for each in items:
        if key(each) in seen:
            raise ParseError(f"{description} is there twice: {key(each)}")
        seen.add(key(each))
    return tuple(items)


def format_request(request: Request) -> str:
    """`host: `command``, short enough for a sentence; evidence has the literal command."""
    assert isinstance(request, HostCommand)
    command = request.command.replace(KUBECTL, "kubectl")
    if len(command) > _MAX_COMMAND_LENGTH:
        command = f"{command[: _MAX_COMMAND_LENGTH // 2]}…{command[-_MAX_COMMAND_LENGTH // 2 :]}"
    return f"{request.host}: `{command}`"


def excerpt(text: str) -> str:
    """A harmless, capped piece of what a host printed, for a message."""
    start = str(text).strip()[: 16 * _MAX_EXCERPT_LENGTH].encode(errors="replace")
    if (kept := withhold_user_fields(start)) != start:
        text = kept.decode()
    return f"`{sanitize(text.strip(), _MAX_EXCERPT_LENGTH)}`" if text.strip() else "nothing"


def stderr_reason(output: CommandResult) -> str:
    """The line of stderr that says why, without retry noise (zap JSON, klog).

    What is indented only explains it, at length: kubectl prints whole objects so.
    """
    lines = output.stderr_lines or output.stderr_text.splitlines()
    telling = [line for line in lines if not _NOISE.match(line)]
    saying = [line for line in telling if line[:1].strip()]
    return excerpt((saying or telling or lines or [""])[-1])


def format_exit_status(output: CommandResult) -> str:
    """How a command ended; an empty stderr is not quoted."""
    why = f": {stderr_reason(output)}" if output.stderr_text.strip() else ", without a word"
    return f"rc {output.rc}{why}"


def require_executed(result: Result) -> CommandResult:
    """The answer of a command that was really started, whatever its rc.

    Raises:
        InconclusiveError: no answer, sudo refused, or the tool is missing.
    """
    if isinstance(result, NoResponse):
        raise InconclusiveError(result.reason)
    if not isinstance(result, CommandResult):
        raise InconclusiveError(f"{format_request(result.request)} was not answered as a command")
    missing = result.rc != 0 and _SUDO_COMMAND_NOT_FOUND.search(result.stderr_text)
    if result.rc != 0 and _SUDO_REFUSED.search(result.stderr_text) and not missing:
        host, said = result.request.host, f"was not run, sudo said {stderr_reason(result)}"
        if "password is required" in result.stderr_text:
            look, seen = (
                f"give the account on {host} its NOPASSWD rule back",
                "sudo wants a password",
            )
            raise _inconclusive_error(result, seen, said, look, cause=f"{host}: {seen}")
        raise _inconclusive_error(
            result, "sudo does not run a command", said, f"on {host}: sudo -n -l"
        )
    if missing or result.rc in {126, 127}:
        said = f"could not be started (tool missing, rc {result.rc}): {stderr_reason(result)}"
        raise _inconclusive_error(
            result, "a tool is missing", said, f"install it on {result.request.host}"
        )
    return result


def require_success(result: Result) -> CommandResult:
    """The answer of a command that must end with rc 0 to say anything.

    Raises:
        InconclusiveError: also any other rc, naming it and what stderr says.
    """
    output = require_executed(result)
    if output.rc != 0:
        said = f"ended with {format_exit_status(output)}"
        raise _inconclusive_error(
            output,
            f"{_get_program_name(output)} fails",
            said,
            "repair that; the report has all it said",
        )
    return output


def parse_stdout(output: CommandResult, parse: Callable[[str], T], *, quote: bool = True) -> T:
    """What `parse` reads from stdout.

    Args:
        output: a command's answer.
        parse: raises `ParseError` for anything it does not understand.
        quote: whether the message may show a piece of the output (never for configuration).

    Raises:
        InconclusiveError: stdout was cut, is not UTF-8, or `parse` does not understand it.
    """
    text = output.text
    try:
        return parse(text)
    except ParseError as misread:
        seen = f", seen {excerpt(text)}" if quote else ""
        said = f"answered what cannot be read: {misread}{seen}"
        raise _inconclusive_error(
            output,
            f"the answer of {_get_program_name(output)} makes no sense",
            said,
            "run it by hand and compare",
        ) from None


def _get_program_name(output: CommandResult) -> str:
    """The name of what was run, where that is one program."""
    found = _PROGRAM.fullmatch(output.request.command)
    return found[1] if found else "a command"


def _inconclusive_error(
    output: CommandResult, observed: str, detail: str, hint: str, *, cause: str = ""
) -> InconclusiveError:
    host, row = output.request.host, f"{format_request(output.request)} {detail}"
    return InconclusiveError(
        Finding(f"{host}: {observed}", where=host, details=[row], hint=hint, cause=cause)
    )
