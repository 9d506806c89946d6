"""The kinds of run that have a command and a directory of tests of their own, such as `network`.

The session and the reports know such a run only through its entry in `RUN_KINDS`. Every pytest run
loads this module, so an entry names its functions as `module:function`, like an entry point.
"""

import re
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path
from pkgutil import resolve_name
from typing import Any, Final

from rke2_acceptance.common.workstation.installation import SUITE_DIR

RERUN_FACT: Final = "rerun_options"
"""The key in a check's `facts` with the options that it needs in order to run again."""


@dataclass(frozen=True, eq=False)
class RunKind:
    """A kind of run, whose tests are collected only if `-m` names one of its markers.

    Attributes:
        name: Its subcommand and its directory in `tests/`. Its keys in the log are this name, alone
            or followed by a dot.
        title: What sentences call it.
        markers: The description of each marker. The marker `NAME_STEP` is the command `NAME STEP`.
        options: The options of health runs and of rolls that it takes too.
        works_with_ssh: Whether it can run on a discovered cluster, without an inventory.
        plugin: A module with pytest hooks, which is loaded only for this kind of run.
        screen: A subclass of `Screen` that prints the run, if the ordinary one does not suit it.
        plan: A function that records the run's requests in a `DryRunSandbox`, for `--plan`.
        summarize: A function that takes the records of a run that passed, and returns the headline
            and the rows of its card.
        build_cards: A function that takes the records of a complete run and the log, and returns
            all of its cards, whether it passed or not.
        extend_json: A function that takes the `Result`, the records and the log, and returns what
            `--format=json` prints.
        write_report: A function that takes the log's directory, the run's id, the log and the run's
            page. It writes a report that several runs share, and returns its path.
        list_open_items: A function that takes the log, and yields an `OpenItem` for everything
            that runs of this kind have left open.
        template: A template whose macro `section(record)` presents a record in the report. It
            gets every record, because a roll's gate may have the same facts, and skips the others.
        hidden_facts: The facts that the evidence leaves out, because that template presents them.
        findings_name_subject: Whether the text of each finding already says where the problem is.
        reserves_name: Whether users may not give its name to a phase. If they may, its only key is
            the name alone, which no gate can have.
        needs_cluster: Whether it is about a running cluster. If it is not, it identifies none,
            stores no anchor on a host, and does not count for `status`.
    """

    name: str
    title: str
    markers: Mapping[str, str]
    options: tuple[str, ...] = ()
    works_with_ssh: bool = False
    plugin: str | None = None
    screen: str | None = None
    plan: str | None = None
    summarize: str | None = None
    build_cards: str | None = None
    extend_json: str | None = None
    write_report: str | None = None
    list_open_items: str | None = None
    template: str | None = None
    hidden_facts: tuple[str, ...] = ()
    findings_name_subject: bool = False
    reserves_name: bool = True
    needs_cluster: bool = True

    @property
    def directory(self) -> Path:
        """The directory of its tests."""
        return SUITE_DIR / "tests" / self.name

    def owns(self, key: str) -> bool:
        """Return whether a key of the log belongs to this kind of run."""
        if not self.reserves_name:
            return key == self.name
        return "::" not in key and re.split(r"[.\[]", key)[0] == self.name

    def format_check_id(self, test_name: str) -> str:
        """Return a test's id in the log: `NAME` for `test_NAME`, and `NAME.a-b` for `test_a_b`."""
        suffix = test_name.partition("[")[0].removeprefix("test_").replace("_", "-")
        return self.name if suffix == self.name else f"{self.name}.{suffix}"

    def get_marker(self, key: str) -> str:
        """Return the marker that runs a key again: that of its step, or else the first."""
        marker = "_".join(key.split(".")[:2])
        return marker if marker in self.markers else next(iter(self.markers))


RESTORE_STEPS: Final = {
    "before": "check the snapshot, the token and the nodes, and show the loss",
    "next": "observe the nodes, and print the one action that is safe now",
    "status": "show each server's reset flag, databases, members and readiness",
    "after": "check that the snapshot's cluster is back",
    "abandon": "print the way back, as long as the reset has not begun",
}
RUN_KINDS: Final = (
    RunKind(
        name="network",
        title="the network test",
        markers={
            "network": "the test of the pod network, which starts a temporary pod on each node"
        },
        options=("--format", "--fail-on"),
        works_with_ssh=True,
        plan="operations.network.plan:plan_network_test",
        summarize="records.report.network:describe_passed_network",
        extend_json="records.monitoring.network:add_matrix",
        template="network.html",
        hidden_facts=("results", "values"),
        findings_name_subject=True,
    ),
    RunKind(
        name="preflight",
        title="the preflight check",
        markers={"preflight": "the check of machines before RKE2 first starts on them"},
        options=("--format", "--fail-on", "--to", "--node"),
        works_with_ssh=True,
        plugin="session.preflight",
        screen="session.preflight:PreflightScreen",
        plan="operations.preflight.check:plan_preflight",
        summarize="records.report.preflight:describe_passed_preflight",
        template="preflight.html",
        hidden_facts=("results", "addresses", "hosts", "path_results", RERUN_FACT),
        findings_name_subject=True,
        reserves_name=False,
        needs_cluster=False,
    ),
    RunKind(
        name="backup",
        title="the verification of a backup",
        markers={"backup_verify": "the verification of an etcd snapshot and the saved token"},
        options=("--format", "--fail-on", "--token-file"),
        works_with_ssh=True,
        plugin="session.backup",
        plan="operations.backup.check:plan_backup_verification",
        summarize="records.report.backup:describe_passed_backup",
        extend_json="records.monitoring.backup:add_snapshot",
        template="backup.html",
        hidden_facts=("results", "backup", RERUN_FACT),
        findings_name_subject=True,
    ),
    RunKind(
        name="restore",
        title="the restore",
        markers={f"restore_{step}": summary for step, summary in RESTORE_STEPS.items()},
        options=("--accept", "--authorize", "--no-wait", "--to", "--token-file"),
        works_with_ssh=True,
        plugin="session.restore.plugin",
        plan="operations.restore.plan:plan_restore_step",
        build_cards="records.report.restore:build_restore_cards",
        extend_json="records.monitoring.restore:add_restore",
        write_report="records.report.pages.render:write_restore_report",
        hidden_facts=("commands", "drill_step", "headline", "progress", "rows"),
        list_open_items="records.report.restore:list_open_items",
    ),
)
ALL_RUN_KINDS: Final = (
    *RUN_KINDS,
    RunKind(
        "health", "health", {}, list_open_items="records.report.health.open_checks:list_open_items"
    ),
    RunKind("roll", "a roll", {}, list_open_items="records.report.rolls:list_open_items"),
)
"""Also health and rolls, which select their tests themselves and only report what is open."""


def list_selected_kinds(markexpr: str) -> list[RunKind]:
    """Return the kinds of run that a `-m` expression asks for."""
    without_negations = re.sub(r"\bnot\s*(\(.*?\)|\s\w+)", "", markexpr)
    markers = set(re.findall(r"\w+", without_negations))
    return [kind for kind in RUN_KINDS if not markers.isdisjoint(kind.markers)]


def list_shared_options(markexpr: str) -> list[str]:
    """Return the options of health runs and of rolls that the selected kinds of run take too."""
    return [name for kind in list_selected_kinds(markexpr) for name in kind.options]


def find_run_kind(keys: Iterable[str]) -> RunKind | None:
    """Return the kind of run to which all these keys of the log belong, if there is one."""
    keys = list(keys)
    return next((kind for kind in RUN_KINDS if keys and all(map(kind.owns, keys))), None)


def find_kind_of_path(path: Path) -> RunKind | None:
    """Return the kind of run whose directory of tests is or contains the path, if there is one."""
    return next((kind for kind in RUN_KINDS if path.is_relative_to(kind.directory)), None)


def load_function(reference: str) -> Callable[..., Any]:
    """Import and return the function that `module:function` names in this package."""
    function: Callable[..., Any] = resolve_name(f"rke2_acceptance.{reference}")
    return function
