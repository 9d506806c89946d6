"""Several short commands for one host, sent as one and answered as if each had been sent."""

from __future__ import annotations

import re
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from rke2_acceptance.inventory.preamble import BUNDLED_COMMAND_SUFFIX, EXIT_STATUS_MARKER
from rke2_acceptance.queries.requests import CommandResult, HostCommand, NoResponse, Request, Result

if TYPE_CHECKING:
    from collections.abc import Sequence

_EXIT_STATUS_PATTERN: Final = re.compile(EXIT_STATUS_MARKER.encode() + rb"(\d{1,3})\n")


def can_bundle(request: HostCommand) -> bool:
    """What waits for the API must not take the host's other answers with it; a secret is apart."""
    waits = re.search("kubeconfig|secrets-encrypt|cilium", request.command, re.IGNORECASE)
    return not (waits or request.secret or request.stdin)


def bundle_commands(requests: Sequence[HostCommand]) -> HostCommand:
    """One after the other; together they have twice the longest limit."""
    command = "".join(each.command + BUNDLED_COMMAND_SUFFIX for each in requests)
    return HostCommand(requests[0].host, command, 2 * max(each.limit for each in requests))


def split_bundle_result(result: Result, requests: Sequence[HostCommand]) -> dict[Request, Result]:
    """The answer to each; none if they cannot be told apart, so that each is asked by itself."""
    if isinstance(result, NoResponse):
        return {each: replace(result, request=each) for each in requests}
    assert isinstance(result, CommandResult)
    out, errors = (
        _EXIT_STATUS_PATTERN.split(result.stdout),
        _EXIT_STATUS_PATTERN.split(result.stderr),
    )
    if result.cut or {len(out), len(errors)} != {2 * len(requests) + 1}:
        return {}
    return {
        each: replace(result, request=each, rc=int(rc), stdout=text, stderr=complaint)
        for each, text, rc, complaint in zip(
            requests, out[::2], out[1::2], errors[::2], strict=False
        )
    }
