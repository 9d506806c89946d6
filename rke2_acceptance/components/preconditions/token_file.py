"""Check the join token file on the workstation without reading the token itself (gate 0.4)."""

import re
from collections.abc import Iterator
from dataclasses import dataclass
from functools import partial
from typing import NamedTuple

from rke2_acceptance.cluster.queries.findings import Finding, Findings, Fix, Hint, combine_findings
from rke2_acceptance.cluster.queries.host import files
from rke2_acceptance.cluster.queries.host.files import FileStat, quote_path
from rke2_acceptance.cluster.queries.host.git import build_git_command, parse_git_boolean
from rke2_acceptance.cluster.queries.host.partial_results import (
    list_unknown_reasons,
    parse_or_unknown,
)
from rke2_acceptance.cluster.queries.query import Observer, Query, or_unknown, query
from rke2_acceptance.cluster.queries.requests import WORKSTATION, CommandResult, Result
from rke2_acceptance.cluster.queries.results import (
    ParseError,
    Unknown,
    excerpt,
    parse_stdout,
    require_executed,
    require_success,
    stderr_reason,
    value_or_unknown,
)
from rke2_acceptance.common.findings.causes import Cause
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.preconditions.checkouts import CheckoutLocation
from rke2_acceptance.components.preconditions.finding_helpers import build_missing_setting_finding

_GREP_COUNT_PATTERN = re.compile(r"\s*(\d{1,9})\n?", re.ASCII)
_WC_COUNTS_PATTERN = re.compile(r"\s*(?P<lines>\d{1,9})\s+(?P<bytes>\d{1,9})\n?", re.ASCII)
# This keeps Git from treating a path as a pattern. check-ignore does not accept the option.
_LITERAL_PATHSPECS_OPTION = "--literal-pathspecs "
_TOKEN_IN_USE_HINT = Fix(
    "see runbook 0 item 4; once a server has started, this file must contain its token"
)


class FileSize(NamedTuple):
    """The number of newlines and bytes in a file, as `wc -lc` counts them."""

    newlines: int
    bytes: int


@dataclass(frozen=True, slots=True)
class TokenFile:
    """The properties of the token file, without its content.

    Attributes:
        facts: the result of `stat`, or None if the file does not exist.
        starts_with_hex: whether its first 32 bytes are hex characters.
        tracked: whether it is in Git's index or in a commit of any branch, under any name.
    """

    path: str
    facts: FileStat | Unknown | None
    size: FileSize | Unknown
    starts_with_hex: bool | Unknown
    ignored: bool | Unknown
    tracked: bool | Unknown


class TokenFiles(Observer):
    """Queries about the join token file."""

    @query
    def join_token(self) -> Query[TokenFile]:
        """Return the properties of the file that `controller.node_token` names."""
        token, checkout = map(self.cluster.controller.get, ("node_token", "infrastructure"))
        if token is None or checkout is None:
            keys = "`controller: {node_token: PATH, infrastructure: PATH}`"
            raise InconclusiveError(
                build_missing_setting_finding(
                    self.cluster, "where the token and the checkout are", keys
                )
            )
        path, location = (
            quote_path(str(token)),
            CheckoutLocation(WORKSTATION, str(checkout), "HEAD"),
        )
        facts, size, hex_result, ignored, tracked = yield (
            self.command_on(WORKSTATION, files.build_local_stat_command(str(token))),
            # These commands print only counts, never the token.
            self.command_on(WORKSTATION, f"wc -lc < {path}"),
            self.command_on(WORKSTATION, f"head -c 32 {path} | grep -cE '^[0-9a-fA-F]{{32}}$'"),
            location.build_git_command(self, f"check-ignore -q -- {path}"),
            or_unknown(self._query_tracked_by_git(location, path)),
        )
        return TokenFile(
            path=str(token),
            facts=value_or_unknown(lambda: files.read_file_stat(facts)),
            size=parse_or_unknown(
                size, lambda text: FileSize(*_parse_counts(_WC_COUNTS_PATTERN, text))
            ),
            starts_with_hex=value_or_unknown(
                lambda: _starts_with_hex(_require_exit_0_or_1(hex_result))
            ),
            ignored=value_or_unknown(lambda: _require_exit_0_or_1(ignored).rc == 0),
            tracked=tracked,
        )

    def _query_tracked_by_git(self, location: CheckoutLocation, path: str) -> Query[bool]:
        """Return whether the token is in Git's index or history, by path or by content."""
        git = partial(location.build_git_command, self)
        digest = build_git_command(location.path, f"hash-object --no-filters -- {path}")
        *listings, shallow = yield (
            git(f"ls-files -- {path}", _LITERAL_PATHSPECS_OPTION),
            # Only --full-history shows a file that a branch added and removed before its merge.
            git(f"log --all --full-history --format=%H -1 -- {path}", _LITERAL_PATHSPECS_OPTION),
            # A copy under another name exposes the same secret, so search for its digest.
            git(f'log --all --full-history -m --find-object="$({digest})" --format=%H -1'),
            git("rev-parse --is-shallow-repository"),
        )
        tracked = any(require_success(listing).text.strip() for listing in listings)
        if not tracked and parse_stdout(require_success(shallow), parse_git_boolean):
            message = "the checkout is a shallow clone, so older commits may contain the token"
            raise InconclusiveError(
                location.build_finding(message, Fix("fetch --unshallow origin"))
            )
        return tracked


def _parse_counts(pattern: re.Pattern[str], text: str) -> tuple[int, ...]:
    """Return the pattern's groups as integers, or raise `ParseError` if it does not match."""
    if (match := pattern.fullmatch(text)) is None:
        raise ParseError("not the expected counts")
    return tuple(map(int, match.groups()))


def _require_exit_0_or_1(result: Result) -> CommandResult:
    """Return the result of a command that exits 0 for yes and 1 for no, or raise an error."""
    output = require_executed(result)
    return output if output.rc == 1 else require_success(output)


def _starts_with_hex(result: CommandResult) -> bool:
    """Return whether the `grep -c` result shows that the token starts with 32 hex digits."""
    if result.stderr_lines:
        # The exit status of a pipeline does not show that its first command failed.
        details, hint = [stderr_reason(result)], Hint("run this as the account that owns it")
        raise InconclusiveError(
            Finding("the token cannot be read", where=WORKSTATION, details=details, hint=hint)
        )
    return parse_stdout(result, partial(_parse_counts, _GREP_COUNT_PATTERN)) == (1,)


def check_join_token_file(token_file: TokenFile) -> Findings:
    """Return a finding for each requirement that the join token file violates.

    It must have mode 600, contain one line of 32 hex characters, be ignored by Git, and never have
    been tracked.
    """
    findings = (
        Finding(problem, where=WORKSTATION, details=[token_file.path])
        for problem in _check_token_properties(token_file)
    )
    return combine_findings(
        findings,
        list_unknown_reasons(
            token_file.facts,
            token_file.size,
            token_file.starts_with_hex,
            token_file.ignored,
            token_file.tracked,
        ),
    )


def _check_token_properties(token_file: TokenFile) -> Iterator[str]:
    """Yield a finding for each problem with the token's type, mode, format or Git status."""
    facts, size = token_file.facts, token_file.size
    if facts is None:
        yield Finding("the join token file does not exist", hint=_TOKEN_IN_USE_HINT)
        return
    if not isinstance(facts, Unknown) and facts.kind != "regular file":
        message = f"the join token is a {excerpt(facts.kind)}"
        yield Finding(message, expected="must be a regular file", hint=_TOKEN_IN_USE_HINT)
    if not isinstance(facts, Unknown) and facts.mode != 0o600:
        hint: Hint = Fix(f"tell the lead, then run: chmod 600 {quote_path(token_file.path)}")
        yield Finding(
            f"the join token has mode {facts.mode:04o}", expected="must be 0600", hint=hint
        ).copy_with(shows=Cause.EXPOSED_KEY if facts.mode & 0o044 else "")
    # Only a single newline may follow the 32 characters.
    is_well_formed = token_file.starts_with_hex and size in {(0, 32), (1, 33)}
    if not (
        isinstance(size, Unknown)
        or isinstance(token_file.starts_with_hex, Unknown)
        or is_well_formed
    ):
        expected = "must be one line of 32 hex characters"
        yield Finding(
            f"the join token is malformed ({size.bytes} bytes)",
            expected=expected,
            hint=_TOKEN_IN_USE_HINT,
        )
    if token_file.ignored is False:
        yield Finding("Git does not ignore the join token", hint=Fix("add it to .gitignore"))
    if token_file.tracked is True:
        hint = Hint("treat the token as exposed, and tell the lead")
        yield Finding(
            "Git tracks or once tracked the join token, by this name or another", hint=hint
        ).copy_with(shows=Cause.EXPOSED_KEY)
