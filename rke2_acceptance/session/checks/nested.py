"""Collects custom checks after the session has started, and runs them inside a running gate.

Only the open roll tells whether a step has checks, so pytest's own collection is over by then. The
checks go through the same hooks as any other, but their gate reports and logs their verdicts.
The hook `pytest_collection_modifyitems` is not used.
"""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Final

import pytest
from _pytest.config import ConftestImportFailure
from _pytest.runner import SetupState, runtestprotocol
from _pytest.warnings import catch_warnings_for_item

from rke2_acceptance.cluster.queries.findings import Finding, Level, format_findings
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.operations.roll_checks.check_files import list_conftest_directories
from rke2_acceptance.session.arguments import invocation
from rke2_acceptance.session.checks import collection, user_config, with_suite
from rke2_acceptance.session.checks.error_messages import format_custom_check_error
from rke2_acceptance.session.entry import has_gate_decorator
from rke2_acceptance.session.marks import CUSTOM_CHECK, IS_NESTED
from rke2_acceptance.session.own_gates import inspection
from rke2_acceptance.session.state import SIGNAL_HANDLER
lazy from rke2_acceptance.operations.roll_checks.check_files import CheckFiles
lazy from rke2_acceptance.session.outcomes import GateAttempt
lazy from rke2_acceptance.session.run import Run

_FIXTURES_THAT_CHANGE: Final = (
    "drill_context",
    "copier",
    "sandbox",
    "probe_secret",
    "volume",
    "cleanup",
)


def collect_checks(session: pytest.Session, files: CheckFiles) -> list[pytest.Item]:
    """Import the files, and return their tests as custom checks.

    Raises:
        InconclusiveError: A file cannot be imported or has no test, or a test may not run here.
    """
    config = session.config
    with_suite.relax_strict_settings(config)
    collection.provide_molecule_inventory(config)
    directories = dict.fromkeys(file.parent for file in files.names)
    # A conftest.py may import its neighbours too, and is loaded before any file of tests.
    user_config.add_import_directories(config, directories)
    user_config.adopt_settings(config, files.paths)
    collector = _Collector(session, files)
    with _keep_capturing(config), catch_warnings_for_item(config, config.hook, "collect", None):
        items = collector.collect()
    if collector.problems:
        raise InconclusiveError(format_findings(collector.problems))
    inspection.inspect_tests(items)
    return items


class _Collector:
    """Walks pytest's tree down to the given paths.

    Attributes:
        problems: The reasons why the checks cannot run.
    """

    def __init__(self, session: pytest.Session, files: CheckFiles) -> None:
        self._session = session
        self._files = files
        self.problems: list[Finding] = []

    def collect(self) -> list[pytest.Item]:
        """Return the tests of all paths."""
        session = self._session
        paths = self._files.paths
        # A file that is named is a file of tests, whatever it is called.
        session._initialpaths |= set(paths)
        session._initialpaths_with_parents |= {up for path in paths for up in (path, *path.parents)}
        roots = dict.fromkeys(list_conftest_directories(path)[-1] for path in paths)
        items: list[pytest.Item] = []
        for root in roots:
            if roots.keys().isdisjoint(root.parents):
                with pytest.MonkeyPatch.context() as patch:
                    patch.setattr(session.config.pluginmanager, "_confcutdir", root)
                    directory = session.ihook.pytest_collect_directory(path=root, parent=session)
                    items += self._walk(directory)
        for path in paths if not self.problems else ():
            if not any(item.path.is_relative_to(path) for item in items):
                self._add_problem(path, "has no tests in files that are called test_*.py")
        return items

    def _walk(self, node: pytest.Item | pytest.Collector) -> list[pytest.Item]:
        """Return the tests of a node, unless it is off the way to the given paths."""
        if isinstance(node, pytest.Item):
            self._register(node)
            return [node]
        if not any(_overlap(node.path, path) for path in self._files.paths):
            return []
        if isinstance(node, pytest.File) and node.path not in self._files.names:
            return []  # It is not a Python file, so the roll has no hash of it.
        known_problems = len(self.problems)
        items = [item for child in self._list_children(node) for item in self._walk(child)]
        if isinstance(node, pytest.Module) and not items and not self.problems[known_problems:]:
            self._add_problem(node.path, "has no tests")
        if isinstance(node, pytest.Class) and not items and not self.problems[known_problems:]:
            self._add_problem(
                node.path, f"has the class {node.name}, in which pytest finds no test"
            )
        return items

    def _list_children(self, node: pytest.Collector) -> Sequence[pytest.Item | pytest.Collector]:
        """Collect one node, which imports a file or a directory's conftest.py."""
        try:
            report: pytest.CollectReport = node.ihook.pytest_make_collect_report(collector=node)
            if report.passed:
                return report.result
            error = vars(report)["call"].excinfo.value
        except SystemExit as exit_request:
            error = exit_request
        path = error.path if isinstance(error, ConftestImportFailure) else node.path
        if isinstance(error, ConftestImportFailure | pytest.Collector.CollectError):
            error = error.__cause__ or error
        cause = Finding(format_custom_check_error(error, is_import=True))
        self._add_problem(path, f"cannot be imported: {cause.observed}", cause.details)
        return []

    def _register(self, item: pytest.Item) -> None:
        """Make the test a custom check, unless it would change something or is misconfigured."""
        name = item.name.partition("[")[0]
        if has_gate_decorator(item):
            self._add_problem(item.path, f"has {name}, which is a gate of the runbook")
            return
        try:
            collection.register_custom_check(item)
        except pytest.UsageError as mistake:
            self._add_problem(item.path, f"cannot run: {mistake}")
            return
        check = item.stash[CUSTOM_CHECK]
        fixtures = (invocation.uses_suite_fixture(item, name) for name in _FIXTURES_THAT_CHANGE)
        if check.drill or any(fixtures):
            problem = f"has {name}, which is a drill or creates objects, but a roll only reads"
            self._add_problem(item.path, problem)
        item.stash[CUSTOM_CHECK] = replace(check, deferrable=False)
        item.stash[IS_NESTED] = True

    def _add_problem(self, path: Path, problem: str, details: Sequence[str] = ()) -> None:
        """Remember why a file or a directory cannot be used."""
        finding = Finding(f"{path} {problem}", details=details, level=Level.UNKNOWN)
        if finding not in self.problems:
            self.problems.append(finding)


def _overlap(first: Path, second: Path) -> bool:
    """Return whether one of the paths is the other or contains it."""
    return first.is_relative_to(second) or second.is_relative_to(first)


def run_checks(run: Run, items: Sequence[pytest.Item]) -> list[GateAttempt]:
    """Run each check once, with new fixtures and no cached result, and return the attempts."""
    session = items[0].session
    attempts = []
    run.client.clear_cache()
    # With a state of their own, the checks' fixtures of every scope end after the last check, and
    # those of the running gate stay.
    with _keep_capturing(session.config), pytest.MonkeyPatch.context() as patch:
        patch.setattr(session, "_setupstate", SetupState())
        patch.setattr(run, "current", None)
        try:
            for item, next_item in zip(items, [*items[1:], None], strict=True):
                attempts.append(_run_check(run, item, next_item))
        finally:
            session._setupstate.teardown_exact(None)
    return attempts


def _run_check(run: Run, item: pytest.Item, next_item: pytest.Item | None) -> GateAttempt:
    """Run one check as if it had never run, and return its attempt."""
    config = item.config
    stash = pytest.Stash()
    stash._storage.update(item.stash._storage)
    run.current = None
    try:
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(item, "stash", stash)
            patch.setattr(item, "_report_sections", [])
            with catch_warnings_for_item(config, item.ihook, "runtest", item):
                runtestprotocol(item, log=False, nextitem=next_item)
    except pytest.exit.Exception as error:
        raise InconclusiveError(f"{item.name} called pytest.exit: {error}") from None
    if signal_name := config.stash[SIGNAL_HANDLER].received_signal:
        interrupt = KeyboardInterrupt(signal_name)
        interrupt.add_note(f"{item.name} was running")
        raise interrupt
    attempt: GateAttempt | None = run.current
    if attempt is None:
        raise InconclusiveError(f"a plugin kept {item.name} from running")
    return attempt


@contextmanager
def _keep_capturing(config: pytest.Config) -> Iterator[None]:
    """Capture the output of the running gate again after a nested node has stopped doing so."""
    try:
        yield
    finally:
        if capture := config.pluginmanager.getplugin("capturemanager"):
            capture.resume_global_capture()
