"""Several short commands for one host, sent as one and answered as if each had been sent."""

from __future__ import annotations

import re
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from rke2_acceptance.asking.requests import Answer, HostCommand, Output, Request, Silence
from rke2_acceptance.inventory.preamble import AFTER_EACH, STATUS

if TYPE_CHECKING:
    from collections.abc import Sequence

_END: Final = re.compile(STATUS.encode() + rb"(\d{1,3})\n")


def is_short(request: HostCommand) -> bool:
    """What waits for the API must not take the host's other answers with it; a secret is apart."""
    waits = re.search("kubeconfig|secrets-encrypt|cilium", request.command, re.IGNORECASE)
    return not (waits or request.secret or request.stdin)


def bundle(requests: Sequence[HostCommand]) -> HostCommand:
    """One after the other; together they have twice the longest limit."""
    command = "".join(each.command + AFTER_EACH for each in requests)
    return HostCommand(requests[0].host, command, 2 * max(each.limit for each in requests))


def unbundle(answer: Answer, requests: Sequence[HostCommand]) -> dict[Request, Answer]:
    """The answer to each; none if they cannot be told apart, so that each is asked by itself."""
    if isinstance(answer, Silence):
        return {each: replace(answer, request=each) for each in requests}
    assert isinstance(answer, Output)
    out, errors = _END.split(answer.stdout), _END.split(answer.stderr)
    if answer.cut or {len(out), len(errors)} != {2 * len(requests) + 1}:
        return {}
    return {
        each: replace(answer, request=each, rc=int(rc), stdout=text, stderr=complaint)
        for each, text, rc, complaint in zip(
            requests, out[::2], out[1::2], errors[::2], strict=False
        )
    }
