"""Sends several short commands to a host as one, and splits the result again."""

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
    """Return whether the command may be sent together with others.

    A command that waits for the API could make the whole bundle time out. Commands with secret
    output or with input are also sent separately.
    """
    waits_for_api = re.search("kubeconfig|secrets-encrypt|cilium", request.command, re.IGNORECASE)
    return not (waits_for_api or request.secret or request.stdin)


def bundle_commands(requests: Sequence[HostCommand]) -> HostCommand:
    """Return one command that runs adapted requests in order, with twice their longest timeout."""
    command = "".join(request.command + BUNDLED_COMMAND_SUFFIX for request in requests)
    return HostCommand(
        requests[0].host, command, 2 * max(request.limit for request in requests), is_literal=True
    )


def split_bundle_result(result: Result, requests: Sequence[HostCommand]) -> dict[Request, Result]:
    """Return the result of each request in a bundle.

    If the outputs cannot be separated, return nothing, so that each request is sent again on its
    own.
    """
    if isinstance(result, NoResponse):
        return {request: replace(result, request=request) for request in requests}
    assert isinstance(result, CommandResult)
    stdout_parts, stderr_parts = (
        _EXIT_STATUS_PATTERN.split(result.stdout),
        _EXIT_STATUS_PATTERN.split(result.stderr),
    )
    if result.cut or {len(stdout_parts), len(stderr_parts)} != {2 * len(requests) + 1}:
        return {}
    return {
        request: replace(result, request=request, rc=int(rc), stdout=stdout, stderr=stderr)
        for request, stdout, rc, stderr in zip(
            requests, stdout_parts[::2], stdout_parts[1::2], stderr_parts[::2], strict=False
        )
    }
