"""Finds the line of keepalived's journal that explains why it does not run."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from rke2_acceptance.cluster.queries.requests import HostCommand
from rke2_acceptance.cluster.queries.results import parse_stdout, require_success
from rke2_acceptance.common.messages.text import sanitize
from rke2_acceptance.components.nodes.journal import parse_journal

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rke2_acceptance.cluster.inventory.cluster import Node
    from rke2_acceptance.cluster.queries.context import Context
    from rke2_acceptance.cluster.queries.query import Query

_MAX_TEXT_LENGTH: Final = 300
_JOURNAL_COMMAND: Final = (
    "sudo -n journalctl -u keepalived.service -n 100 -o json --all --no-pager"
    " --output-fields=MESSAGE"
)
_KEEPALIVED_START: Final = re.compile(r"Starting [Kk]eepalived")
_KEEPALIVED_ERRORS: Final = (
    re.compile(r"interface .* doesn't exist|Non-existent interface|daemon is already running"),
    re.compile(r"(?:Unable|Failed) to \w+ configuration file|Configuration file '"),
    re.compile(r"no configuration to run|unmet condition|Condition check"),
    re.compile(r"exited due to|code=(?:killed|dumped)"),
    re.compile(r"Line \d+\)"),
    re.compile(r"permanent error|died: Exiting|code=exited"),
)
"""What explains why keepalived does not run, from the most specific to the least.

keepalived survives many errors, such as a library that it cannot load and most wrong lines.
"""


def query_keepalived_error(ctx: Context, node: Node) -> Query[str]:
    """Return the decisive line of keepalived's journal, which is not kept as evidence."""
    result = yield HostCommand(
        node.name, _JOURNAL_COMMAND, ctx.limits.command, secret=True, is_log=True
    )
    entries = parse_stdout(require_success(result), parse_journal, quote=False)
    return find_keepalived_error([entry.text or "" for entry in entries])


def find_keepalived_error(lines: Sequence[str]) -> str:
    """Return the line that best explains why keepalived's latest start has ended, if any does."""
    starts = [index for index, line in enumerate(lines) if _KEEPALIVED_START.match(line)]
    latest = [line for line in lines[max(starts, default=0) :] if "auth_pass" not in line]
    errors = (line for pattern in _KEEPALIVED_ERRORS for line in latest if pattern.search(line))
    return sanitize(next(errors, ""), _MAX_TEXT_LENGTH)
