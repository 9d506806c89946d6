"""A Git checkout: on the reviewed line, with the commit it must have, and clean (0.2, E.0).

Plain `git status` is not enough: it calls a changed file clean that is "assumed unchanged".
"""

from __future__ import annotations

import re
from dataclasses import dataclass, replace
from functools import partial
from typing import TYPE_CHECKING, Any

from rke2_acceptance.components.preconditions.finding_helpers import (
    build_missing_setting_finding,
    truncate_detail_lines,
)
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Finding, Findings, combine_findings
from rke2_acceptance.queries.host.files import quote_path
from rke2_acceptance.queries.host.git import (
    build_git_command,
    parse_commit_id,
    parse_git_boolean,
    parse_git_status,
    parse_hidden_paths,
    parse_work_tree_prefix,
)
from rke2_acceptance.queries.host.partial_results import list_unknown_reasons, parse_or_unknown
from rke2_acceptance.queries.results import (
    Unknown,
    excerpt,
    format_exit_status,
    format_request,
    parse_stdout,
    require_executed,
    require_success,
    value_or_unknown,
)

if TYPE_CHECKING:
    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.queries.query import Observer, Query
    from rke2_acceptance.queries.requests import CommandResult, HostCommand, Result

# The reviewed line as it was last fetched. In full, so that no branch or tag stands for it.
REVIEWED_REF = "refs/remotes/origin/main"
# `not a git repository: PATH` is a damaged checkout, not the absence of one.
_NO_CHECKOUT_LINE = re.compile(
    r"fatal: (?:cannot change to '.*': (?:No such file or directory|Not a directory)"
    r"|not a git repository \(or any .*)"
)
_AMBIGUOUS_ID_LINE = re.compile(r"error: short object ID \S+ is ambiguous")
_GIT_ERROR_LINE = re.compile(r"(?:fatal|error): .*")
_GIT_EXIT_FATAL = 128
_UNKNOWN_COMMIT_LINE = re.compile(r"fatal: Not a valid (?:object|commit) name (?P<name>\S+)")
# Whatever the checkout's configuration says: the files are looked at, all of what the system tells
# of them, and names are quoted, what Git does not track and what changed in submodules is shown,
# and nothing is written.
_STRICT_GIT_OPTIONS = (
    "--no-optional-locks -c core.fsmonitor=false -c core.trustctime=true -c core.checkStat=default "
    "-c core.quotePath=true "
)
_STATUS_ARGUMENTS = "status --porcelain --untracked-files=normal --ignore-submodules=none"
_UNSHALLOW_ARGUMENTS = "fetch --unshallow origin"


@dataclass(frozen=True, slots=True)
class CheckoutLocation:
    """Where a checkout is looked for, and the commit that must be its HEAD or an ancestor of it."""

    host: str
    path: str
    commit: str

    def __str__(self) -> str:
        return f"{self.host}:{self.path}"

    def build_git_command(
        self, observer: Observer, arguments: str, options: str = ""
    ) -> HostCommand:
        """That question to Git there."""
        return observer.command_on(self.host, build_git_command(self.path, arguments, options))

    def build_finding(self, observed: str, git_hint: str, *details: str) -> Finding:
        """What is seen of it; `git_hint` is what to tell Git there."""
        git_hint = f"on {self.host}: git -C {quote_path(self.path)} {git_hint}"
        return Finding(observed, where=self.host, hint=git_hint, details=details)


@dataclass(frozen=True, slots=True)
class NoCheckout:
    """Git answered that there is no checkout."""

    finding: Finding
    location: CheckoutLocation


@dataclass(frozen=True, slots=True)
class Checkout:
    """A checkout; each part is known or not by itself.

    Attributes:
        head: id of the commit that is checked out.
        contains_commit: the place's commit is that one or an ancestor of it.
        reviewed: HEAD is `REVIEWED_REF` or an ancestor of it.
        changes: what `git status --porcelain` lists; not known where Git was told not to look.
    """

    location: CheckoutLocation
    head: str | Unknown
    contains_commit: bool | Unknown
    reviewed: bool | Unknown
    changes: tuple[str, ...] | Unknown


def get_bastion_checkout_location(cluster: Cluster) -> CheckoutLocation:
    """The infrastructure checkout on the bastion (runbook 0 item 9)."""
    return CheckoutLocation(
        cluster.bastion.name,
        cluster.operations.get("infrastructure", "~/wetopi-infrastructure"),
        cluster.commits.get("infrastructure", "HEAD"),
    )


def query_checkout(observer: Observer, location: CheckoutLocation) -> Query[Checkout | NoCheckout]:
    """Ask Git; undecided only if it is not even known whether there is a checkout."""
    ask = partial(location.build_git_command, observer)
    head, shallow, named, contains, reviewed, inside, status, hidden = yield (
        ask("rev-parse HEAD"),
        ask("rev-parse --is-shallow-repository"),
        ask(f"rev-parse --verify {location.commit}^{{commit}}"),
        ask(f"merge-base --is-ancestor {location.commit} HEAD"),
        ask(f"merge-base --is-ancestor HEAD {REVIEWED_REF}"),
        ask("rev-parse --is-inside-work-tree --show-prefix"),
        ask(_STATUS_ARGUMENTS, _STRICT_GIT_OPTIONS),
        ask("ls-files -v | grep -v '^H '", _STRICT_GIT_OPTIONS),
    )
    if require_executed(head).rc == _GIT_EXIT_FATAL and (
        said := _match_stderr_line(head, _NO_CHECKOUT_LINE)
    ):
        look = f"clone it to {location.path} (runbook 0 item 9)"
        none = Finding(
            "there is no checkout", where=location.host, hint=look, details=[excerpt(said[0])]
        )
        return NoCheckout(none, location)
    if head.rc == _GIT_EXIT_FATAL and (said := _match_stderr_line(head, _GIT_ERROR_LINE)):
        raise InconclusiveError(
            location.build_finding("Git cannot read the checkout", "status", excerpt(said[0]))
        )
    unnamed = build_missing_setting_finding(
        observer.cluster, "what the checkout must contain", "`commits: {infrastructure: COMMIT}`"
    )
    has_it = partial(_contains_commit, location, contains, named, shallow)
    return Checkout(
        location,
        head=parse_or_unknown(head, parse_commit_id),
        contains_commit=Unknown(unnamed) if location.commit == "HEAD" else value_or_unknown(has_it),
        reviewed=value_or_unknown(lambda: _is_reviewed(location, reviewed, shallow)),
        changes=value_or_unknown(
            lambda: _list_uncommitted_changes(location, inside, status, hidden)
        ),
    )


def _contains_commit(
    location: CheckoutLocation, ancestry: Result, resolved_commit: Result, shallow: Result
) -> bool:
    missing = _find_unknown_revision(require_executed(ancestry))
    if missing == location.commit and not parse_stdout(require_success(shallow), parse_git_boolean):
        # A whole history that does not have the commit cannot descend from it.
        return False
    if missing:
        why = "that proves nothing: its history is cut off, or nothing is checked out"
        raise InconclusiveError(
            location.build_finding(
                f"the checkout lacks {excerpt(missing)}", _UNSHALLOW_ARGUMENTS, why
            )
        )
    found = parse_stdout(require_success(resolved_commit), parse_commit_id)
    if not found.startswith(location.commit):
        seen = f"{location.commit} is the name of a branch or a tag at {found[:12]}, which must go"
        raise InconclusiveError(location.build_finding(seen, f"show-ref {location.commit}"))
    return _is_ancestor(location, ancestry, shallow)


def _is_reviewed(location: CheckoutLocation, ancestry: Result, shallow: Result) -> bool:
    if missing := _find_unknown_revision(require_executed(ancestry)):
        raise InconclusiveError(
            location.build_finding(f"the checkout knows no {excerpt(missing)}", "fetch origin")
        )
    return _is_ancestor(location, ancestry, shallow)


def _is_ancestor(location: CheckoutLocation, ancestry: Result, shallow: Result) -> bool:
    descends = _require_exit_0_or_1(location, ancestry).rc == 0
    if not descends and parse_stdout(require_success(shallow), parse_git_boolean):
        raise InconclusiveError(
            location.build_finding("the checkout's history is cut off", _UNSHALLOW_ARGUMENTS)
        )
    return descends


def _list_uncommitted_changes(
    location: CheckoutLocation, work_tree: Result, status: Result, hidden_files: Result
) -> tuple[str, ...]:
    below = parse_stdout(require_success(work_tree), parse_work_tree_prefix)
    if below is None:
        seen = "Git looks at another work tree than the checkout's folder"
        raise InconclusiveError(location.build_finding(seen, "config --unset core.worktree"))
    if changes := parse_stdout(require_success(status), parse_git_status):
        return changes
    if below:
        # What is hidden elsewhere in it does not show there.
        seen = f"the inventory's folder is {excerpt(below)} of a checkout, must be its top"
        raise InconclusiveError(location.build_finding(seen, "rev-parse --show-toplevel"))
    if paths := parse_stdout(_require_exit_0_or_1(location, hidden_files), parse_hidden_paths):
        seen = "Git was told not to look at some files, which may be changed"
        look = "update-index --no-assume-unchanged --no-skip-worktree FILE"
        raise InconclusiveError(location.build_finding(seen, look, *truncate_detail_lines(paths)))
    return ()


def _require_exit_0_or_1(location: CheckoutLocation, result: Result) -> CommandResult:
    output = require_executed(result)
    if output.rc not in {0, 1} or _match_stderr_line(output, _GIT_ERROR_LINE):
        seen = f"Git fails with {format_exit_status(output)}"
        raise InconclusiveError(
            location.build_finding(seen, "status", format_request(output.request))
        )
    return output


def _find_unknown_revision(result: CommandResult) -> str | None:
    """The name that Git does not know, if that is its answer."""
    match = _match_stderr_line(result, _UNKNOWN_COMMIT_LINE)
    return (
        match["name"]
        if match
        and result.rc == _GIT_EXIT_FATAL
        and not _match_stderr_line(result, _AMBIGUOUS_ID_LINE)
        else None
    )


def _match_stderr_line(result: CommandResult, pattern: re.Pattern[str]) -> re.Match[str] | None:
    """The first line of stderr of that form; others may be noise of the shell."""
    return next(filter(None, map(pattern.fullmatch, result.stderr_text.splitlines())), None)


def check_checkout_clean_and_reviewed(checkout: Checkout | NoCheckout | Unknown) -> Findings:
    """HEAD is the commit or a descendant of it, on origin/main, and nothing is changed."""
    if isinstance(checkout, Unknown):
        raise InconclusiveError(checkout.reason)
    if isinstance(checkout, NoCheckout):
        return (checkout.finding,)
    place, found = checkout.location, []
    at = f"the checkout is at {checkout.head[:12] if isinstance(checkout.head, str) else 'HEAD'}"
    if checkout.contains_commit is False:
        said = f"{at}, neither {place.commit} nor a descendant"
        pull = f"checkout main &&\ngit -C {quote_path(place.path)} pull --ff-only"
        found.append(place.build_finding(said, pull, "look at what was applied from it"))
    if checkout.reviewed is False:
        found.append(
            place.build_finding(f"{at}, not on origin/main as it was fetched", "fetch origin")
        )
    if not isinstance(checkout.changes, Unknown) and checkout.changes:
        said = "the checkout has changes that are not committed"
        found.append(place.build_finding(said, "status", *truncate_detail_lines(checkout.changes)))
    return combine_findings(
        found,
        list_unknown_reasons(
            checkout.head, checkout.contains_commit, checkout.reviewed, checkout.changes
        ),
    )


def check_checkout_on_clean_main(checkout: Checkout | NoCheckout, cluster: Cluster) -> Findings:
    """What a gate reads there is reviewed now; what it must contain is for 0.2 and E.0."""
    if isinstance(checkout, NoCheckout):
        return check_checkout_clean_and_reviewed(checkout)
    changes = checkout.changes
    if cluster.tofu and not isinstance(changes, Unknown):
        # The saved plan lies there on purpose.
        plan = f"/{cluster.tofu.plan}"
        changes = tuple(e for e in changes if not (e.startswith("?? ") and e.endswith(plan)))
    return check_checkout_clean_and_reviewed(
        replace(checkout, contains_commit=True, changes=changes)
    )


def summarize_checkout(checkout: Checkout | NoCheckout) -> dict[str, Any]:
    """What the runbook says to record of it."""
    head = "no checkout" if isinstance(checkout, NoCheckout) else checkout.head
    return {
        "checkout": str(checkout.location),
        "head": "not known" if isinstance(head, Unknown) else head,
    }
