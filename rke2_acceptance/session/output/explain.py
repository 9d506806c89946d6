"""What a gate that is not green says on the console and in JUnit: for the person on call."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rke2_acceptance.applylog.redaction.redact import redact
from rke2_acceptance.asking.requests import (
    KUBERNETES,
    ApiGet,
    Executed,
    HostCommand,
    KubeGet,
    Opened,
    Output,
    Refusal,
    Response,
    Silence,
    TcpProbe,
    line_of,
)
from rke2_acceptance.inventory.verdicts import Verdict
from rke2_acceptance.session.records import first_and_last

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rke2_acceptance.asking.requests import Answer, Request
    from rke2_acceptance.session.outcomes import Attempt

_LINES = 6
_WIDTH = 160
_READ = 16 * _LINES * _WIDTH


def explain(attempt: Attempt, verdict: Verdict, said: str) -> str:
    """Verdict, what was seen, what was asked, and the runbook's STOP; plain text, no traceback."""
    lines = [f"{attempt.key} {verdict}: {attempt.gate.title}", "", said.strip()]
    if attempt.answers:
        lines += ["", "asked:"]
        for answer in first_and_last(attempt.answers):
            lines += _asked(answer)
    if attempt.gate.own:
        return "\n".join(lines)
    if verdict is Verdict.FAIL:
        lines += ["", f"STOP (runbook, {attempt.gate.section}): {attempt.gate.stop}"]
    elif verdict is Verdict.UNKNOWN:
        lines += ["", f"Not decided: do not go on (runbook, {attempt.gate.section})."]
    return "\n".join(lines)


def _asked(answer: Answer) -> Iterator[str]:
    yield f"  {_what(answer.request)}"
    if isinstance(answer, Output):
        yield f"    rc {answer.rc}, {answer.seconds:.2f} s"
        if answer.request.secret:
            yield "    (output holds key material and is not shown)"
        else:
            yield from _stream("stdout", answer.stdout)
            yield from _stream("stderr", answer.stderr)
    elif isinstance(answer, Executed):
        yield f"    rc {answer.rc}, {answer.seconds:.2f} s"
        yield from _stream("stdout", answer.stdout)
        yield from _stream("stderr", answer.stderr)
    elif isinstance(answer, Response):
        yield f"    status {answer.status}, {answer.seconds:.2f} s"
        if isinstance(answer.request, KubeGet) and answer.request.secret:
            yield "    (the body holds Secret data and is not shown)"
        else:
            yield from _stream("body", answer.body)
    elif isinstance(answer, Opened):
        yield f"    accepted the connection ({answer.seconds:.2f} s)"
    elif isinstance(answer, Refusal | Silence):
        yield f"    {answer.reason} ({answer.seconds:.2f} s)"


def _what(request: Request) -> str:
    if isinstance(request, HostCommand):
        return f"{request.host} $ {request.command}"
    if isinstance(request, ApiGet):
        return f"https://{request.address} GET {request.path}"
    if isinstance(request, TcpProbe):
        return f"{request.address} TCP {request.port}"
    return f"{KUBERNETES} {line_of(request)}"


def _stream(name: str, data: bytes) -> Iterator[str]:
    start = data[:_READ].decode("utf-8", errors="backslashreplace")
    # More is read than shown: a secret that is cut in two is not recognised. And before each line
    # gets its name in front: a PEM block is recognised by its lines together.
    lines = redact(start).splitlines()
    for line in lines[:_LINES]:
        shown = line if len(line) <= _WIDTH else f"{line[:_WIDTH]}…"
        yield f"    {name}: {shown}"
    if len(lines) > _LINES or len(data) > _READ:
        yield f"    {name}: … ({len(data)} bytes in all; see the report)"
