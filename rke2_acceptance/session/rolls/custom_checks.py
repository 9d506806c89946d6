"""The custom checks of a roll: finds them on this workstation, and repeats them until they pass."""

import os
import re
import shlex
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

import pytest

from rke2_acceptance.cluster.queries.context import WARNINGS
from rke2_acceptance.cluster.queries.findings import (
    Finding,
    Findings,
    Hint,
    Level,
    split_into_findings,
)
from rke2_acceptance.common.findings.verdicts import InconclusiveError, Verdict
from rke2_acceptance.operations.roll_checks.check_files import CheckFiles, read_check_files
from rke2_acceptance.procedures.rolls import rules
from rke2_acceptance.records.report.findings import as_list
from rke2_acceptance.session.checks import nested
from rke2_acceptance.session.marks import get_host_name
from rke2_acceptance.session.outcomes import SkippedError, decide_verdict, format_failure_reason
from rke2_acceptance.session.rolls.optional_gates import list_absent_nodes
from rke2_acceptance.session.state import NEXT_NODE, ROLL_REQUEST
lazy from rke2_acceptance.operations.roll_checks.context import RollContext
lazy from rke2_acceptance.session.outcomes import GateAttempt
lazy from rke2_acceptance.session.run import Run

_HASHES: Final = "check_files"
"""The key of the files' names and hashes, among the roll's facts and those of a gate."""
_PATHS: Final = "check_paths"
"""The key of the paths among a gate's facts, which only this workstation's log has."""
_PERMANENT_ERRORS: Final = (
    SkippedError,
    NameError,
    ImportError,
    pytest.FixtureLookupError,
    pytest.PytestReturnNotNoneWarning,
)


@dataclass
class CustomChecks:
    """The custom checks of one command, which imports them at most once."""

    session: pytest.Session
    run: Run
    _files: CheckFiles | None = field(default=None, init=False)
    _items: list[pytest.Item] = field(default_factory=list, init=False)

    def require_passing(self, roll: RollContext) -> None:
        """Repeat all checks until they pass together, and raise if the deadline comes first."""
        files = self._find_files(roll)
        roll.facts[_PATHS] = list(map(str, files.paths))
        roll.facts[_HASHES] = [f"{name} {digest}" for name, digest in files.hashes]
        items = self._select_items(roll, self._collect(files))
        self.session.config.stash[NEXT_NODE] = roll.current_node
        final_findings: list[Finding] = []
        warnings = list(roll.facts.get(WARNINGS, ()))

        def check(_roll: RollContext) -> Findings:
            roll.facts[WARNINGS] = list(warnings)
            attempts = nested.run_checks(self.run, items)
            # The checks may have taken long, and later gates must not use their results.
            self.run.client.clear_cache()
            findings = self._report(roll, dict(zip(items, attempts, strict=True)))
            errors = [error for attempt in attempts for error in attempt.errors.values()]
            if any(isinstance(error, _PERMANENT_ERRORS) for error in errors):
                # Waiting does not repair a check, so the wait ends here.
                final_findings.extend(findings)
                return ()
            return tuple(findings)

        within = roll.limits.roll_recovery
        roll.require_eventually(check, description="the custom checks pass", within=within)
        roll.require(final_findings)
        self._require_unchanged(roll, read_check_files(files.paths), files.hashes)
        if _is_before(roll):
            roll.saved[_HASHES] = files.hashes

    def _find_files(self, roll: RollContext) -> CheckFiles:
        """Return the roll's files on this workstation. Only `before` takes files that differ."""
        expected = [as_list(entry) for entry in as_list(roll.state.facts.get(_HASHES))]
        candidates: list[CheckFiles] = []
        errors: list[InconclusiveError] = []
        for paths in self._list_known_paths(roll):
            try:
                files = read_check_files(paths)
            except InconclusiveError as error:
                errors.append(error)
                continue
            if not files.describe_differences(expected):
                return files
            candidates.append(files)
        # Other files must not take the place of those that have gone, unless somebody says so.
        if errors:
            raise errors[0]
        if not candidates:
            finding = Finding(
                "the roll has custom checks, but this workstation does not know where they are",
                details=[f"it needs {entry[0]}" for entry in expected if entry],
                hint=Hint("add --checks=PATH, or set controller.checks in the inventory"),
            )
            raise InconclusiveError(finding)
        if not _is_before(roll):
            self._require_unchanged(roll, candidates[0], expected)
        return candidates[0]

    def _list_known_paths(self, roll: RollContext) -> list[tuple[Path, ...]]:
        """Return the paths of `--checks`, or else those in the local log and in the inventory."""
        if given := roll.options.get("checks"):
            return [_resolve(given)]
        logged = self.run.ledger.read().rolls.by_id.get(roll.state.id)
        records = sorted(logged.records.values() if logged else (), key=lambda it: -(it.seq or 0))
        known = [as_list(record.facts.get(_PATHS)) for record in records]
        known.append([path] if (path := roll.cluster.controller.get("checks")) else [])
        return list(dict.fromkeys(_resolve(paths) for paths in known if paths))

    def _require_unchanged(
        self, roll: RollContext, files: CheckFiles, expected: Sequence[Sequence[str]]
    ) -> None:
        """Raise `InconclusiveError` unless the files have the expected names and hashes."""
        if differences := files.describe_differences(expected):
            request = self.session.config.stash[ROLL_REQUEST]
            options = shlex.join(f"--checks={path}" for path in files.paths)
            before = request.format_command(
                f"{rules.format_before_arguments(roll.state)} {options}"
            )
            finding = Finding(
                "the custom checks are not those that `before` has run",
                details=differences,
                hint=Hint(f"restore the files, or go on with them as they are now: {before}"),
            )
            raise InconclusiveError(finding)

    def _collect(self, files: CheckFiles) -> list[pytest.Item]:
        """Return the tests of the files."""
        if self._files is None:
            self._items = nested.collect_checks(self.session, files)
            self._files = files
        elif self._files.hashes != files.hashes:
            observed = "the custom checks have changed since this command imported them"
            raise InconclusiveError(Finding(observed, hint=Hint("start the command again")))
        return self._items

    def _select_items(self, roll: RollContext, items: list[pytest.Item]) -> list[pytest.Item]:
        """Return the checks without those that run on a host which is known to be out of order."""
        absent = list_absent_nodes(roll)
        selected = [item for item in items if get_host_name(item) not in absent]
        for name in sorted(absent.intersection(map(get_host_name, items))):
            roll.warn(f"the checks on {name} were left out, because that node may be down")
        if not selected:
            finding = Finding(
                "every custom check runs on a node that may be down, so none could run",
                hint=Hint("add a check that does not need that node, and run `before` again"),
            )
            raise InconclusiveError(finding)
        return selected

    def _report(self, roll: RollContext, attempts: dict[pytest.Item, GateAttempt]) -> list[Finding]:
        """Put one round of checks into the gate's record, and return its findings."""
        assert self.run.current is not None
        findings: list[Finding] = []
        verdicts: Counter[str] = Counter()
        evidence = []
        recorded = {}
        for item, attempt in attempts.items():
            name = self._format_name(item)
            verdict, _ = decide_verdict(attempt)
            verdicts[f"{verdict} {name.partition('[')[0]}: {attempt.gate.title}"] += 1
            for warning in attempt.facts.pop(WARNINGS, ()):
                roll.warn(f"{name}: {warning}")
            if attempt.facts:
                recorded[name] = attempt.facts
            if verdict is not Verdict.PASS:
                findings += _describe_failure(name, attempt, verdict)
                evidence += attempt.results
        roll.facts["checks"] = [
            f"{text} ({count} times)" if count > 1 else text for text, count in verdicts.items()
        ]
        if recorded:
            roll.facts["recorded"] = recorded
        self.run.current.results = evidence
        return findings

    def _format_name(self, item: pytest.Item) -> str:
        """Return a name such as `test_db.py::test_standby[db1]`, which `--accept` can take."""
        assert self._files is not None
        file = self._files.names[item.path]
        if list(self._files.names.values()).count(file) > 1:
            file = f"{item.path.parent.name}/{item.path.name}"
        return re.sub(r"\s", "_", f"{file}::{item.nodeid.partition('::')[2]}")


def _is_before(roll: RollContext) -> bool:
    """Return whether the gate belongs to `before`, which decides what the roll's checks are."""
    return roll.check.startswith("before.")


def _resolve(paths: Sequence[object]) -> tuple[Path, ...]:
    """Return the paths as absolute ones, without duplicates."""
    expanded = (os.path.expanduser(str(path)) for path in paths)  # noqa: PTH111
    return tuple(dict.fromkeys(Path(os.path.realpath(path)) for path in expanded))


def _describe_failure(name: str, attempt: GateAttempt, verdict: Verdict) -> Iterator[Finding]:
    """Yield the findings of a check that did not pass, each with the check's name as its place."""
    level = Level.FAIL if verdict is Verdict.FAIL else Level.UNKNOWN
    reason = format_failure_reason(attempt) or f"it ended as {verdict}"
    is_skipped = any(isinstance(error, SkippedError) for error in attempt.errors.values())
    for cause in split_into_findings(reason):
        observed = Finding(cause.observed, where=cause.where)
        finding = cause.copy_with(observed=str.__str__(observed), where=name, level=level, cause="")
        if is_skipped:
            hint = Hint("a roll needs every check to pass: let this one run, or remove it")
            yield finding.copy_with(hint=hint)
        else:
            yield finding
