"""Checks that Git checkouts are clean, on origin/main and have their commits (0.1, 0.2, E.0).

Plain `git status` is not enough, because it hides changes to files marked "assume unchanged".
"""

import re
from collections.abc import Callable, Iterable
from dataclasses import dataclass, replace
from functools import partial
from pathlib import PurePosixPath
from typing import Any, Final

from rke2_acceptance.cluster.queries.findings import (
    Diagnose,
    Finding,
    Findings,
    Fix,
    Hint,
    Level,
    check_all,
    combine_findings,
)
from rke2_acceptance.cluster.queries.host.files import quote_path
from rke2_acceptance.cluster.queries.host.git import (
    build_git_command,
    parse_commit_id,
    parse_git_boolean,
    parse_git_status,
    parse_hidden_paths,
    parse_work_tree_prefix,
)
from rke2_acceptance.cluster.queries.host.partial_results import (
    list_unknown_reasons,
    parse_or_unknown,
)
from rke2_acceptance.cluster.queries.identities import identify
from rke2_acceptance.cluster.queries.query import Observer, Query, query
from rke2_acceptance.cluster.queries.requests import WORKSTATION
from rke2_acceptance.cluster.queries.results import (
    ParseError,
    Unknown,
    excerpt,
    format_exit_status,
    format_request,
    parse_stdout,
    require_executed,
    require_known,
    require_success,
    value_or_unknown,
)
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.preconditions.finding_helpers import (
    build_missing_setting_finding,
    truncate_detail_lines,
)
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.cluster.queries.requests import CommandResult, HostCommand, Result
lazy from rke2_acceptance.common.findings.attestations import Attestation

# The reviewed branch as last fetched. The full name keeps a branch or tag from shadowing it.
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
# These options override the checkout's configuration. Git examines the files themselves with all
# of their stat data, quotes names, shows untracked files and submodule changes, and writes nothing.
_STRICT_GIT_OPTIONS = (
    "--no-optional-locks -c core.fsmonitor=false -c core.trustctime=true -c core.checkStat=default "
    "-c core.quotePath=true "
)
_STATUS_ARGUMENTS = "status --porcelain --untracked-files=normal --ignore-submodules=none"
_UNTRACKED_PREFIX = "?? "
# Ansible loads these files although no tracked file names them.
_LOADED_BY_ANSIBLE = re.compile(
    r"\b(?:group|host)_vars/"
    r"|[ /]ansible\.cfg$"
    r"|\broles/[^/]+/(?:defaults|handlers|meta|tasks|vars)/(?:main(?:\.ya?ml|\.json|/.*)?)?$"
)
_UNSHALLOW_ARGUMENTS = Fix("fetch --unshallow origin")

REQUIRED_ADR_FILES: Final = ("ADR-0004-rke2-api-endpoint.md", "ADR-0005-cilium-first-addon.md")
RKE2_ANSIBLE_ROLES: Final = ("rke2-server", "rke2-agent")


@dataclass(frozen=True, slots=True)
class CheckoutLocation:
    """The host and path of a checkout, and the commit that must be HEAD or an ancestor of it."""

    host: str
    path: str
    commit: str

    def __str__(self) -> str:
        return f"{self.host}:{self.path}"

    def build_git_command(
        self, observer: Observer, arguments: str, options: str = ""
    ) -> HostCommand:
        """Build a request that runs Git with these arguments in the checkout."""
        return observer.command_on(self.host, build_git_command(self.path, arguments, options))

    def build_finding(self, observed: str, git_hint: str, *details: str) -> Finding:
        """Build a finding whose hint runs Git with the arguments `git_hint` in the checkout.

        The hint is a `Fix` if `git_hint` is one, and a `Diagnose` otherwise.
        """
        command = f"on {self.host}: git -C {quote_path(self.path)} {git_hint}"
        hint = Fix(command) if isinstance(git_hint, Fix) else Diagnose(command)
        return Finding(observed, where=self.host, hint=hint, details=details)


@dataclass(frozen=True, slots=True)
class NoCheckout:
    """The result of querying a location where Git finds no checkout."""

    finding: Finding
    location: CheckoutLocation


@dataclass(frozen=True, slots=True)
class Checkout:
    """The state of a checkout. Each attribute can be `Unknown` independently of the others.

    Attributes:
        head: the ID of the checked-out commit.
        contains_commit: whether the required commit is HEAD or an ancestor of it.
        reviewed: whether HEAD is `REVIEWED_REF` or an ancestor of it.
        changes: the lines of `git status --porcelain`, without the files that OpenTofu leaves;
            unknown if Git is set to skip some files.
        applied_changes: the same, without the untracked files that no playbook loads.
        tracked_changes: the same, without any untracked file.
    """

    location: CheckoutLocation
    head: str | Unknown
    contains_commit: bool | Unknown
    reviewed: bool | Unknown
    changes: tuple[str, ...] | Unknown
    applied_changes: tuple[str, ...] | Unknown = ()
    tracked_changes: tuple[str, ...] | Unknown = ()


def get_bastion_checkout_location(cluster: Cluster) -> CheckoutLocation:
    """Return the location of the bastion's infrastructure checkout (runbook 0 item 9)."""
    return CheckoutLocation(
        cluster.admin_host,
        cluster.operations.get("infrastructure", "~/wetopi-infrastructure"),
        cluster.commits.get("infrastructure", "HEAD"),
    )


def query_checkout(observer: Observer, location: CheckoutLocation) -> Query[Checkout | NoCheckout]:
    """Return the state of the checkout, or `NoCheckout` if there is none.

    Raises:
        InconclusiveError: it cannot even be determined whether there is a checkout.
    """
    git = partial(location.build_git_command, observer)
    head, shallow, resolved, contains, reviewed, inside, status, hidden = yield (
        git("rev-parse HEAD"),
        git("rev-parse --is-shallow-repository"),
        git(f"rev-parse --verify {location.commit}^{{commit}}"),
        git(f"merge-base --is-ancestor {location.commit} HEAD"),
        git(f"merge-base --is-ancestor HEAD {REVIEWED_REF}"),
        git("rev-parse --is-inside-work-tree --show-prefix"),
        git(_STATUS_ARGUMENTS, _STRICT_GIT_OPTIONS),
        git("ls-files -v | grep -v '^H '", _STRICT_GIT_OPTIONS),
    )
    if require_executed(head).rc == _GIT_EXIT_FATAL and (
        match := _match_stderr_line(head, _NO_CHECKOUT_LINE)
    ):
        hint = Fix(f"clone the repository to {location.path} (runbook 0 item 9)")
        finding = Finding(
            "there is no checkout", where=location.host, hint=hint, details=[excerpt(match[0])]
        )
        return NoCheckout(finding, location)
    if head.rc == _GIT_EXIT_FATAL and (match := _match_stderr_line(head, _GIT_ERROR_LINE)):
        raise InconclusiveError(
            location.build_finding("Git cannot read the checkout", "status", excerpt(match[0]))
        )
    missing_setting = build_missing_setting_finding(
        observer.cluster, "what the checkout must contain", "`commits: {infrastructure: COMMIT}`"
    )
    read_contains = partial(_contains_commit, location, contains, resolved, shallow)
    list_changes = partial(_list_uncommitted_changes, location, inside, status, hidden)
    is_left_by_tofu = partial(_is_left_by_tofu, cluster=observer.cluster)
    return Checkout(
        location,
        head=parse_or_unknown(head, parse_commit_id),
        contains_commit=Unknown(missing_setting)
        if location.commit == "HEAD"
        else value_or_unknown(read_contains),
        reviewed=value_or_unknown(lambda: _is_reviewed(location, reviewed, shallow, status)),
        changes=value_or_unknown(lambda: list_changes(is_left_by_tofu)),
        applied_changes=value_or_unknown(lambda: list_changes(_is_stray_file)),
        tracked_changes=value_or_unknown(lambda: list_changes(_is_untracked)),
    )


def _contains_commit(
    location: CheckoutLocation, ancestry: Result, resolved_commit: Result, shallow: Result
) -> bool:
    """Return whether Git's results show the required commit as HEAD or an ancestor of it."""
    missing = _find_unknown_revision(require_executed(ancestry))
    if missing == location.commit and not parse_stdout(require_success(shallow), parse_git_boolean):
        # If the complete history lacks the commit, HEAD cannot descend from it.
        return False
    if missing:
        reason = "this is inconclusive: the clone is shallow, or nothing is checked out"
        raise InconclusiveError(
            location.build_finding(
                f"the checkout lacks {excerpt(missing)}", _UNSHALLOW_ARGUMENTS, reason
            )
        )
    commit_id = parse_stdout(require_success(resolved_commit), parse_commit_id)
    if not commit_id.startswith(location.commit):
        message = (
            f"{location.commit} is also a branch or tag at {commit_id[:12]}, which must be removed"
        )
        raise InconclusiveError(location.build_finding(message, f"show-ref {location.commit}"))
    return _is_ancestor(location, ancestry, shallow)


def _is_reviewed(
    location: CheckoutLocation, ancestry: Result, shallow: Result, status: Result
) -> bool:
    """Return whether Git's results show that HEAD is in the history of origin/main."""
    if missing := _find_unknown_revision(require_executed(ancestry)):
        # A fetch does not repair a checkout that Git cannot read.
        require_success(status)
        raise InconclusiveError(
            location.build_finding(f"the checkout has no {excerpt(missing)}", Fix("fetch origin"))
        )
    return _is_ancestor(location, ancestry, shallow)


def _is_ancestor(location: CheckoutLocation, ancestry: Result, shallow: Result) -> bool:
    """Return the result of `git merge-base --is-ancestor`. A shallow "no" is inconclusive."""
    descends = _require_exit_0_or_1(location, ancestry).rc == 0
    if not descends and parse_stdout(require_success(shallow), parse_git_boolean):
        raise InconclusiveError(
            location.build_finding("the checkout is a shallow clone", _UNSHALLOW_ARGUMENTS)
        )
    return descends


def _list_uncommitted_changes(
    location: CheckoutLocation,
    work_tree: Result,
    status: Result,
    hidden_files: Result,
    is_ignored: Callable[[str], bool],
) -> tuple[str, ...]:
    """Return the lines of `git status`, or raise `InconclusiveError` if it may hide changes."""
    subdirectory = parse_stdout(require_success(work_tree), parse_work_tree_prefix)
    if subdirectory is None:
        message = "Git's work tree is not the checkout's directory"
        raise InconclusiveError(
            location.build_finding(message, Fix("config --unset core.worktree"))
        )
    lines = parse_stdout(require_success(status), parse_git_status)
    if changes := tuple(line for line in lines if not is_ignored(line)):
        return changes
    if subdirectory:
        # From a subdirectory, Git does not list the skipped files in the rest of the checkout.
        message = (
            f"the inventory names subdirectory {excerpt(subdirectory)} of a checkout, must be "
            f"its root"
        )
        raise InconclusiveError(location.build_finding(message, "rev-parse --show-toplevel"))
    if paths := parse_stdout(_require_exit_0_or_1(location, hidden_files), parse_hidden_paths):
        message = "Git is set to skip some files, which may have changed"
        hint = Fix("update-index --no-assume-unchanged --no-skip-worktree FILE")
        raise InconclusiveError(
            identify(location.build_finding(message, hint, *truncate_detail_lines(paths)), paths)
        )
    return ()


def _is_untracked(status_line: str) -> bool:
    """Return whether a line of `git status` is an untracked file or directory."""
    return status_line.startswith(_UNTRACKED_PREFIX)


def _is_stray_file(status_line: str) -> bool:
    """Return whether a line of `git status` is an untracked file that Ansible would not load."""
    return _is_untracked(status_line) and not _LOADED_BY_ANSIBLE.search(status_line)


def _is_left_by_tofu(status_line: str, cluster: Cluster) -> bool:
    """Return whether a line of `git status` is the untracked plan, or a file of `tofu init`.

    Phase F tells the operator to create these files in the checkout, and to keep them there.
    """
    if cluster.tofu is None or not _is_untracked(status_line):
        return False
    path = "/" + status_line.removeprefix(_UNTRACKED_PREFIX).strip('"')
    names = (PurePosixPath(cluster.tofu.plan).name, ".terraform/", ".terraform.lock.hcl")
    return any(path.endswith(f"/{name}") for name in names)


def _require_exit_0_or_1(location: CheckoutLocation, result: Result) -> CommandResult:
    """Return the result if Git exited 0 or 1 without an error, or raise `InconclusiveError`."""
    output = require_executed(result)
    if output.rc not in {0, 1} or _match_stderr_line(output, _GIT_ERROR_LINE):
        message = f"Git failed with {format_exit_status(output)}"
        raise InconclusiveError(
            location.build_finding(message, "status", format_request(output.request))
        )
    return output


def _find_unknown_revision(result: CommandResult) -> str | None:
    """Return the revision that Git rejected as unknown, or None if it rejected none."""
    match = _match_stderr_line(result, _UNKNOWN_COMMIT_LINE)
    return (
        match["name"]
        if match
        and result.rc == _GIT_EXIT_FATAL
        and not _match_stderr_line(result, _AMBIGUOUS_ID_LINE)
        else None
    )


def _match_stderr_line(result: CommandResult, pattern: re.Pattern[str]) -> re.Match[str] | None:
    """Return the match of the first stderr line that fits the pattern, ignoring shell noise."""
    return next(filter(None, map(pattern.fullmatch, result.stderr_text.splitlines())), None)


def check_checkout_clean_and_reviewed(checkout: Checkout | NoCheckout | Unknown) -> Findings:
    """Return findings unless the checkout is clean, on origin/main and has the commit."""
    if isinstance(checkout, Unknown):
        raise InconclusiveError(checkout.reason)
    if isinstance(checkout, NoCheckout):
        return (checkout.finding,)
    location, findings = checkout.location, []
    prefix = (
        f"the checkout is at {checkout.head[:12] if isinstance(checkout.head, str) else 'HEAD'}"
    )
    if checkout.contains_commit is False:
        message = f"{prefix}, neither {location.commit} nor a descendant"
        pull = f"checkout main &&\ngit -C {quote_path(location.path)} pull --ff-only"
        findings.append(
            location.build_finding(message, Fix(pull), "review what was applied from it")
        )
    if checkout.reviewed is False:
        findings.append(
            location.build_finding(
                f"{prefix}, not on origin/main as last fetched",
                Fix("fetch origin"),
                "if a fetch does not help, have the commit merged, or check out origin/main",
            )
        )
    if not isinstance(checkout.changes, Unknown) and checkout.changes:
        message = "the checkout has uncommitted changes"
        finding = location.build_finding(
            message, "status", *truncate_detail_lines(checkout.changes)
        )
        findings.append(identify(finding, checkout.changes))
    return combine_findings(
        findings,
        list_unknown_reasons(
            checkout.head, checkout.contains_commit, checkout.reviewed, checkout.changes
        ),
    )


def without_untracked_files(
    checkout: Checkout | NoCheckout | Unknown,
) -> Checkout | NoCheckout | Unknown:
    """Return the checkout without the untracked files that do not affect what is applied."""
    if isinstance(checkout, Checkout):
        return replace(checkout, changes=checkout.applied_changes)
    return checkout


def list_untracked_file_warnings(checkout: Checkout | NoCheckout | Unknown) -> Findings:
    """Return a warning about the files that `without_untracked_files` leaves out."""
    if not isinstance(checkout, Checkout) or isinstance(checkout.changes, Unknown):
        return ()
    lines = filter(_is_stray_file, checkout.changes)
    hint = Hint("move them away before phases F and G, which need a clean checkout")
    return _warn_about_untracked_files(checkout.location, lines, hint)


def allow_untracked_files[CheckoutT: Checkout | NoCheckout | Unknown](
    checkout: CheckoutT,
) -> tuple[CheckoutT | Checkout, Findings]:
    """Return the checkout without any of its untracked files, and a warning about them.

    The gates use this once the Definition of Done was met, because everything is applied by then.
    """
    if not isinstance(checkout, Checkout) or isinstance(checkout.changes, Unknown):
        return checkout, ()
    lines = filter(_is_untracked, checkout.changes)
    hint = Hint(
        "commit or remove them before you run Ansible or OpenTofu there, which may load them"
    )
    warnings = _warn_about_untracked_files(checkout.location, lines, hint)
    tracked = checkout.tracked_changes
    return replace(checkout, changes=tracked, applied_changes=tracked), warnings


def _warn_about_untracked_files(
    location: CheckoutLocation, status_lines: Iterable[str], hint: Hint
) -> Findings:
    """Return a warning that lists these untracked files, if there are any."""
    paths = [line.removeprefix(_UNTRACKED_PREFIX) for line in status_lines]
    if not paths:
        return ()
    details = truncate_detail_lines(paths)
    warning = Finding(
        f"{location} has untracked files", details=details, hint=hint, level=Level.WARN
    )
    return (warning,)


def check_checkout_on_clean_main(
    checkout: Checkout | NoCheckout | Unknown, *, allow_untracked: bool = False
) -> Findings:
    """Return findings unless the checkout is clean and on origin/main.

    This shows that the files that a gate reads there are reviewed. Gates 0.2 and E.0 check for the
    required commit. With `allow_untracked`, untracked files are only a warning.
    """
    if not isinstance(checkout, Checkout):
        return check_checkout_clean_and_reviewed(checkout)
    checkout = replace(checkout, contains_commit=True)
    warnings: Findings = ()
    if allow_untracked:
        checkout, warnings = allow_untracked_files(checkout)
    return check_checkout_clean_and_reviewed(checkout) or warnings


def summarize_checkout(checkout: Checkout | NoCheckout) -> dict[str, Any]:
    """Return the location and HEAD of the checkout, which the runbook says to record."""
    head = "no checkout" if isinstance(checkout, NoCheckout) else checkout.head
    return {
        "checkout": str(checkout.location),
        "head": "not known" if isinstance(head, Unknown) else head,
    }


@dataclass(frozen=True, slots=True)
class CheckoutWithPaths:
    """A checkout on the workstation, and a list of paths that was queried from it."""

    checkout: Checkout | NoCheckout
    paths: tuple[str, ...] | Unknown


class Checkouts(Observer):
    """Queries about the checkouts on the workstation and the bastion."""

    @query
    def infrastructure(self) -> Query[CheckoutWithPaths]:
        """Return the playbooks' checkout, with the paths that the required commit changed."""
        # Comparing with the first parent also shows the changes that a merge commit brought in.
        return self._query_checkout_with_paths(
            "infrastructure", "diff --name-only {commit}^1 {commit}"
        )

    @query
    def docs(self) -> Query[CheckoutWithPaths]:
        """Return the checkout of the design documents, with the paths at its HEAD."""
        return self._query_checkout_with_paths("docs", "ls-tree -r --name-only HEAD")

    @query
    def bastion_checkout(self) -> Query[Checkout | NoCheckout]:
        """Return the bastion's checkout, from which phases E to G are applied."""
        return query_checkout(self, get_bastion_checkout_location(self.cluster))

    @query
    def tofu_plan_checkout(self) -> Query[Checkout | NoCheckout]:
        """Return the checkout on the machine where the OpenTofu plan was created."""
        if self.cluster.tofu and self.cluster.tofu.on_workstation:
            return (yield from self.infrastructure.subquery()).checkout
        return (yield from self.bastion_checkout.subquery())

    def _query_checkout_with_paths(self, name: str, git_arguments: str) -> Query[CheckoutWithPaths]:
        """Return the named workstation checkout, with the paths that a Git command lists."""
        path, commit = self.cluster.controller.get(name), self.cluster.commits.get(name)
        if not (path and commit):
            keys = f"`controller: {{{name}: PATH}}` and `commits: {{{name}: COMMIT}}`"
            description = f"where the {name} checkout is and what it must contain"
            raise InconclusiveError(build_missing_setting_finding(self.cluster, description, keys))
        location = CheckoutLocation(WORKSTATION, str(path), commit)
        checkout, paths = yield (
            query_checkout(self, location),
            location.build_git_command(self, git_arguments.format(commit=commit)),
        )
        return CheckoutWithPaths(checkout, parse_or_unknown(paths, parse_git_paths))


def parse_git_paths(text: str) -> tuple[str, ...]:
    """Parse a non-empty list of paths from Git, one per line."""
    paths = tuple(text.splitlines())
    if not paths or not all(paths):
        raise ParseError("not a list of paths")
    return paths


def require_adrs_attested(get_statement: Callable[[], Attestation], cluster: Cluster) -> None:
    """Raise `InconclusiveError` unless a person has attested that the decisions are merged."""
    try:
        get_statement()
    except InconclusiveError as error:
        path = cluster.controller.get("docs")
        details = [
            f"there is no checkout at {path}" if path else "the inventory names no checkout",
            "to have this measured instead, clone the docs and set `controller.docs`",
        ]
        raise InconclusiveError(Finding(str(error), details=details)) from None


def check_required_adrs_merged(docs: CheckoutWithPaths) -> Findings:
    """Return findings unless HEAD contains both ADR files and the commit that merged them."""
    checkout, findings = docs.checkout, []
    if isinstance(checkout, NoCheckout):
        return (checkout.finding,)
    if checkout.contains_commit is False:
        message = f"the docs lack {checkout.location.commit}, which merged ADR-0004 and ADR-0005"
        findings.append(checkout.location.build_finding(message, Fix("pull --ff-only")))
    if not isinstance(docs.paths, Unknown):
        findings += [
            checkout.location.build_finding(
                f"the docs have no decisions/{name}", f"log -- '*{name}'"
            )
            for name in REQUIRED_ADR_FILES
            if not any(f"/{path}".endswith(f"/decisions/{name}") for path in docs.paths)
        ]
    return combine_findings(
        findings, list_unknown_reasons(checkout.head, checkout.contains_commit, docs.paths)
    )


def check_infrastructure_checkout(infrastructure: CheckoutWithPaths) -> Findings:
    """Return findings unless the checkout is clean, reviewed and has the fix to both roles."""
    return check_all(
        lambda: check_checkout_clean_and_reviewed(infrastructure.checkout),
        lambda: _check_fix_touches_both_roles(infrastructure),
    )


def _check_fix_touches_both_roles(infrastructure: CheckoutWithPaths) -> Findings:
    """Return a finding for each RKE2 role whose tasks the required commit does not change."""
    if (
        isinstance(infrastructure.checkout, NoCheckout)
        or infrastructure.checkout.contains_commit is False
    ):
        return ()
    location, fix = infrastructure.checkout.location, infrastructure.checkout.location.commit
    return tuple(
        location.build_finding(
            f"fix {fix} does not touch the tasks of role {role}", f"show {fix} --stat"
        )
        for role in RKE2_ANSIBLE_ROLES
        if not any(f"/{role}/tasks/" in f"/{path}" for path in require_known(infrastructure.paths))
    )
