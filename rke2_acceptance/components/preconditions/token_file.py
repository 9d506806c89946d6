"""The cluster's join token on the controller: never its content (gate 0.4)."""

from __future__ import annotations

import re
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, NamedTuple

from rke2_acceptance.components.preconditions.checkout import CheckoutLocation
from rke2_acceptance.components.preconditions.finding_helpers import build_missing_setting_finding
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Finding, Findings, combine_findings
from rke2_acceptance.queries.host import files
from rke2_acceptance.queries.host.files import FileStat, quote_path
from rke2_acceptance.queries.host.git import build_git_command, parse_git_boolean
from rke2_acceptance.queries.host.partial_results import list_unknown_reasons, parse_or_unknown
from rke2_acceptance.queries.query import Observer, Query, or_unknown, query
from rke2_acceptance.queries.requests import WORKSTATION, CommandResult, Result
from rke2_acceptance.queries.results import (
    ParseError,
    Unknown,
    excerpt,
    parse_stdout,
    require_executed,
    require_success,
    stderr_reason,
    value_or_unknown,
)

if TYPE_CHECKING:
    from collections.abc import Iterator

_GREP_COUNT_PATTERN = re.compile(r"\s*(\d{1,9})\n?", re.ASCII)
_WC_COUNTS_PATTERN = re.compile(r"\s*(?P<lines>\d{1,9})\s+(?P<bytes>\d{1,9})\n?", re.ASCII)
# A path is no pattern, whatever is in its name; check-ignore takes none.
_LITERAL_PATHSPECS_OPTION = "--literal-pathspecs "
_TOKEN_IN_USE_HINT = (
    "runbook 0 item 4; once a server has started, only the token that it has may lie here"
)


class FileSize(NamedTuple):
    """What `wc -lc` counts in a file."""

    newlines: int
    bytes: int


@dataclass(frozen=True, slots=True)
class TokenFile:
    """What is known of it; the content stays in the file.

    Attributes:
        facts: None if there is no such file.
        starts_with_hex: whether its first 32 bytes are hex characters.
        tracked: Git has it in the index or in a commit of some branch, under whatever name.
    """

    path: str
    facts: FileStat | Unknown | None
    size: FileSize | Unknown
    starts_with_hex: bool | Unknown
    ignored: bool | Unknown
    tracked: bool | Unknown


class TokenFiles(Observer):
    """The token file."""

    @query
    def join_token(self) -> Query[TokenFile]:
        """What is known of the file that the inventory's `controller.node_token` names."""
        token, checkout = map(self.cluster.controller.get, ("node_token", "infrastructure"))
        if token is None or checkout is None:
            keys = "`controller: {node_token: PATH, infrastructure: PATH}`"
            raise InconclusiveError(
                build_missing_setting_finding(self.cluster, "where token and checkout are", keys)
            )
        path, place = quote_path(str(token)), CheckoutLocation(WORKSTATION, str(checkout), "HEAD")
        facts, size, begins, ignored, tracked = yield (
            self.command_on(WORKSTATION, files.build_local_stat_command(str(token))),
            # Counts leave the shell, the token does not.
            self.command_on(WORKSTATION, f"wc -lc < {path}"),
            self.command_on(WORKSTATION, f"head -c 32 {path} | grep -cE '^[0-9a-fA-F]{{32}}$'"),
            place.build_git_command(self, f"check-ignore -q -- {path}"),
            or_unknown(self._query_tracked_by_git(place, path)),
        )
        return TokenFile(
            path=str(token),
            facts=value_or_unknown(lambda: files.read_file_stat(facts)),
            size=parse_or_unknown(
                size, lambda text: FileSize(*_parse_counts(_WC_COUNTS_PATTERN, text))
            ),
            starts_with_hex=value_or_unknown(
                lambda: _starts_with_hex(_require_exit_0_or_1(begins))
            ),
            ignored=value_or_unknown(lambda: _require_exit_0_or_1(ignored).rc == 0),
            tracked=tracked,
        )

    def _query_tracked_by_git(self, location: CheckoutLocation, path: str) -> Query[bool]:
        ask = partial(location.build_git_command, self)
        digest = build_git_command(location.path, f"hash-object --no-filters -- {path}")
        *lists, shallow = yield (
            ask(f"ls-files -- {path}", _LITERAL_PATHSPECS_OPTION),
            # In full: of a branch that was merged after it took the file back, only that shows it.
            ask(f"log --all --full-history --format=%H -1 -- {path}", _LITERAL_PATHSPECS_OPTION),
            # The same content under another name is the same secret; only its digest is looked for.
            ask(f'log --all --full-history -m --find-object="$({digest})" --format=%H -1'),
            ask("rev-parse --is-shallow-repository"),
        )
        tracked = any(require_success(each).text.strip() for each in lists)
        if not tracked and parse_stdout(require_success(shallow), parse_git_boolean):
            seen = "the checkout's history is cut off: the token may have been in it"
            raise InconclusiveError(location.build_finding(seen, "fetch --unshallow origin"))
        return tracked


def _parse_counts(pattern: re.Pattern[str], text: str) -> tuple[int, ...]:
    if (match := pattern.fullmatch(text)) is None:
        raise ParseError("not the counts that were asked for")
    return tuple(map(int, match.groups()))


def _require_exit_0_or_1(result: Result) -> CommandResult:
    """The answer of a tool that says yes with rc 0 and no with rc 1."""
    output = require_executed(result)
    return output if output.rc == 1 else require_success(output)


def _starts_with_hex(result: CommandResult) -> bool:
    if result.stderr_lines:
        # The first program of a pipe has no say in its rc.
        rows, look = [stderr_reason(result)], "run this as the account that owns it"
        raise InconclusiveError(
            Finding("the token cannot be read", where=WORKSTATION, details=rows, hint=look)
        )
    return parse_stdout(result, partial(_parse_counts, _GREP_COUNT_PATTERN)) == (1,)


def check_join_token_file(token_file: TokenFile) -> Findings:
    """Exactly mode 600, one line of 32 hex characters, ignored by Git and nowhere in it."""
    found = (
        Finding(each, where=WORKSTATION, details=[token_file.path])
        for each in _check_token_properties(token_file)
    )
    return combine_findings(
        found,
        list_unknown_reasons(
            token_file.facts,
            token_file.size,
            token_file.starts_with_hex,
            token_file.ignored,
            token_file.tracked,
        ),
    )


def _check_token_properties(token_file: TokenFile) -> Iterator[str]:
    facts, size = token_file.facts, token_file.size
    if facts is None:
        yield Finding("the join token is not there", hint=_TOKEN_IN_USE_HINT)
        return
    if not isinstance(facts, Unknown) and facts.kind != "regular file":
        said = f"the join token is a {excerpt(facts.kind)}"
        yield Finding(said, expected="must be a regular file", hint=_TOKEN_IN_USE_HINT)
    if not isinstance(facts, Unknown) and facts.mode != 0o600:
        look = f"tell the lead, and: chmod 600 {quote_path(token_file.path)}"
        yield Finding(
            f"the join token has mode {facts.mode:04o}", expected="must be 0600", hint=look
        )
    # The one byte that may follow is a newline.
    whole = token_file.starts_with_hex and size in {(0, 32), (1, 33)}
    if not (isinstance(size, Unknown) or isinstance(token_file.starts_with_hex, Unknown) or whole):
        right = "must be one line of 32 hex characters"
        yield Finding(
            f"the join token is malformed ({size.bytes} bytes)",
            expected=right,
            hint=_TOKEN_IN_USE_HINT,
        )
    if token_file.ignored is False:
        yield Finding("Git does not ignore the join token", hint="add it to .gitignore")
    if token_file.tracked is True:
        look = "treat the token as exposed, and tell the lead"
        yield Finding(
            "Git tracks or once tracked the join token, by this name or another", hint=look
        )
