"""The drift drill edits a child Application's ConfigMap only if that child would restore it."""

from dataclasses import dataclass, field, replace
from unittest.mock import Mock

import pytest

from machines.argocd import manual
from rke2_acceptance.cluster.queries.context import WARNINGS
from rke2_acceptance.common.findings.verdicts import CheckFailedError, InconclusiveError
from rke2_acceptance.components.argocd.argocd import ArgoCd
from selftests.components.argocd.test_application import CLOCK, ERROR, LAST_SYNC, application, at
from selftests.components.argocd.test_drift import HEALING, ROW
from selftests.drills.refusals.test_drift import EDIT, REVERT, ArgoCdHosts, build_config_map
from selftests.drills.runbook_drills import build_drift

DRIFT_CHECK = ROW | {"status": "Synced"}


def child_row(name, **fields):
    row = {"group": "argoproj.io", "kind": "Application", "namespace": "argocd", "name": name}
    return row | {"status": "Synced"} | fields


def child(*changes, name="web", resources=(DRIFT_CHECK,)):
    metadata = {"name": name, "namespace": "argocd"}
    return application({"metadata": metadata, "status.resources": resources}, *changes)


@dataclass
class AppOfAppsHosts(ArgoCdHosts):
    """A root Application with children. The last of each child's states repeats."""

    children: dict = field(default_factory=lambda: {"web": [child()]})

    def set_root_resources(self, *rows):
        self.applications = [child(name="root", resources=rows)]

    def read_child(self, _namespace, name):
        states = self.children[name]
        state = states.pop(0) if len(states) > 1 else states[0]
        if isinstance(state, Exception):
            raise state
        return state

    def heal_child(self):
        self.config_map = build_config_map()
        self.children["web"] = [child({LAST_SYNC: HEALING})]


@pytest.fixture
def hosts(monkeypatch):
    hosts = AppOfAppsHosts()
    hosts.set_root_resources(child_row("web"))
    hosts.effects[EDIT] = hosts.heal_child
    monkeypatch.setattr(ArgoCd, "clock", Mock(["refresh"], refresh=lambda _name: CLOCK))
    monkeypatch.setattr(ArgoCd, "application", Mock(["refresh"], refresh=hosts.read_application))
    monkeypatch.setattr(ArgoCd, "child_application", Mock(["refresh"], refresh=hosts.read_child))
    return hosts


def run_drill(hosts):
    """Run the drill, and return what it printed before it changed anything."""
    lines = []

    def show_line(line):
        if not hosts.changes:
            lines.append(line)

    context = replace(hosts.build_context(), show_line=show_line)
    build_drift(context, context.record_fact).run(pytest.fail)
    return "\n".join(lines)


def test_the_config_map_is_named_before_it_is_edited(hosts):
    assert "ConfigMap platform/drift-check of Application web" in run_drill(hosts)
    assert hosts.changes == [EDIT]


def test_a_grandchild_is_found_despite_a_cycle_and_an_unreadable_sibling(hosts):
    hosts.set_root_resources(child_row("root"), child_row("private"), child_row("team"))
    hosts.children["private"] = [InconclusiveError("forbidden")]
    hosts.children["team"] = [child(name="team", resources=[child_row("team"), child_row("web")])]
    assert "of Application web" in run_drill(hosts)


@pytest.mark.parametrize(
    "state",
    [
        None,
        child({"spec.destination.server": "https://192.0.2.1:6443"}),
        child({"spec.destination": {"name": "staging"}}),
        child({"spec.syncPolicy.automated.selfHeal": False}),
        child({"spec.syncPolicy.automated.enabled": False}),
        child({"status.sync.status": "OutOfSync"}),
        child({"metadata.deletionTimestamp": at(0)}),
        child({"operation.sync": {}}),
        child({f"{LAST_SYNC}.phase": "Running"}),
        child({f"{LAST_SYNC}.phase": "Failed"}),
        child(ERROR),
        child({"spec.sourceHydrator": {}}),
        child(resources=[DRIFT_CHECK | {"namespace": "shop"}]),
        child(resources=[DRIFT_CHECK | {"hook": True}]),
        child(resources=[DRIFT_CHECK | {"requiresPruning": True}]),
        child(resources=[DRIFT_CHECK | {"status": "OutOfSync"}]),
        child(resources=[DRIFT_CHECK | {"kind": "Secret"}]),
        child(resources=[DRIFT_CHECK | {"group": "example.org"}]),
        child(resources=[DRIFT_CHECK | {"name": "settings"}]),
        child(resources=[DRIFT_CHECK, {"kind": "Namespace", "name": "platform"}]),
    ],
)
def test_an_unsuitable_child_is_not_edited_even_if_it_was_suitable_at_first(hosts, state):
    hosts.children["web"] = [state]
    with pytest.raises(InconclusiveError, match=r"drift-check\.md|Synced and idle"):
        run_drill(hosts)
    hosts.flags.clear()
    hosts.children["web"] = [child(), state]
    with pytest.raises(InconclusiveError, match="nothing was edited"):
        run_drill(hosts)
    assert hosts.changes == []


def test_a_child_with_a_stale_status_is_not_followed(hosts):
    hosts.children["web"] = [child({"status.reconciledAt": at(-3600)})]
    with pytest.raises(InconclusiveError, match="not been compared with Git recently"):
        run_drill(hosts)


def test_a_child_that_has_left_git_is_not_followed(hosts):
    hosts.set_root_resources(child_row("web", requiresPruning=True))
    with pytest.raises(InconclusiveError, match="differs from Git or is due for pruning"):
        run_drill(hosts)


def test_an_edit_that_the_child_does_not_heal_is_reverted(hosts):
    del hosts.effects[EDIT]
    with pytest.raises(CheckFailedError, match=r"(?s)still differs.*sync windows"):
        run_drill(hosts)
    assert hosts.changes == [EDIT, REVERT]


def test_a_root_whose_commit_failed_to_sync_is_not_edited(hosts):
    hosts.applications = [child({f"{LAST_SYNC}.phase": "Failed"}, name="root")]
    with pytest.raises(InconclusiveError, match="until a sync of its commit succeeds"):
        run_drill(hosts)
    assert hosts.changes == []


def test_a_missing_application_gets_the_advice_to_add_it(hosts):
    hosts.children["web"] = [child(resources=[DRIFT_CHECK | {"name": "settings"}])]
    with pytest.raises(InconclusiveError, match=f"(?s)AppProject.*{manual.PAGE}") as refusal:
        run_drill(hosts)
    assert "if you have added" not in str(refusal.value)
    assert hosts.argocd_commands == []


@pytest.mark.parametrize("state", [child(resources=[]), InconclusiveError("forbidden")])
def test_a_child_whose_objects_are_unknown_is_named(hosts, state):
    hosts.children["web"] = [state]
    with pytest.raises(InconclusiveError, match=r"(?s)Application argocd/web.*if you have added"):
        run_drill(hosts)


def test_a_config_map_that_a_second_application_manages_is_not_edited(hosts):
    hosts.set_root_resources(child_row("web"), child_row("shop"))
    hosts.children["shop"] = [child(name="shop", resources=[DRIFT_CHECK, ROW | {"kind": "Job"}])]
    with pytest.raises(InconclusiveError, match=r"shares ConfigMap \S+ with Application shop"):
        run_drill(hosts)
    assert hosts.changes == []


def test_the_same_config_map_in_another_cluster_does_not_count(hosts):
    hosts.set_root_resources(child_row("shop"), child_row("web"))
    hosts.children["shop"] = [child({"spec.destination": {"name": "staging"}}, name="shop")]
    assert "of Application web" in run_drill(hosts)


def test_a_degraded_sibling_only_warns_and_is_not_refreshed(hosts):
    hosts.set_root_resources(child_row("shop"), child_row("web"))
    hosts.children["shop"] = [
        child({"status.health.status": "Degraded"}, name="shop", resources=[])
    ]
    run_drill(hosts)
    (warning,) = hosts.facts[WARNINGS]
    assert "`Application argocd/shop` has the health Degraded" in warning
    assert hosts.refreshed == ["web"]
