"""The steps that lead from two mixed copies of a log back to one that works.

Two hash chains cannot be merged, so one copy loses. What only that copy knows, such as a failed
gate or an open undo, has to be read before it is given up. The suite itself changes nothing.
"""

import shlex
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import suppress
from itertools import count
from pathlib import Path

from rke2_acceptance.records.applylog.anchors import Verification
from rke2_acceptance.records.applylog.chain import LOG_FILE, GitConflict, format_log_command
from rke2_acceptance.records.applylog.errors import RecordError
from rke2_acceptance.records.applylog.holder import find_logged_difference
from rke2_acceptance.records.applylog.record import LineKind, LogLine
from rke2_acceptance.records.applylog.state.history import LOG_PAGE_FILE
from rke2_acceptance.records.report import layout

_GIT_TIMEOUT_SECONDS = 30

_Step = tuple[str, str]
"""A sentence and the command that carries it out, which may be empty."""
_LAST_STEP = ("Repeat the gates that have failed in the copy, because this log may say PASS.", "")


def format_fork_lines(verification: Verification) -> Iterator[str]:
    """Yield the causes of conflict markers or of reports that do not match, and the way on."""
    yield from layout.wrap_text(
        "",
        "Either two people have each continued a copy of this log, or it was tampered with. "
        "If nobody has used another copy, keep the directory as evidence and tell the lead. "
        "Otherwise one copy has to be given up:",
    )
    for number, (text, command) in enumerate(_list_steps(verification), start=1):
        yield from layout.wrap_text(f"  {number}. ", text)
        if command:
            yield f"     {command}"


def _list_steps(verification: Verification) -> Iterator[_Step]:
    """Yield the steps that keep the losing copy, show what is open in it, and take the other."""
    folder = verification.path.parent
    candidates = (folder.parent / f"aside-{number}" for number in count(1))
    aside = next(path for path in candidates if not path.exists())
    copy = aside / folder.name
    git = f"git -C {_quote(folder)}"
    yield (
        "Copy the whole directory aside:",
        f"mkdir -m 700 {_quote(aside)} && cp -a {_quote(folder)} {_quote(aside)}/",
    )
    conflict = verification.conflict
    sides = conflict and _choose_revisions(folder, conflict)
    if sides:
        winner, loser, keeps_local = sides
        revision = shlex.quote(loser)
        whose = "the pulled log" if keeps_local else "your own log"
    elif conflict:
        text = (
            "Git does not have both logs without conflict markers here, so get them from the "
            "people who wrote them. Run `status` on the one that you give up, finish its undos "
            "and its restore there, and put the other one in place of this directory."
        )
        yield text, ""
        yield _LAST_STEP
        return
    else:
        revision = _find_revision_of_reports(verification, git)
        whose = "the log of these reports"
    if revision:
        extract = f"{git} archive {revision} . | tar -xf - -C {_quote(copy)}"
        yield (
            f"Make that copy {whose}, as Git has it:",
            f"rm -f {_quote(copy)}/*.html && {extract}",
        )
        yield "See what is open in the copy:", format_log_command("status", copy)
    else:
        yield "Read the reports named above, or run `status` on their log if it still exists.", ""
    yield "Finish its undos and its restore there, because the other log does not know them.", ""
    if sides:
        command = f"{git} restore --source={shlex.quote(winner)} --staged --worktree -- ."
        choice = "Keep your own log, which has the cluster's current gates"
        if not keeps_local:
            # Git does not know a report that was never committed, and would leave it behind.
            command = f"mv {_quote(folder)}/*.html {_quote(aside)}/; {command}"
            choice = "Take the pulled log and its reports"
        yield f"{choice}, then conclude the pull as `git status` says:", command
    else:
        paths = " ".join(_quote(folder / name) for name in verification.foreign_reports)
        yield (
            f"Move the reports aside, such as {verification.foreign_reports[0]}:",
            f"mv {paths} {_quote(aside)}/",
        )
    yield _LAST_STEP


def _choose_revisions(folder: Path, conflict: GitConflict) -> tuple[str, str, bool] | None:
    """Return the revision to keep, the one to give up, and whether the former is the local one.

    The pulled log is kept unless only the local one is the holder's. Giving that one up would
    leave a log that is behind the holder's for good. Return None if Git does not have both logs.
    """
    for local, pulled in _list_possible_sides(folder, conflict):
        diff = _run_git(folder, "diff-tree", "--text", "-U0", local, pulled, "--", LOG_FILE)
        if not diff or _has_markers(folder, local) or _has_markers(folder, pulled):
            continue
        with suppress(RecordError):
            local_lines, pulled_lines = (
                [LogLine.decode(line[1:]) for line in diff.splitlines() if line.startswith(prefix)]
                for prefix in (b"-{", b"+{")
            )
            if _has_gates_of_holder(local_lines) and not _has_gates_of_holder(pulled_lines):
                return local, pulled, True
            return pulled, local, False
    return None


def _list_possible_sides(folder: Path, conflict: GitConflict) -> Iterator[tuple[str, str]]:
    """Yield the pairs of a local and a pulled revision that may have conflicted, best first."""
    before = "stash@{0}" if conflict.is_from_stash else "ORIG_HEAD"
    yield "HEAD", "MERGE_HEAD"
    # A merge may have been committed with its markers, even by a colleague.
    last_change = _run_git(folder, "rev-list", "-1", "--abbrev-commit", "HEAD", "--", LOG_FILE)
    merge = last_change.decode().strip()
    if merge and _has_markers(folder, merge):
        yield f"{merge}^1", f"{merge}^2"
    # This is an open rebase or stash.
    yield before, "HEAD"
    # FETCH_HEAD is the last resort, because every fetch changes it.
    yield before, "FETCH_HEAD"


def _has_markers(folder: Path, revision: str) -> bool:
    """Return whether the log has conflict markers in this revision."""
    return bool(_run_git(folder, "grep", "-l", "^<<<<<<< ", revision, "--", LOG_FILE))


def _run_git(folder: Path, *arguments: str) -> bytes:
    """Return what Git prints in the directory, or nothing if it fails."""
    command = ["git", "-C", str(folder.absolute()), *arguments]
    try:
        return subprocess.run(
            command, capture_output=True, timeout=_GIT_TIMEOUT_SECONDS, check=True
        ).stdout
    except (OSError, subprocess.SubprocessError):
        return b""


def _has_gates_of_holder(lines: Sequence[LogLine]) -> bool:
    """Return whether these lines have a run of gates that found no other holder of the log."""
    has_gates = any(line.kind is LineKind.GATE and not line.is_from_roll for line in lines)
    return has_gates and not find_logged_difference(lines)


def _find_revision_of_reports(verification: Verification, git: str) -> str:
    """Return the shell word for the commit that has the losing log, or nothing without Git."""
    folder = verification.path.parent.absolute()
    # Every run rewrites the page, so only a run's own report identifies a commit.
    reports = [name for name in verification.foreign_reports if name != LOG_PAGE_FILE]
    if not (reports and any((path / ".git").exists() for path in (folder, *folder.parents))):
        return ""
    # After a rebase, only the reflog has the commit as it was.
    log = f"{git} log --all --reflog --diff-filter=A --format=%H -- {shlex.quote(reports[-1])}"
    return f'"$({log} | tail -n 1)"'


def _quote(path: Path) -> str:
    """Return a path as a word for the shell, which no command takes for an option."""
    return shlex.quote(f"./{path}" if str(path).startswith("-") else str(path))
