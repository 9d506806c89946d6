"""The drift drill edits a child Application's ConfigMap only if that child would restore it."""

from dataclasses import dataclass, field, replace
from unittest.mock import Mock

import pytest

from rke2_acceptance.cluster.queries.context import WARNINGS
from rke2_acceptance.common.findings.verdicts import CheckFailedError, InconclusiveError
from rke2_acceptance.components.argocd.argocd import ArgoCd
from rke2_acceptance.components.argocd.drift import DriftDrill
from selftests.components.argocd.test_application import CLOCK, ERROR, LAST_SYNC, application, at
from selftests.components.argocd.test_drift import HEALING, ROW
from selftests.drills.refusals.test_drift import EDIT, REVERT, ArgoCdHosts, build_config_map

SETTINGS = ROW | {"status": "Synced"}
USED = {"name": "used"}


def child_row(name, **fields):
    row = {"group": "argoproj.io", "kind": "Application", "namespace": "argocd", "name": name}
    return row | {"status": "Synced"} | fields


def child(*changes, name="web", resources=(SETTINGS,)):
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
    DriftDrill(context, context.record_fact).run(pytest.fail)
    return "\n".join(lines)


def test_the_config_map_is_named_before_it_is_edited(hosts):
    assert "ConfigMap platform/settings of Application web" in run_drill(hosts)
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
        child({"spec.ignoreDifferences": [{"kind": "ConfigMap", "jsonPointers": ["/data"]}]}),
        child({"status.sync.status": "OutOfSync"}),
        child({"metadata.deletionTimestamp": at(0)}),
        child({"operation.sync": {}}),
        child({f"{LAST_SYNC}.phase": "Running"}),
        child({f"{LAST_SYNC}.phase": "Failed"}),
        child(ERROR),
        child({"spec.sourceHydrator": {}}),
        child(resources=[SETTINGS | {"namespace": "shop"}]),
        child(resources=[SETTINGS | {"hook": True}]),
        child(resources=[SETTINGS | {"kind": "Secret"}]),
    ],
)
def test_an_unsuitable_child_is_not_edited_even_if_it_was_suitable_at_first(hosts, state):
    hosts.children["web"] = [state]
    with pytest.raises(InconclusiveError, match="to Git under kubernetes/platform"):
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


@pytest.mark.parametrize(
    "spec",
    [
        {"volumes": [{"configMap": USED}]},
        {"volumes": [{"projected": {"sources": [{"secret": {}}, {"configMap": USED}]}}]},
        {"containers": [{"envFrom": [{"configMapRef": USED}]}]},
        {"initContainers": [{"env": [{"valueFrom": {"configMapKeyRef": USED}}]}]},
    ],
)
def test_a_config_map_that_no_pod_uses_is_preferred(hosts, spec):
    hosts.set_root_resources(child_row("shop"), child_row("web"))
    hosts.children["shop"] = [child(name="shop", resources=[SETTINGS | USED])]
    hosts.pod_spec = spec
    assert "no pod uses it" in run_drill(hosts)


def test_a_used_config_map_is_announced_as_such(hosts):
    hosts.pod_spec = {"volumes": [{"configMap": {"name": "settings"}}]}
    assert "a pod uses it" in run_drill(hosts)


def test_a_forbidden_list_of_pods_is_reported_as_not_checked(hosts):
    hosts.pods_status = 403
    assert "its use by pods was not checked" in run_drill(hosts)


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


def test_an_unused_config_map_of_a_child_is_preferred_to_a_used_one_of_the_root(hosts):
    hosts.set_root_resources(SETTINGS | USED, child_row("web"))
    hosts.children["web"] = [child(resources=[SETTINGS, *[SETTINGS | {"kind": "Service"}] * 5])]
    hosts.pod_spec = {"volumes": [{"configMap": USED}]}
    assert "of Application web" in run_drill(hosts)


def test_the_application_with_the_fewest_objects_is_preferred(hosts):
    hosts.set_root_resources(SETTINGS, child_row("shop"), child_row("web"))
    hosts.children["shop"] = [child(name="shop", resources=[SETTINGS, SETTINGS | USED])]
    assert "of Application web" in run_drill(hosts)
    assert [command.split()[1] for command in hosts.argocd_commands] == ["web"] * 3


def test_the_drill_records_a_drifted_child_that_it_has_passed_over(hosts):
    hosts.set_root_resources(child_row("shop"), child_row("web"))
    hosts.children["shop"] = [child({"status.sync.status": "OutOfSync"}, name="shop")]
    run_drill(hosts)
    assert "`Application argocd/shop` is not Synced" in hosts.facts["passed over"]
    (warning,) = hosts.facts[WARNINGS]
    assert "`Application argocd/shop` has the sync status OutOfSync" in warning
